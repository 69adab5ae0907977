#!/usr/bin/env bash
# test_standby.sh - "A standby site" of docs/deploy/two-sites.md, from the replica to the move back.
# shellcheck disable=SC2016 # the commands in quotes run on the machines
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/machines.bash
boot laptop n1 n2 n3 s1 s2 s3

# follow MACHINE HEADING N [SED_SCRIPT]
follow() { on "$1" "$(guide deploy/two-sites.md "$2" "$3" | sed "${4:-}")"; }

at_s1='pawlctl --endpoints https://10.0.1.1:2379'
at_n1='pawlctl --endpoints https://10.0.0.1:2379'

voters_are() {
    on laptop 'pawlctl member list -w json' &&
        [ "$(jq -r '.members[] | select(.isLearner | not) | .name' "$dir/output" | sort)" = \
            "$(printf '%s\n' "$@" | sort)" ]
}

is_rejected() { # ARGUMENTS of a put
    prints_on "^exit code 7" laptop "pawlctl put $1 value || echo exit code \$?"
}

# hold LOCK: a lease of an hour holds it. Prints the flags for a write with its token.
# The key of a lock has the id of its lease without leading zeros.
hold() {
    on laptop 'lease=$(pawlctl lease grant 1h | cut -d" " -f2 | sed "s/^0*//")
        pawlctl put "'"$1"'/$lease" "" --lease "$lease" >/dev/null
        pawlctl lock-check '"$1"' | xargs printf -- "--fence-key %s --fence-token %s"' &&
        cat "$dir/output"
}

# ---- the first site and its replica ---------------------------------------------
check "certificates" create_certificates
for name in n1 n2 n3; do
    configure "$name" && start "$name"
done
check "users" turn_on_users
check "the replica is added" follow laptop 'Add the replica' 1
configure s1
check "it starts" follow s1 'Add the replica' 2
check "it catches up" until_true follow laptop 'Add the replica' 3
check "it does not vote" voters_are n1 n2 n3
check "it saves a backup" on s1 'systemctl start pawl-backup'

known=$(hold known)
check "a fenced write" on laptop "pawlctl guard add app/ known; pawlctl put $known app/a received
    pawlctl put deleted back; $at_s1 get app/a"

# ---- the replica misses some writes, and the first site is lost -----------------
on s1 'systemctl stop pawld'
check "the first site does not wait for the replica" on laptop 'pawlctl put late missed; pawlctl del deleted'
unknown=$(hold unknown)
for name in n1 n2 n3; do
    crash "$name"
done
on s1 'systemctl start pawld'
check "the replica serves stale reads" until_true prints_on '^received$' laptop "$at_s1 get --consistency s app/a"
check "it serves no writes" fails on laptop "$at_s1 --command-timeout 100ms put a b"

# ---- fail over ------------------------------------------------------------------
check "its data is saved" follow laptop 'Fail over' 1
check "it becomes the cluster" follow s1 'Fail over' 2
check "the workstation uses it" follow laptop 'Fail over' 3
check "it is the only voter" voters_are s1
check "the settings are removed" follow s1 'Fail over' 4
check "a write that it received stays" prints_on '^received$' laptop 'pawlctl get app/a'
check "a write that it missed is lost" prints_on '^0$' laptop 'pawlctl get late --count-only'
check "so is a delete" prints_on '^back$' laptop 'pawlctl get deleted'
check "old revisions are compacted" prints_on compacted laptop "pawlctl get app/a --rev ${known##* }"
check "authentication stays on" prints_on true laptop 'pawlctl auth status'
check "backups go on" on s1 'systemctl start pawl-backup'

check "an old holder keeps others out" prints_on "held by known/" laptop 'pawlctl lock --try known -- true'
check "its token is rejected" is_rejected "$known app/a"
check "the guard stays" is_rejected app/a
check "a token that the replica missed is rejected" is_rejected "$unknown b"
check "its lock is granted after the pause, with a higher token" on laptop \
    "pawlctl lock --timeout 100s unknown -- sh -c '[ \$PAWL_FENCING_TOKEN -gt ${unknown##* } ]'"
check "a break ends the wait" on laptop 'pawlctl lock-break known --reason failover
    pawlctl lock --try known -- pawlctl put --fenced app/a new'

# ---- grow again -----------------------------------------------------------------
voters=(s1)
for n in 2 3; do
    check "s$n is added" follow laptop 'Restore redundancy' 1 "s/s2/s$n/; s/10.0.1.2/10.0.1.$n/"
    configure "s$n"
    check "s$n starts" follow "s$n" 'Restore redundancy' 2
    voters+=("s$n")
    check "s$n becomes a voter" until_true voters_are "${voters[@]}"
done
held=$(hold held)

# ---- the first site returns -----------------------------------------------------
returns='When the first site returns'
for name in n1 n2 n3; do
    on "$name" 'systemctl start pawld'
done
check "the old cluster accepts writes" until_true on laptop "$at_n1 put split old"
check "the clusters reject each other" until_true grep -q 'cluster ID mismatch' "$dir"/10.0.{1.1,0.?}-pawld.log
check "the new one lacks that write" prints_on '^0$' laptop 'pawlctl get split --count-only'
check "the revision of the failover" follow laptop "$returns" 1
revision=$(grep -oiP 'revision\W+\K[0-9]+' "$dir/output")
check "the old cluster compacts" on laptop "$at_n1 compaction \$($at_n1 get a -w json | jq .header.revision)"
check "the changes since then" follow laptop "$returns" 2 "s/REVISION/$revision/"
cp "$dir/output" "$dir/lost"
check "they include the lost put" grep -q '^missed$' "$dir/lost"
check "and the lost delete" grep -q '^deleted: deleted$' "$dir/lost"
check "but no write that the replica has received" fails grep -q app/a "$dir/lost"
for name in n1 n2 n3; do
    check "$name leaves the old cluster" follow "$name" "$returns" 3
done

# ---- move back ------------------------------------------------------------------
for n in 1 2 3; do
    check "n$n is to replace s$n" follow laptop 'Fail back' 1 \
        "s/s1 n1/s$n n$n/; s/10.0.0.1/10.0.0.$n/"
    check "n$n starts" follow "n$n" 'Fail back' 2
    check "s$n stops" until_true fails on "s$n" 'systemctl status pawld'
    voters=("${voters[@]:1}" "n$n")
    [ "$n" -ne 1 ] || check "the workstation uses the first site" follow laptop 'Fail back' 3
    check "n$n has taken its place" until_true voters_are "${voters[@]}"
done
check "it has the data of the second site" prints_on '^new$' laptop 'pawlctl get app/a'
check "a lock has survived the migration" on laptop "pawlctl put $held b moved"
