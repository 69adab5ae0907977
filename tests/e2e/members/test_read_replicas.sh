#!/usr/bin/env bash
# test_read_replicas.sh - three voters and five read replicas.
set -o pipefail
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

replicas=(r1 r2 r3 r4 r5)

signal() { # SIGNAL NAME...
    local name
    for name in "${@:2}"; do
        kill -s "$1" "$(cat "$dir/$name.pid")" 2>/dev/null
    done
}

clean_up() { signal CONT "${replicas[@]}"; }

# write VALUE COMMAND...: prints the revision.
write() {
    "${@:2}" put k "$1" -w json | jq -r .header.revision
}

learners() {
    ctl member list -w json | jq '[.members[] | select(.isLearner)] | length'
}

cluster_up pawld n1 n2 n3
for r in "${replicas[@]}"; do
    check "$r is added" replica_start "$dir" pawld pawlctl "$r"
done
for r in "${replicas[@]}"; do
    check "$r becomes ready" until_true quietly at "$r" http /readyz -f
    pawlctl --endpoints "$(endpoint "$r")" watch k --rev 1 >"$dir/$r.events" &
done

previous=r5
for r in "${replicas[@]}"; do
    revision=$(write "by-$previous" at "$previous" ctl)
    check "$r reads a write of another replica" \
        at "$r" value_is k "by-$previous" --min-revision "$revision"
    check "$r serves a linearizable read" at "$r" value_is k "by-$previous"
    previous=$r
done
check "a replica serves a lock" at r1 ctl lock job -- true

signal STOP "${replicas[@]}"
revision=$(write alone ctl)
check "writes do not wait for replicas" test -n "$revision"
signal CONT "${replicas[@]}"
for r in "${replicas[@]}"; do
    check "the watch at $r gets every change" until_true grep -qx alone "$dir/$r.events"
    check "it gets each once" test "$(grep -c '^by-' "$dir/$r.events")" = 5
done
check "no replica was promoted" test "$(learners)" = 5

until_true replica_start "$dir" pawld pawlctl r6 --learner=false
check "a replica that was added as a voter stops" \
    until_true grep -q 'was added as a voting member' "$dir/r6.log"
check "and stays a learner" test "$(learners)" = 6

# The health of a voter is checked for as long as the replica runs.
ends_and_leaves_voters_healthy() { # REPLICA
    member_has_ended "$dir" "$1" && return
    http '/health?serializable=true' | grep NOSPACE >>"$dir/unhealthy"
    false
}

for n in 1 2 3 4 5; do # keys count for both quotas; large values need no memory
    ctl put "$(printf '%030000d' "$n")" v >/dev/null
done
for quota in memory backend; do
    until_true replica_start "$dir" pawld pawlctl "$quota" \
        --learner "--quota-$quota-bytes=100000"
done
for quota in memory backend; do
    check "a replica with a low $quota quota stops" \
        until_true ends_and_leaves_voters_healthy "$quota"
    check "it says why" grep -q "cannot hold.*--quota-$quota-bytes" "$dir/$quota.log"
done
check "the voters stayed healthy" test ! -s "$dir/unhealthy"
check "they still grant locks" ctl lock job -- true

signal KILL n1 n2 n3
check "a replica notices that there is no leader" until_true at r1 metric_is etcd_server_has_leader 0
check "it still serves reads with a minimum revision" \
    at r1 value_is k alone --min-revision "$revision"
