#!/usr/bin/env bash
# test_default_fence.sh - which writes under `pawlctl lock` are fenced without a flag.
# shellcheck disable=SC2016 # the commands in quotes run under the lock
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

member_flags=(--bcrypt-cost 4)
for name in other etcd; do
    mkdir "$dir/$name"
    cluster_start "$dir/$name" "${name/other/pawld}" n1
    require "$name starts" until_true quietly at "$name" ctl put name "$name"
done
cluster_up pawld n1
require "users are set up" cluster_enable_auth
ln -s "$build/pawlctl" "$dir/etcdctl"
export PAWLCTL_COMMAND_TIMEOUT=100s
cd "$dir" || exit
lock=(bounded pawlctl lock -q --ttl 1h)

# Runs the command with the environment of a job whose lock has been released.
late() { # SUBCOMMAND... -- COMMAND...
    local holder=()
    while [ "$1" != -- ]; do
        holder+=("$1")
        shift
    done
    bounded pawlctl "${holder[@]}" -- bash -c 'export -p >variables' &&
        bash -c '. ./variables && exec "$@"' - "${@:2}"
}
is_fenced() { exits_with 7 '*--fenced=false' late "$@"; }
is_applied() { exits_with 0 '' late "$@"; }

# ---- a holder's writes -----------------------------------------------------------------

for holder in 'lock job' 'lock job --shared' 'lock job --permits 2' 'lock job --leave-daemons' 'elect job'; do
    # shellcheck disable=SC2086 # word splitting is intended
    check "a put under '$holder' is applied" exits_with 0 OK bounded pawlctl $holder -- pawlctl put /app/k 1
done
check "and one under three locks" exits_with 0 OK \
    "${lock[@]}" a -- pawlctl lock b --shared -- pawlctl lock c --permits 2 -- pawlctl put /app/k 1
check "a holder registers a key" exits_with 0 up \
    "${lock[@]}" job -- pawlctl register /app/r up -- pawlctl get /app/r --print-value-only
require "a guard is added" quietly ctl guard add /guarded/ job
check "a holder writes guarded keys without a flag" exits_with 0 OK "${lock[@]}" job -- pawlctl put /guarded/k 1
check "and registers them" exits_with 0 '' "${lock[@]}" job -- pawlctl register /guarded/r up -- true
check "a job may delete in a transaction" exits_with 0 SUCCESS "${lock[@]}" job -- pawlctl txn <<<$'\ndel /app/x\n\n'

# ---- late writes -----------------------------------------------------------------------

revision=$(revision)
ctl put /app/k 2 >/dev/null
echo '[{"key": "/app/k", "value": "imported"}]' >keys.json
check "a late put is rejected" is_fenced lock job -- pawlctl put /app/k late
check "and a late del" is_fenced lock job -- pawlctl del /app/k
check "and a late txn" is_fenced lock job -- pawlctl txn <<<$'\nput /app/k late\n\n'
check "and a late import" is_fenced lock job -- pawlctl import keys.json
check "and a late revert" is_fenced lock job -- pawlctl revert /app/k --to "$revision"
check "and the late put of a leader" is_fenced elect job -- pawlctl put /app/k late
check "and of a semaphore's holder" is_fenced lock job --permits 2 -- pawlctl put /app/k late
check "and under a lock whose name has colons" is_fenced lock a:1:b -- pawlctl put /app/k late
check "and by another user who may read the lock" is_fenced lock /app/job -- pawlctl --user app:app put /app/k late
check "and at another address of the cluster" \
    is_fenced lock job -- pawlctl --endpoints "localhost:${PAWLCTL_ENDPOINTS##*:}" put /app/k late
check "and under a shared lock within the lost one" \
    is_fenced lock job -- pawlctl lock inner --shared -- pawlctl put /app/k late
check "and under a shared lock" is_fenced lock job --shared -- pawlctl put /app/k late
check "and a late register" is_fenced lock job -- pawlctl register /app/k late -- touch registered
check "whose command does not run" test ! -e registered
for inner in '' '--permits 2' --leave-daemons; do
    # shellcheck disable=SC2086 # word splitting is intended
    check "a put under 'lock inner $inner' needs the outer lock" \
        is_fenced lock job -- pawlctl lock inner $inner -- pawlctl put /app/k late
done
check "and so does one with --fenced" \
    exits_with 7 '' late lock job -- pawlctl lock inner -- pawlctl put /app/k late --fenced
check "and one under two more locks" \
    is_fenced lock job -- pawlctl lock middle -- pawlctl lock inner -- pawlctl put /app/k late
check "a lock in the middle counts too" exits_with 7 '*--fenced=false' "${lock[@]}" outer -- bash -c '
    pawlctl lock middle -- bash -c "export -p >variables" && . ./variables &&
    pawlctl lock inner -- pawlctl put /app/k late'
for inner in '' --leave-daemons; do
    # shellcheck disable=SC2086 # word splitting is intended
    check "--fenced under 'lock inner $inner' needs an outer lock with --leave-daemons" exits_with 7 "*'job/" \
        late lock job --leave-daemons -- pawlctl lock inner $inner -- pawlctl put /app/k late --fenced
    # shellcheck disable=SC2086
    check "and is applied while that is held" exits_with 0 OK \
        "${lock[@]}" job --leave-daemons -- pawlctl lock inner $inner -- pawlctl put /app/j 1 --fenced
done
# pawlctl 1.2.0 sets only PAWLCTL_FENCE.
check "an outer lock of 1.2.0 counts" \
    is_fenced lock job -- env -u PAWLCTL_FENCE_1 pawlctl lock inner -- pawlctl put /app/k late
check "and an inner one" exits_with 7 '*--fenced=false' "${lock[@]}" outer -- bash -c '
    pawlctl lock inner -- bash -c "export -p >variables" && . ./variables &&
    env -u PAWLCTL_FENCE_2 pawlctl put /app/k late'
check "none of them has changed the key" value_is /app/k 2
check "an explicit fence gets no advice" late lock job -- bash -c '! pawlctl put /app/k late --fenced 2>&1 | grep =false'

# A registration puts its key again when that is deleted, but only while the lock is held.
pawlctl lock job >held &
holder=$!
require "a lock is held" until_true awk 'END { exit NR != 2 }' held
mkfifo finish
pawlctl register /app/r old --fence-key "$(head -n 1 held)" --fence-token "$(tail -n 1 held)" \
    -- cat finish 2>registration.err &
registration=$!
require "a key is registered under it" until_true value_is /app/r old
ctl del /app/r >/dev/null
check "it comes back after a delete" until_true value_is /app/r old
kill "$holder"
wait "$holder"
ctl del /app/r >/dev/null
check "but not after the release" until_true grep -q 'permanently lost' registration.err
check "so the key stays deleted" value_is /app/r ''
: >finish
wait "$registration"

# ---- writes that cannot see the lock fail at once, even while it is held -----------------

for writer in "--endpoints $(endpoint other) 7" "--endpoints $(endpoint etcd) 1" "--user app:app 1"; do
    read -r flag value code <<<"$writer"
    for mode in --ttl=1h --shared; do
        check "a put with $flag $value under 'lock $mode' names the flag that it needs" exits_with "$code" '*--fenced=false' \
            "${lock[@]}" job "$mode" -- pawlctl "$flag" "$value" put /app/k 3
    done
    for write in 'put /app/k 3 --ttl 1h' 'del /app/k' 'import keys.json' 'register /app/k 3 -- true'; do
        # shellcheck disable=SC2086 # word splitting is intended
        check "and so does '$write'" exits_with "$code" '*--fenced=false' \
            "${lock[@]}" job -- pawlctl "$flag" "$value" $write
    done
    check "with which it is applied" exits_with 0 OK \
        "${lock[@]}" job -- pawlctl "$flag" "$value" put /app/k 3 --fenced=false
done
check "--fenced names an outer lock that its user may not read" exits_with 1 "*'job/*--fence-key" \
    "${lock[@]}" job -- pawlctl lock /app/inner -- pawlctl --user app:app put /app/k 4 --fenced
check "--fence-key chooses one of the locks" is_applied lock job -- pawlctl lock inner -- \
    sh -c 'pawlctl put /app/k 4 --fence-key "$PAWL_LOCK_KEY" --fence-token "$PAWL_FENCING_TOKEN"'
check "a denied put outside a lock gets no advice" bash -c '! pawlctl --user app:app put k v 2>&1 | grep fenced'

# ---- writes that the lock does not cover -----------------------------------------------

check "--fenced=false opts out" is_applied lock job -- pawlctl lock inner -- pawlctl put /app/k 3 --fenced=false
check "a daemon that was left behind is not fenced" is_applied lock job --leave-daemons -- pawlctl put /app/k 5
check "nor is it under a lock of its own" is_applied lock job --leave-daemons -- pawlctl lock inner -- pawlctl put /app/k 5
check "nor is a write under the name etcdctl" is_applied lock job -- ./etcdctl put /app/k 6
check "a read is not fenced" is_applied lock job -- pawlctl get /app/k
check "nor is a dry run" is_applied lock job -- pawlctl lock inner -- pawlctl import keys.json --dry-run

# ---- if pawlctl cannot decide, it does not write ----------------------------------------

check "a wrong password is an error" exits_with 1 'authentication failed' late lock job -- pawlctl --user app:x put /app/k 7
for value in 1 1:2 x:2:job/1 1:x:job/1; do
    PAWLCTL_FENCE=$value check "PAWLCTL_FENCE=$value is rejected" exits_with 2 'unset it' pawlctl put /app/k 7
done
PAWLCTL_FENCE_1=x check "and so is a damaged outer lock" exits_with 2 'unset it' pawlctl put /app/k 7
PAWLCTL_FENCE='' check "an empty variable counts as unset" exits_with 0 OK pawlctl put /app/k 8
