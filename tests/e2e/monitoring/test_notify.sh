#!/usr/bin/env bash
# test_notify.sh - what a member reports to a service manager. `make check-deb` runs it
# under a real systemd.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

reports=$dir/reports.log # a line for each datagram
perl -MIO::Socket::UNIX -e '
    $| = 1;
    my $socket = IO::Socket::UNIX->new(Type => SOCK_DGRAM, Local => $ARGV[0]) or die;
    while (defined $socket->recv(my $text, 4096)) { print $text =~ tr/\n/|/r, "\n" }
' "$dir/socket" >>"$reports" &
until_true test -S "$dir/socket"

start_n1() {
    : >"$reports"
    NOTIFY_SOCKET=$dir/socket WATCHDOG_USEC=400000 member_restart "$dir" n1
}
reported() { grep -q -e "$1" "$reports"; }

cluster_start "$dir" true n1 n2 # only writes the flags
sed -i "1c $build/pawld" "$dir"/n?.command

start_n1
check "an initial member that waits for the others is ready" until_true reported \
    'waiting for all members of --initial-cluster.*|WATCHDOG=1|READY=1$'
member_restart "$dir" n2
check "a running member feeds the watchdog and names the leader" until_true reported \
    '^STATUS=\(this member is the leader\|the leader is .*n2.*\)|WATCHDOG=1|'

cluster_stop "$dir"
check "a member reports that it stops" until_true reported '^STOPPING=1|'

lock_state n1
start_n1
check "a start that waits for its data extends the time limit" until_true reported \
    'to unlock state.db|WATCHDOG=1|EXTEND_TIMEOUT_USEC=[1-9]'
check "it is not ready" fails reported READY
unlock_states
check "a member with data is ready without a quorum" until_true reported \
    '^STATUS=no quorum: 1 of 2 .*|READY=1$'
