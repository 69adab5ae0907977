#!/usr/bin/env bash
# test_undo.sh - revert and import beside TTLs, registrations and the records of --once-per.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
cluster_up pawld n1
cd "$dir" || exit

lease_of() { ctl get "$1" -w json --hex | jq -r '.kvs[0].lease // "none"'; }
is_permanent() { value_is "$1" "$2" && [ "$(lease_of "$1")" = none ]; } # KEY VALUE
drift() { ctl import config app/ --delete --dry-run --exit-code; }

mkdir config
printf 4 >config/workers
quietly ctl import config app/
quietly ctl put app/service up --ttl 1h
good=$(revision)
check "a key with a lease and no file is no drift" exits_with 0 '1 skipped' drift

# ---- a key that is overridden with a TTL -----------------------------------------------

for value in 400 4; do
    for undo in "revert app/workers --to $good" 'import config app/ --delete'; do
        quietly ctl put app/workers "$value" --ttl 1h
        check "the value $value with a TTL is drift" exits_with 4 '~ app/workers becomes permanent' drift
        check "and diff shows the lease" exits_with 4 '~ app/workers gets a lease' ctl diff app/ "$good" --exit-code
        # shellcheck disable=SC2086 # word splitting is intended
        quietly ctl $undo
        check "and '$undo' makes the key permanent" is_permanent app/workers 4
    done
done
check "the other key with a lease is untouched" fails is_permanent app/service up
quietly ctl put app/service up --ttl 1h
check "a key that is registered again is no difference" prints_exactly '' ctl diff app/ "$good" --exit-code

# ---- each state of a key, reverted to each other state -----------------------------------

# A state is - for a missing key, or a value and a lease: none, a or b.
declare -A leases=([none]=none)
for name in a b; do
    leases[$name]=$(ctl lease grant 3600 -w json --hex | jq -r .ID)
done
set_state() { # KEY STATE
    case $2 in
    -) quietly ctl del "$1" ;;
    *:none) quietly ctl put "$1" "${2%:*}" ;;
    *) quietly ctl put "$1" "${2%:*}" --lease "${leases[${2#*:}]}" ;;
    esac
}
has_state() { # KEY STATE
    if [ "$2" = - ]; then
        prints_exactly '' ctl get "$1"
    else
        value_is "$1" "${2%:*}" && [ "$(lease_of "$1")" = "${leases[${2#*:}]}" ]
    fi
}
reverts_to() { # STATUS STATE ARGUMENT...
    exits_with "$1" '' ctl revert "${@:3}" --to "$target" --allow-empty && has_state t/k "$2"
}
# The last four columns are the exit status and the state after a revert of the prefix, and then of the key.
while read -r old new prefix_status after_prefix key_status after_key; do
    set_state t/k "$old"
    target=$(revision)
    set_state t/k "$new"
    if [ "$after_key" != "$new" ]; then
        check "diff shows $old -> $new" exits_with 4 t/k ctl diff t/ "$target" --exit-code
    fi
    check "--prefix: $old -> $new gives $after_prefix" reverts_to "$prefix_status" "$after_prefix" t/ --prefix
    set_state t/k "$new"
    check "one key: $old -> $new gives $after_key" reverts_to "$key_status" "$after_key" t/k
done <<END
-      2:none  0 -       0 -
-      2:a     0 2:a     0 -
1:none -       0 1:none  0 1:none
1:none 2:none  0 1:none  0 1:none
1:none 1:a     0 1:a     0 1:none
1:none 2:a     4 2:a     0 1:none
1:a    -       0 -       1 -
1:a    1:none  0 1:none  1 1:none
1:a    2:none  0 2:none  1 2:none
1:a    1:a     0 1:a     0 1:a
1:a    2:a     0 2:a     0 1:a
1:a    1:b     0 1:b     1 1:b
1:a    2:b     0 2:b     1 2:b
END
check "a refused revert says how to get the value" \
    exits_with 1 "nothing was changed*--rev $target*put --ttl" ctl revert t/k --to "$target"

quietly ctl put u/overridden 1
quietly ctl put u/plain 1
target=$(revision)
quietly ctl put u/overridden 2 --ttl 1h
quietly ctl put u/plain 2
check "a revert names a permanent value that it has not restored" \
    exits_with 4 "Skipped 'u/overridden'*without --prefix*1 put" ctl revert u/ --prefix --to "$target"
check "and restores the other keys" is_permanent u/plain 1
# shellcheck disable=SC2016 # the command runs under the lock
check "the key of a lock cannot be reverted" exits_with 1 'belongs to a lock' \
    ctl lock u/job -- sh -c 'pawlctl revert "$PAWL_LOCK_KEY" --to 2 --allow-empty'

# ---- keys that an import skips -----------------------------------------------------------

ctl lock v/job -- pawlctl get v/ --prefix -w json >lock.json
quietly ctl put v/service up --ttl 1h
ctl get v/service -w json >service.json
check "a source key that is there already is no drift" \
    prints_exactly 'no changes' ctl import service.json --dry-run --exit-code
quietly ctl del v/service
for file in lock.json service.json; do
    check "an import names the key of $file" exits_with 0 "Skipped 'v/*1 skipped" ctl import "$file"
    check "which is drift" exits_with 4 "Skipped 'v/" ctl import "$file" --dry-run --exit-code
done
check "neither key was written" prints_exactly '' ctl get v/ --prefix

# ---- the record of --once-per ----------------------------------------------------------

job() { ctl lock app/job --once-per 28d -q -- echo ran; }
quietly ctl put app/deploy/succeeded 2026-01-31T14:05:00Z
quietly ctl put app/started 2026-01-31T14:05:00+0000
before=$(revision)
check "the job runs" prints_exactly ran job
record=$(ctl get app/job/succeeded --print-value-only)
check "a revert of the prefix names its record" \
    exits_with 0 "Skipped 'app/job/succeeded'" ctl revert app/ --prefix --to "$before"
check "and keeps it" value_is app/job/succeeded "$record"
check "keys that only resemble a record are deleted by an import" \
    exits_with 0 '2 deleted' ctl import config app/ --delete
check "which keeps the record" value_is app/job/succeeded "$record"
check "the record is named, but is no drift" exits_with 0 "Skipped 'app/job/succeeded'" drift
check "a regular import does not name it" prints_no_line Skipped ctl import config app/ --delete
ctl export app/ >app.json 2>/dev/null
check "a fresh export is no drift" prints_exactly 'no changes' ctl import app.json --dry-run --exit-code
recorded=$(revision)
echo '[{"key": "app/job/succeeded", "value": "yes"}]' >other.json
check "another value does not replace the record" exits_with 0 '1 skipped (records' ctl import other.json
echo '[{"key": "app/job/succeeded", "value": "2020-01-01T00:00:00+0000"}]' >old.json
check "an older record is skipped, and reported" exits_with 0 '1 skipped (records' ctl import old.json
quietly ctl revert app/job/succeeded --to "$before" --allow-empty
mkdir -p saved/job
ctl get app/job/succeeded --rev "$recorded" --print-value-only >saved/job/succeeded
for source in app.json saved; do
    check "an import of $source creates no record" exits_with 0 "Skipped 'app/job/succeeded'" ctl import "$source" app/
    check "and that is drift" exits_with 4 app/job/succeeded ctl import "$source" app/ --dry-run --exit-code
done
check "nor does a revert of the prefix" exits_with 0 '1 skipped (records' ctl revert app/ --prefix --to "$recorded"
check "a record that is named is reverted, so the job runs again" prints_exactly ran job

# ---- a value that does not fit in the environment --------------------------------------

ln -s "$build/pawlctl" etcdctl
head -c 131072 /dev/zero | tr '\0' x | quietly ctl put large
check "etcdctl's watch does not run its command without the value" \
    fails_with 'touch was not run' bounded ./etcdctl watch large --rev "$(revision)" -- touch rendered
check "so the file is not written" test ! -e rendered
check "pawlctl's passes it on standard input" \
    exits_with 9 131072 bounded pawlctl watch large --rev "$(revision)" -- sh -c 'wc -c; exit 9'
