#!/usr/bin/env bash
# test_memory_quota.sh - n3 has less memory than the others.
#
# B says where pawld was built (build/release).
set -u
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

ctl() { "$build/pawlctl" --endpoints "$n1" "$@"; }
quietly() { "$@" &>/dev/null; }
prints() { [[ $("${@:2}" 2>&1) == *"$1"* ]]; }
metric() { curl -s -m 60 "http://$1/metrics" | awk -v name="$2" '$1 == name { print $2 }'; }
has_quota() { [ "$(metric "$n1" pawl_data_memory_quota_bytes)" = "$1" ]; }
has_no_alarm() { ! prints NOSPACE ctl alarm list; }

restart_n3() { # QUOTA
    cluster_kill "$dir" n3
    until_true member_has_ended "$dir" n3
    echo "--quota-memory-bytes=$1" >>"$dir/n3.command"
    member_restart "$dir" n3
    until_true has_quota "$1" && until_true quietly ctl get small
}

compact() {
    quietly ctl compaction "$(metric "$n1" etcd_debugging_mvcc_current_revision)"
}

member_flags=(--heartbeat-interval 30 --election-timeout 1000)
cluster_start "$dir" "$build/pawld" n1 n2 n3
IFS=, read -r n1 _ n3 <"$dir/endpoints"
until_true quietly ctl --endpoints "$n3" endpoint health
check "the lowest quota counts" restart_n3 1000000

# Long values do not count for the quota, but long keys do.
name=$(printf '%025000d' 0)
for i in {1..40}; do
    check "put $i fits" until_true quietly ctl put "big/$i/$name" 1
done
check "the next one is refused, with the way out" \
    prints "allows 1000000: delete keys" ctl put small 1
check "the alarm is raised" prints NOSPACE ctl alarm list
check "the status names the member" prints "(n3) allows" ctl endpoint status
check "not healthy" prints "ALARM NOSPACE" curl -s -m 60 "http://$n1/health"
check "nor for pawlctl" prints "unhealthy: the alarm NOSPACE" ctl endpoint health
quietly ctl endpoint health
check "its exit code is 5" test $? = 5

check "a member starts with more than its quota" restart_n3 500000
check "it has the data" until_true prints big/9 ctl --endpoints "$n3" get big/9/ --prefix --keys-only
check "deletes work" until_true quietly ctl del big/ --prefix
check "compactions work" until_true compact
check "the alarm ends" until_true has_no_alarm
check "it is healthy again" until_true quietly ctl endpoint health
check "puts work again" until_true quietly ctl put small 1

# The delete of a key without a value needs as much space as its put did.
fill_with_keys() { # true: a quota has refused a put
    local key i
    key=$(printf '%01000d' 0)
    for i in {1..60}; do
        printf '\n%s\n\n\n' "$(printf "put keys/$key/$i/%d 1\n" {1..20})" |
            prints "space exceeded" ctl txn && return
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
is_small() { [ "$(metric "$n1" pawl_data_memory_bytes)" -lt 100000 ]; }

check_way_out memory
restart_n3 100000000
cluster_kill "$dir" n1
until_true member_has_ended "$dir" n1
echo "--quota-backend-bytes=500000" >>"$dir/n1.command"
member_restart "$dir" n1
until_true quietly ctl get small
check_way_out backend
