#!/usr/bin/env bash
# test_terminated_lock_clients.sh - a lock's holder and its first waiter get SIGTERM
# together, again and again: the next waiter gets the lock at once, not when a
# lease ends.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

rounds=${ROUNDS:-60}
ttl=600 # seconds: longer than this test may take

# queue_is NAME N: N clients hold the lock or wait for it.
queue_is() {
    [ "$(ctl get "$1/" --prefix --keys-only | grep -c .)" -eq "$2" ]
}

# one_round NAME
one_round() {
    local name=$1 pids=() i
    for i in 1 2 3; do
        pawlctl lock "$name" --ttl="${ttl}s" >"$dir/$i.out" 2>>"$dir/lockers.log" &
        pids+=($!)
        until_true queue_is "$name" "$i" || return 1
    done
    until_true test -s "$dir/1.out" || return 1
    kill "${pids[0]}" "${pids[1]}"
    until_true test -s "$dir/3.out"
    local result=$?
    kill "${pids[2]}"
    wait "${pids[@]}"
    return "$result"
}

cluster_up pawld n1
for ((round = 1; round <= rounds; round++)); do
    require "the third client gets lock$round" one_round "lock$round"
done
