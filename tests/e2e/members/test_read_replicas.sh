#!/usr/bin/env bash
# test_read_replicas.sh - three voters and five read replicas.
set -uo pipefail
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

replicas=(r1 r2 r3 r4 r5)
watchers=()

signal() { # SIGNAL NAME...
    local name
    for name in "${@:2}"; do
        kill -s "$1" "$(cat "$dir/$name.pid")" 2>/dev/null
    done
}

clean_up() {
    kill "${watchers[@]}" 2>/dev/null
    signal CONT "${replicas[@]}"
}

at() { # REPLICA ARGUMENT...
    "$build/pawlctl" --endpoints "$(cat "$dir/$1.endpoint")" --command-timeout 60s "${@:2}"
}

at_voters() {
    "$build/pawlctl" --endpoints "$(cat "$dir/endpoints")" --command-timeout 60s "$@"
}

# write VALUE COMMAND...: prints the revision.
write() {
    "${@:2}" put k "$1" -w json | jq -r .header.revision
}

reads() { # REPLICA VALUE FLAG...
    [ "$(at "$1" get k --print-value-only "${@:3}")" = "$2" ]
}

is_ready() { # REPLICA
    curl -sf -m 10 "http://$(cat "$dir/$1.endpoint")/readyz" >/dev/null
}

has_no_leader() { # REPLICA
    curl -s -m 10 "http://$(cat "$dir/$1.endpoint")/metrics" |
        grep -x 'etcd_server_has_leader 0' >/dev/null
}

learners() {
    at_voters member list -w json | jq '[.members[] | select(.isLearner)] | length'
}

cluster_start "$dir" "$build/pawld" n1 n2 n3
until_true cluster_is_listed "$dir" "$build/pawlctl" 2>/dev/null || exit
for r in "${replicas[@]}"; do
    check "$r is added" replica_start "$dir" "$build/pawld" "$build/pawlctl" "$r"
done
for r in "${replicas[@]}"; do
    check "$r becomes ready" until_true is_ready "$r"
    "$build/pawlctl" --endpoints "$(cat "$dir/$r.endpoint")" watch k --rev 1 \
        >"$dir/$r.events" &
    watchers+=($!)
done

previous=r5
for r in "${replicas[@]}"; do
    revision=$(write "by-$previous" at "$previous")
    check "$r reads a write of another replica" \
        reads "$r" "by-$previous" --min-revision "$revision"
    check "$r serves a linearizable read" reads "$r" "by-$previous"
    previous=$r
done
check "a replica serves a lock" at r1 lock job -- true

signal STOP "${replicas[@]}"
revision=$(write alone at_voters)
check "writes do not wait for replicas" test -n "$revision"
signal CONT "${replicas[@]}"
for r in "${replicas[@]}"; do
    check "the watch at $r gets every change" until_true grep -qx alone "$dir/$r.events"
    check "it gets each once" test "$(grep -c '^by-' "$dir/$r.events")" = 5
done
check "no replica was promoted" test "$(learners)" = 5

until_true replica_start "$dir" "$build/pawld" "$build/pawlctl" r6 --learner=false
check "a replica that was added as a voter stops" \
    until_true grep -q 'was added to become a voter' "$dir/r6.log"
check "and stays a learner" test "$(learners)" = 6

# The health of a voter is checked for as long as the replica runs.
ends_and_leaves_voters_healthy() { # REPLICA
    member_has_ended "$dir" "$1" && return
    curl -s -m 60 "http://$(cut -d, -f1 "$dir/endpoints")/health?serializable=true" |
        grep NOSPACE >>"$dir/unhealthy"
    false
}

for n in 1 2 3 4 5; do # keys count for both quotas; long values need no memory
    at_voters put "$(printf '%030000d' "$n")" v >/dev/null
done
for quota in memory backend; do
    until_true replica_start "$dir" "$build/pawld" "$build/pawlctl" "$quota" \
        --learner "--quota-$quota-bytes=100000"
done
for quota in memory backend; do
    check "a replica with a low $quota quota stops" \
        until_true ends_and_leaves_voters_healthy "$quota"
    check "it says why" grep -q "too small.*--quota-$quota-bytes" "$dir/$quota.log"
done
check "the voters stayed healthy" test ! -s "$dir/unhealthy"
check "they still grant locks" at_voters lock job -- true

signal KILL n1 n2 n3
check "a replica notices that there is no leader" until_true has_no_leader r1
check "it still serves reads with a minimum revision" \
    reads r1 alone --min-revision "$revision"
