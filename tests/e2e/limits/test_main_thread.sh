#!/usr/bin/env bash
# test_main_thread.sh - the main thread of a running member touches no file. strace records
# its system calls with a path or a descriptor, while the members do all that needs files.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
disable_leak_check

# touches_no_file TRACE prints the calls that break the rule. The member runs from the first
# epoll_wait() after libevent has set its handler for SIGTERM, whose mask is full ("~[").
# -s 0 leaves only paths as strings, and -y adds the path to each descriptor.
touches_no_file() {
    perl -ne '
        $runs = 1 if $starts && /^epoll_p?wait/;
        $starts = 1 if /^rt_sigaction\(SIGTERM, \{[^}]*~\[/;
        next unless $runs;
        s/AT_FDCWD<.*?>|inet_\w+\(.*?\)|""//g;
        s/["<]\/(proc|sys)\/.*?[">]//g;
        if (/"|<\//) { print if $found++ < 10 }
        END { exit($found || !$runs ? 1 : 0) }' "$1"
}

# Without -f, strace follows only the main thread. The next release can raise the level.
cat >"$dir/member" <<END
#!/bin/bash
exec strace -D -y -s 0 -e trace=%file,%desc,sync,rt_sigaction -o "$dir/\$2.\$\$.trace" \
    "$build/tests/next/pawld" "\$@" --core-dumps --audit-log "$dir/\$2.audit"
END
chmod +x "$dir/member"
cluster_use_tls "$dir" || exit
member_flags+=(--value-cache-bytes 1 --snapshot-catchup-entries 1
    --peer-cert-file "$PAWL_CERTS/server.crt" --peer-key-file "$PAWL_CERTS/server.key"
    --peer-trusted-ca-file "$PAWL_CERTS/ca.crt")
cluster_up "$dir/member" n1 n2 n3
until_true is_healthy || exit
use_endpoints n1

check "the level rises" until_true quietly ctl guard add /p/ lock
check "its marker file is written" until_true test -e "$dir/n1.data/member/level-2"
member_stop "$dir" n3
for i in {1..8}; do
    until_true quietly ctl put cold "$(printf %02000d "$i")"
done
check "users are added" cluster_enable_auth
(cd "$PAWL_CERTS" && quietly ctl cert renew server.crt)
cluster_kill "$dir" n1 HUP
until_true metric_is pawl_value_cache_bytes 0
for command in "get cold" "get cold --rev 3" "history cold" "lock l -- true" "endpoint status" \
    "endpoint hashkv" "compaction --physical 4" defrag "snapshot save $dir/backup.db"; do
    # shellcheck disable=SC2086 # words
    check "$command" quietly ctl $command
done
check "the certificate is reloaded" until_true logged n1 'reloaded the peer certificate'
member_restart "$dir" n3
check "a snapshot is installed" until_true logged n3 'installed.*snapshot'
quietly ctl doctor

# To open a FIFO without a writer hangs, as on a mount that does not respond.
mkfifo "$dir/fifo"
mv "$dir/fifo" "$PAWL_CERTS/server.key"
check "a mount that hangs is logged" until_true logged n1 'certificates is not responding'
check "new connections are served meanwhile" quietly ctl put a b

for name in n1 n2 n3; do
    member_stop "$dir" "$name"
done
for trace in "$dir"/*.trace; do
    check "${trace##*/}: the main thread touches no file" touches_no_file "$trace"
done
