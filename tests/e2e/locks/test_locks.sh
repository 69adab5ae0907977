#!/usr/bin/env bash
# test_locks.sh - modes of locks, how an operator sees and breaks them, and guarded
# prefixes, with pawlctl and the JSON API.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

declare -A pids

start() { # CLIENT ARGUMENT...: a pawlctl in the background
    pawlctl --command-timeout 100s "${@:2}" >"$dir/$1.out" 2>"$dir/$1.err" &
    pids[$1]=$!
}

run() { bounded pawlctl --command-timeout 100s "$@"; } # for a subcommand that may wait forever

queue_is() { # NAME 'STATE MODE ...'
    [ "$(ctl lock-check "$1" -w table | awk 'NR > 1 {print $1, $2}' | xargs)" = "$2" ]
}

started=$(date +%s)
cluster_up pawld n1
until_true pawlctl put a 1 >"$dir/start.log" 2>&1 || exit

# ---- register -----------------------------------------------------------------
check "register ends with the exit code of its command" \
    exits_with 42 '' run register web/a one --ttl 1h -- sh -c 'exit 42'
check "and removes its key" value_is web/a ""
start service register web/a one --ttl 1h -- sh -c 'echo runs; exec tail -f /dev/null'
until_true test -s "$dir/service.out"
ctl del web/a >>"$dir/start.log"
check "register reports that a deleted key is back" \
    until_true grep -q "registered again" "$dir/service.err"
check "with its value" value_is web/a one
kill "${pids[service]}"
await_exit "${pids[service]}"
check "SIGTERM ends the command and the key" value_is web/a ""

# ---- a name that looks like a subcommand --------------------------------------
ln -s "$build/pawlctl" "$dir/etcdctl"
check "without --, a command is a usage error" exits_with 2 'command after --' run lock unlock true
check "with --, any name is that of a lock" prints_exactly ran run lock break -- echo ran
check "an unset name does not make the command a lock" exits_with 2 'a lock name' run lock -- true true
check "etcdctl needs no --" prints_exactly ran bounded "$dir/etcdctl" lock break echo ran

# ---- modes --------------------------------------------------------------------
start ann lock job --shared --ttl 1h --owner ann
until_true test -s "$dir/ann.out"
start bob lock job --shared --ttl 1h
check "readers hold a lock together" until_true queue_is job "holds shared holds shared"
check "a shared token fences no write" exits_with 7 '' ctl put a 2 \
    --fence-key "$(sed -n 1p "$dir/ann.out")" --fence-token "$(sed -n 2p "$dir/ann.out")"
post lease/grant '{"ID": 7, "TTL": 3600}' >/dev/null
post lock/lock "{\"name\": \"$(encode job)\", \"lease\": 7}" -o "$dir/etcd.out" &
check "a lock of etcd waits for readers" \
    until_true queue_is job "holds shared holds shared waits exclusive"
check "a reader that asks again waits for that writer" \
    exits_with 75 '' run lock job --shared --timeout 50ms
start cy lock job --permits 2 --ttl 1h -w json
until_true queue_is job "holds shared holds shared waits exclusive waits permits=2"

# ---- lists --------------------------------------------------------------------
start listener elect --listen db --print-value-only
check "a listener reports that there is no leader yet" \
    until_true grep -q "Election 'db' has no leader" "$dir/listener.err"
start leader elect db host1 --ttl 1h
until_true grep -q host1 "$dir/listener.out"
listed() { ctl locks "$@" -w json | jq -r '.locks[] |
    "\(.name | @base64d) \(.mode) \(.holders) \(.waiters) \(.owner | @base64d)"' | xargs; }
check "locks tells an election from a lock" \
    test "$(listed)" = "db election 1 0 host1 job shared 2 2 ann"
check "locks shows since when a lock is held" \
    test "$(ctl locks job -w json | jq '.locks[0].since | fromdate')" -ge "$started"
check "the JSON API has the front of a queue" test "$(
    post pawl/lock/inspect "{\"name\": \"$(encode job)\", \"limit\": 3}" |
        jq -c '[.keys[].holds, .more]'
)" = "[true,true,null,true]"

# ---- breaks -------------------------------------------------------------------
check "a break with another token finds no holder" \
    exits_with 3 '' ctl lock-break job 999 --reason x
ctl lock-break job --reason 'the backup hangs' >"$dir/break.out"
for reader in ann bob; do
    check "$reader loses the broken lock" exits_with 8 '' await_exit "${pids[$reader]}"
    check "$reader receives the reason" grep -q 'broken by .*: the backup hangs' "$dir/$reader.err"
done
check "the leader logs a broken lock" until_true grep -qsE \
    'lock "job" was lost by its holder .token [0-9]+, owner "ann", .*: it was "broken by .*: the backup hangs"' "$dir"/*.log
check "the history of a holder's key has the reason" \
    grep -q 'deleted *broken by .*: the backup hangs' \
    <(ctl history "$(awk '{print $2; exit}' "$dir/break.out")")
check "the next waiter gets a broken lock" queue_is job "holds exclusive waits permits=2"
written=$(ctl put a 3 -w json | jq .header.revision)
post lease/revoke '{"ID": 7}' >/dev/null
until_true test -s "$dir/cy.out"
check "a grant's revision, unlike its token, is after the last holder's writes" \
    test "$(jq ".token < $written and .header.revision > $written" "$dir/cy.out")" = true

# ---- guards -------------------------------------------------------------------
{
    ctl guard add old/ report
    post pawl/guard/add "{\"prefix\": \"$(encode data/)\", \"lock\": \"$(encode report)\"}"
    ctl guard remove old/
} >>"$dir/start.log"
guard_is_rejected() { fails_with "$1" ctl guard add "$2" "$3"; } # TEXT PREFIX LOCK
check "an empty prefix is named as the fault" guard_is_rejected 'prefix must be' '' job
check "so is an empty lock name" guard_is_rejected 'lock name must be' job/ ''
check "so is a lock below its prefix" guard_is_rejected 'own keys' job/ job/lock
check "a guard is removed once" exits_with 3 '' ctl guard remove old/
check "a write without a token is rejected, with prefix and lock" \
    exits_with 7 'prefix "data/", lock "report"' ctl put data/x 1
check "the holder writes" exits_with 0 '' run lock report --ttl 1h -- pawlctl put data/x 1 --fenced
ctl snapshot save "$dir/backup" >>"$dir/start.log" 2>&1
mkdir "$dir/restored"
pawld --restore-from "$dir/backup" --name one --data-dir "$dir/restored/one.data" \
    >>"$dir/start.log" 2>&1
cluster_start "$dir/restored" pawld one
check "a backup has the guards" \
    test "$(at restored ctl guard list)" = "data/, report"

# ---- users --------------------------------------------------------------------
{
    ctl user add root:secret && ctl user grant-role root root
    ctl user add eve:secret && ctl role add db && ctl user grant-role eve db
    ctl role grant-permission db readwrite db/ --prefix && ctl auth enable
} >>"$dir/start.log" 2>&1
check "a guard holds for root" exits_with 7 '' ctl del data/ --prefix --user root:secret
check "locks lists only what the user may read" \
    test "$(listed --user eve:secret)" = "db election 1 0 host1"
start listener2 elect --listen db --print-value-only --user eve:secret
until_true grep -q host1 "$dir/listener2.out"
ctl lock-break db --reason 'wrong host' --user eve:secret >>"$dir/break.out"
printf 'host1\n\n' >"$dir/expected"
check "a listener reports that the leader is gone, and never the reason as a value" \
    until_true cmp -s "$dir/listener2.out" "$dir/expected"
