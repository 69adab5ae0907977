#!/usr/bin/env bash
# test_live_quorum.sh - --force-new-cluster is refused exactly if an old peer has a leader.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

member_flags+=(--heartbeat-interval 20 --election-timeout 300 --bcrypt-cost 4)
cluster_up pawld n1 n2 n3
cluster_enable_auth
quietly ctl put key old
quietly at n1 ctl snapshot save "$dir/backup"
mapfile -t command <"$dir/n1.command"
alone=(--initial-cluster "$(cut -d, -f1 "$dir/members")")
is_refused() { # After status 1, systemd would retry until the leader happens to be unreachable.
    exits_with 4 'cluster: 127.0.0.1:* which has a leader' bounded "${command[@]}" --force-new-cluster "$@"
}

# ---- beside a quorum -------------------------------------------------------------------
until_true quietly ctl move-leader n1
member_stop "$dir" n1
check "the flag is refused while the others elect a leader" is_refused
check "also if only the data names them" is_refused "${alone[@]}"
quietly "${command[@]}" "${alone[@]}" --data-dir "$dir/restored" --restore-from "$dir/backup"
check "also for a restored member" is_refused --data-dir "$dir/restored"
check "which has not created its cluster" test ! -e "$dir/restored/member/raft.db"
restart n1
check "without the flag, the member rejoins" until_true quietly at n1 ctl put key new

# ---- without a quorum ------------------------------------------------------------------
member_stop "$dir" n1 TERM
kill -STOP "$(<"$dir/n2.pid")"
restart n1 --force-new-cluster
check "a hung peer and one without a leader do not prevent it" until_true at n1 value_is key new
member_stop "$dir" n2
member_stop "$dir" n3 TERM
mapfile -t command <"$dir/n3.command"
check "a second survivor cannot force another cluster" is_refused
