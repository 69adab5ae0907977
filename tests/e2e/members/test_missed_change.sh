#!/usr/bin/env bash
# test_missed_change.sh - with users but no cluster secret, a member that missed the addition of its
# only living peer logs advice, and that advice ends the outage.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

member_flags+=(--heartbeat-interval 20 --election-timeout 300 --bcrypt-cost 4)
cluster_up pawld n1 n2 n3
cluster_enable_auth
quietly at n1 ctl get key
member_stop "$dir" n1 TERM

mapfile -t ports < <(free_ports 2)
peer=http://127.0.0.1:${ports[1]}
all=$(<"$dir/members"),n4=$peer
until_true quietly at n2 ctl member add n4 --learner --peer-urls "$peer"
member_flags+=(--initial-cluster "$all" --initial-cluster-state existing)
member_start "$dir" pawld n4 "http://127.0.0.1:${ports[0]}" "$peer"
until_true quietly at n2 ctl member promote n4
until_true quietly at n2 ctl member remove n3
until_true quietly at n4 ctl put key value
member_stop "$dir" n2
member_stop "$dir" n3

restart n1
check "the rejection names both steps" until_true logged n1 'rejected.*--initial-cluster.*--cluster-secret-file'
restart n1 --initial-cluster "$all"
check "after the first alone, the log names the second" \
    until_true logged n1 'ignoring the member list of n4.*--cluster-secret-file'
install -m 600 <(head -c 32 /dev/urandom | base64) "$dir/secret"
restart n1 --cluster-secret-file "$dir/secret"
restart n4 --cluster-secret-file "$dir/secret"
check "after both, the two members serve the data" until_true at n1 value_is key value
check_equal "the warning was not repeated" 1 "$(grep -c 'ignoring the member list' "$dir/n1.log")"
