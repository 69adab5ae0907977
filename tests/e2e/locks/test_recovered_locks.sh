#!/usr/bin/env bash
# test_recovered_locks.sh - after a recovery, old holders and waiters keep their places, but
# cannot use them; and pawlctl stops its command when it meets the new cluster.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

pids=()

queue_is() { [ "$(ctl lock-check job -w table 2>/dev/null | awk 'NR > 1 {print $1}' | xargs)" = "$1" ]; }
has_ended() { ! kill -0 "$1" 2>/dev/null; }

start_with() { # FLAG...
    cp "$dir/plain.command" "$dir/one.command"
    restart one "$@"
    until_true quietly ctl get data
}

restore() { # FLAG...: the member is replaced by a backup of itself
    local command
    ctl snapshot save "$dir/backup" >/dev/null
    member_stop "$dir" one
    rm -r "$dir/one.data"
    mapfile -t command <"$dir/plain.command"
    "${command[@]}" --restore-from "$dir/backup" "$@" 2>>"$dir/restore.log"
    start_with
}

is_orphaned() { # WHEN
    check "$1: holder and waiter keep their places" queue_is "orphaned orphaned"
    check "$1: no other client gets the lock" exits_with 75 "held by job/7" ctl lock --try job -- true
    check "$1: the token does not hold it" exits_with 7 "before the cluster was recovered" ctl lock-check job "$token"
    check "$1: nor for the server" test "$(post pawl/lock/check \
        "{\"name\": \"$(encode job)\", \"token\": $token}" | jq -c '[.held, .waiters]')" = '[null,"1"]'
    check "$1: a fenced write is rejected" exits_with 7 "before the cluster was recovered" \
        env PAWL_LOCK_KEY=job/7 PAWL_FENCING_TOKEN="$token" pawlctl put data x --fenced
    check "$1: a renewal is rejected" exits_with 3 "not found" ctl lease keep-alive --once 7
    check "$1: a leader cannot proclaim" exits_with 0 "lease not found" post election/proclaim \
        "{\"leader\": {\"key\": \"$(encode job/7)\", \"rev\": $token}}"
    check "$1: another key of a lease stays" exits_with 0 address ctl get service
}

# HOLDER FLAG...: a pawlctl that holds the lock HOLDER. Its first renewal is after 20 minutes.
hold() {
    # shellcheck disable=SC2016 # for the inner shell
    pawlctl --command-timeout 100s lock --ttl 1h --delay 1s "$@" -- \
        sh -c 'echo $$ >"$0"; exec sleep 1000' "$dir/$1.child" 2>"$dir/$1.err" &
    pids+=($!)
    until_true test -s "$dir/$1.child"
}

has_stopped() { # HOLDER PID
    until_true has_ended "$2" || return
    wait "$2"
    [ $? = 8 ] && has_ended "$(cat "$dir/$1.child")"
}

member_flags=(--heartbeat-interval 30 --election-timeout 250)
cluster_up pawld one
cp "$dir/one.command" "$dir/plain.command"
{
    until_true ctl put data 0
    for lease in 7 8; do
        post lease/grant "{\"ID\": $lease, \"TTL\": 3600}"
        ctl put "job/$lease" '' --lease "$lease"
    done
    ctl put service address --lease 8
} >>"$dir/start.log" 2>&1
token=$(ctl lock-check job | sed -n 2p)
check "the queue has a holder and a waiter" queue_is "holds waits"
hold single
hold several --endpoints "$PAWLCTL_ENDPOINTS,localhost:${PAWLCTL_ENDPOINTS#*:}"
pawlctl --command-timeout 100s lock --ttl 1h single -- true 2>"$dir/old_waiter.err" &
pids+=($!)
until_true exits_with 0 waits ctl lock-check single

start_with --force-new-cluster
is_orphaned "forced cluster"
check "a holder with one endpoint stops its command" has_stopped single "${pids[0]}"
check "and one with several endpoints" has_stopped several "${pids[1]}"
check "both name the reason" \
    test "$(cat "$dir/single.err" "$dir/several.err" | grep -c "lost: .*cluster ID mismatch")" = 2
check "their locks wait for the delay" exits_with 75 "held by" ctl lock --try single -- true
ctl lock-break single --reason stopped >/dev/null
await_exit "${pids[2]}"
check "a waiter does not go on in the new cluster" test $? -ne 0
check "and names the reason" grep -q "cluster ID mismatch" "$dir/old_waiter.err"
check "the list of locks explains the wait" exits_with 0 "Lock 'job'*lease 7 expires" ctl locks
pawlctl --command-timeout 100s lock job -- true 2>"$dir/waiter.err" &
pids+=($!)
check "so does a client that waits" until_true grep -q "lease 7 expires" "$dir/waiter.err"
kill "${pids[3]}"
until_true queue_is "orphaned orphaned"

start_with
is_orphaned restart
restore --keep-revisions
is_orphaned "planned migration"
restore
is_orphaned "second recovery"

replica_start "$dir" pawld pawlctl replica
check "a member that gets a snapshot has the same queue" until_true exits_with 7 \
    "orphaned*orphaned" at replica ctl lock-check job "$token"

check "a break removes holder and waiter" exits_with 0 "job/7*job/8" ctl lock-break job --reason stopped
check "then the lock is free" until_true quietly ctl lock --try job -- true

quietly post lease/grant '{"ID": 9, "TTL": 3600}'
quietly ctl put job/9 '' --lease 9
for bump in 1 1000; do
    before=$(revision)
    restore --bump-revision "$bump" --exact-bump
    check_equal "an exact bump adds $bump" $((before + bump)) "$(revision)"
    check "it orphans the holder" queue_is orphaned
    check "it compacts the history" fails_with compacted ctl get data --rev "$before"
done
