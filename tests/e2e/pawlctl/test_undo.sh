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
    for undo in "revert app/workers --to $good" "revert app/ --prefix --to $good" 'import config app/ --delete'; do
        quietly ctl put app/workers "$value" --ttl 1h
        check "the value $value with a TTL is drift" exits_with 4 app/workers drift
        # shellcheck disable=SC2086 # word splitting is intended
        quietly ctl $undo
        check "and '$undo' makes the key permanent" is_permanent app/workers 4
    done
done
check "the other key with a lease is untouched" fails is_permanent app/service up
quietly ctl put app/service restarted --ttl 1h
lease=$(lease_of app/service)
quietly ctl revert app/service --to "$good"
check "a key that had a lease gets its old value" value_is app/service up
check_equal "and keeps its present lease" "$lease" "$(lease_of app/service)"

# ---- the record of --once-per ----------------------------------------------------------

job() { ctl lock app/job --once-per 28d -q -- echo ran; }
quietly ctl put app/deploy/succeeded 2026-01-31T14:05:00Z
quietly ctl put app/started 2026-01-31T14:05:00+0000
before=$(revision)
check "the job runs" prints_exactly ran job
record=$(ctl get app/job/succeeded --print-value-only)
quietly ctl revert app/ --prefix --to "$before"
check "a revert of the prefix keeps its record" value_is app/job/succeeded "$record"
check "keys that only resemble a record are deleted by an import" \
    exits_with 0 '2 deleted' ctl import config app/ --delete
check "which keeps the record" value_is app/job/succeeded "$record"
check "the record is no drift" exits_with 0 '' drift
echo '[{"key": "app/job/succeeded", "value": "2020-01-01T00:00:00+0000"}]' >old.json
check "an older record is skipped, and reported" exits_with 0 '1 skipped (records' ctl import old.json
quietly ctl revert app/job/succeeded --to "$before" --allow-empty
check "a record that is named is reverted" prints_exactly ran job

# ---- a value that does not fit in the environment --------------------------------------

ln -s "$build/pawlctl" etcdctl
head -c 131072 /dev/zero | tr '\0' x | quietly ctl put large
check "etcdctl's watch does not run its command without the value" \
    fails_with 'touch was not run' bounded ./etcdctl watch large --rev "$(revision)" -- touch rendered
check "so the file is not written" test ! -e rendered
check "pawlctl's passes it on standard input" \
    exits_with 9 131072 bounded pawlctl watch large --rev "$(revision)" -- sh -c 'wc -c; exit 9'
