#!/usr/bin/env bash
# test_memory_quota.sh - n3 has less memory than the others.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

has_no_alarm() { prints_no_line NOSPACE ctl alarm list; }

restart_n3() { # QUOTA
    restart n3 "--quota-memory-bytes=$1"
    until_true metric_is pawl_data_memory_quota_bytes "$1" && until_true quietly ctl get small
}

compact() { quietly ctl compaction "$(revision)"; }

member_flags=(--heartbeat-interval 30 --election-timeout 1000)
cluster_up pawld n1 n2 n3
use_endpoints n1
check "the lowest quota counts" restart_n3 1000000

# Large values do not count for the quota, but long keys do.
name=$(printf '%025000d' 0)
for i in {1..40}; do
    check "put $i fits" until_true quietly ctl put "big/$i/$name" 1
done
check "the next one is rejected, with the way out" \
    prints "is 1000000; delete keys" ctl put small 1
check "the alarm is raised" prints NOSPACE ctl alarm list
check "the status names the member" prints "(n3) is 1000000" ctl endpoint status
check "not healthy" prints "ALARM NOSPACE" http /health
check "nor for pawlctl" exits_with 5 "unhealthy: the NOSPACE alarm" ctl endpoint health

check "a member starts with more than its quota" restart_n3 500000
check "it has the data" until_true prints big/9 at n3 ctl get big/9/ --prefix --keys-only
check "deletes work" until_true quietly ctl del big/ --prefix
check "compactions work" until_true compact
check "the alarm ends" until_true has_no_alarm
check "it is healthy again" until_true is_healthy
check "puts work again" until_true quietly ctl put small 1

# The delete of a key without a value needs as much space as its put did.
put_keys() { # NUMBER
    printf '\n%s\n\n\n' "$(printf "put keys/$(printf %01000d "$1")/%d 1\n" {1..20})" | ctl txn
}
fill_with_keys() { # true: a quota has accepted some puts, and then rejected one
    local i
    until_true quietly put_keys 0 || return # the last compaction may still run
    for i in {1..60}; do
        prints "space exceeded" put_keys "$i" && return
    done
    false
}
check_way_out() { # QUOTA
    check "$1: keys fill it" fill_with_keys
    until_true quietly ctl del keys/ --prefix
    until_true compact
    check "$1: a put works after the delete and a compaction" until_true quietly ctl put small 2
    until_true compact
    check "$1: the second compaction removes the deletes" until_true is_small
    check "$1: the alarm ends" until_true has_no_alarm
}
is_small() { [ "$(metric pawl_data_memory_bytes)" -lt 100000 ]; }

until_true compact # it removes the deletes of big/
check_way_out memory
restart_n3 100000000
restart n1 --quota-backend-bytes=500000
until_true quietly ctl get small
check_way_out backend
