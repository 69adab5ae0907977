#!/usr/bin/env bash
# test_slips.sh - a slip in a command line or in its input changes nothing.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
cluster_up pawld n1
cd "$dir" || exit
ln -s "$build/pawlctl" etcdctl
mkdir config
echo 4 >config/workers
fill() { for key in a b c; do quietly ctl put "$key" "old $key"; done; }
count_is() { prints_exactly "$1" ctl get '' --prefix --count-only; }
changes_nothing() { # STATUS GLOB COMMAND...
    local before
    before=$(revision)
    exits_with "$@" && [ "$(revision)" = "$before" ]
}

# ---- ranges ----------------------------------------------------------------------------

fill
quietly ctl role add r
check "del with two keys is rejected" changes_nothing 2 --range ctl del a c
check "also in a transaction" changes_nothing 2 --range ctl txn <<<$'\ndel a c\n\n'
for words in 'del --prefix' 'del --from-key' 'import config --delete' 'revert --prefix --to 2' \
    'role grant-permission r read --prefix' 'role grant-permission r read --from-key'; do
    # shellcheck disable=SC2086 # word splitting is intended
    check "$words rejects an empty prefix" changes_nothing 2 --all-keys ctl $words ''
done
check "and so does a transaction" changes_nothing 2 --all-keys ctl txn <<<$'\ndel "" --prefix\n\n'
check "--range deletes a range" prints_exactly 2 ctl del a c --range
check "--all-keys reverts all keys" exits_with 0 '2 put' ctl revert '' --prefix --to 4 --all-keys
check "and grants them" exits_with 0 updated ctl role grant-permission r read '' --prefix --all-keys
check "a revocation needs no flag" exits_with 0 revoked ctl role revoke-permission r '' --prefix
check "a range from the empty key is not granted" changes_nothing 2 --all-keys ctl role grant-permission r read '' z
check "with --all-keys it is" quietly ctl role grant-permission r read '' z --all-keys
check "and it has its end" prints ', z)' ctl role get r
check "it can be revoked" exits_with 0 ', z) is revoked' ctl role revoke-permission r '' z
check "another range needs no flag" quietly ctl role grant-permission r read a z
check "an import without --delete needs none" exits_with 0 '1 put' ctl import config ''
check "--all-keys imports over all keys" exits_with 0 '3 deleted' ctl import config '' --delete --all-keys
check "and deletes them in a transaction" exits_with 0 SUCCESS ctl txn <<<$'\ndel "" --prefix --all-keys\n\n'
check "none is left" count_is 0
fill
check "etcdctl warns of a range, and deletes it" exits_with 0 'Warning*"a"*"c"*2' ./etcdctl del a c
check "and deletes an empty prefix" prints_exactly 1 ./etcdctl del '' --prefix
check "and grants one" exits_with 0 updated ./etcdctl role grant-permission r read '' --prefix

# ---- transactions ----------------------------------------------------------------------

fill
turned=$'value("a") = "nobody"\n\n\nput a new\n\nget a\n'
check "an extra empty line is rejected" changes_nothing 2 'continues after the third list' ctl txn <<<"$turned"
check "so is an octal escape that is no byte" changes_nothing 2 'invalid escape' ctl txn <<<$'\nput a "\\501"\n\n'
check "blanks may follow the lists" exits_with 0 SUCCESS ctl txn <<<$'\nput a "\\377"\n\n\n \r\n\n'
check "etcdctl stops after the third list" exits_with 0 FAILURE ./etcdctl txn <<<"$turned"

# ---- imports ---------------------------------------------------------------------------

for program in ./etcdctl pawlctl; do
    $program get '' --prefix --keys-only -w json >keys.json
    check "the output of $program --keys-only is rejected" changes_nothing 1 'no values' ctl import keys.json
done
check "--allow-empty accepts it" exits_with 0 '3 put' ctl import keys.json --allow-empty
fill
quietly ctl put b ''
./etcdctl get '' --prefix -w json >some.json
check "some values may be empty" exits_with 0 'no changes' ctl import some.json

import_value() { printf '[\n{"key": "k", "value": "%s"}]' "$1" | ctl import - --format pawlctl; }
while read -r escaped bytes; do
    quietly import_value "$escaped"
    check "$escaped is stored exactly" value_is k "$bytes" --hex
done <<'END'
\ud876\udc00 \xf0\xad\xa0\x80
\uD83D\uDE00x \xf0\x9f\x98\x80\x78
\udbff\udfff \xf4\x8f\xbf\xbf
\\ud800 \x5c\x75\x64\x38\x30\x30
\ud7ff\ue000 \xed\x9f\xbf\xee\x80\x80
END
for escaped in '\ud800' '\udc00\udc00' '\ud800\ud800' '\ud800x\udc00'; do
    check "$escaped is rejected" changes_nothing 1 'line 2*surrogate' import_value "$escaped"
done
check "a duplicate field is rejected" changes_nothing 1 'line 2*duplicate' import_value 'a", "key": "l'
quietly ctl import - <<<'[{"key": "k", "value": "YWI\n"}]'
check "text with a line break is not taken for base64" value_is k '\x59\x57\x49\x0a' --hex
check "a usage error has no control character" exits_with 2 'x0d' ctl lease revoke $'1\r'
check "endpoints need commas" exits_with 2 commas pawlctl --endpoints '127.0.0.1:1 127.0.0.1:2' get k
# shellcheck disable=SC2016 # this must stay text
name='a"$(echo b)`echo c`\d'
ctl member add "$name" --learner --peer-urls 'http://127.0.0.1:1, http://127.0.0.1:2' | grep ^PAWL_ >variables
# shellcheck disable=SC2016
check "a shell reads the output of member add literally" prints_exactly "$name" \
    bash -c '. ./variables && [[ $PAWL_INITIAL_CLUSTER == *"$PAWL_NAME=http"* ]] && echo "$PAWL_NAME"'

# strace stops the import at its second file, while the volume is updated.
mkdir -p volume/..{1,2}
for file in x y; do
    echo 1 >volume/..1/$file
    echo 2 >volume/..2/$file
    ln -s ..data/$file volume/$file
done
ln -s ..1 volume/..data
volume=$(realpath volume)
disable_leak_check
strace -qq -o calls -P "$volume/x" -P "$volume/y" -e trace=openat -e inject=openat:signal=STOP:when=1 \
    pawlctl import "$volume" v/ >said 2>&1 &
require "the import stops" until_true grep -qs 'stopped by' calls
ln -s ..2 volume/..new && mv -T volume/..new volume/..data
kill -CONT "$(pgrep -P $!)"
check "an import of two versions of a volume fails" fails await_exit $!
check "and says why" grep -q 'updated while it was read' said
check "the next one succeeds" exits_with 0 '2 put' ctl import "$volume" v/

# ---- times -----------------------------------------------------------------------------

for zone in EST5 IST-5:30 UTC; do
    export TZ=$zone
    shown=$(ctl history v/x | awk 'NR == 2 { print $2 }')
    utc=$(ctl history v/x -w json | jq -r '.changes[0].time')
    check_equal "history shows the time in $zone" "$(date -d "$utc" +%FT%T%:z | sed s/+00:00/Z/)" "$shown"
    check "JSON has UTC" test "${utc: -1}" = Z
    check "--at accepts that time" value_is v/x 2 --at "$shown"
    check "also without its offset" value_is v/x 2 --at "${shown:0:19}"
done
export TZ=EST5EDT,M3.2.0,M11.1.0
future=$(date -u '+%F %T')
check "a time in UTC lies in the future" changes_nothing 2 'in the future*-0[45]:00' ctl revert v/x --to "$future"
check "diff rejects it too" exits_with 2 'in the future' ctl diff v/ "$future"
check "a clock that is a little ahead does no harm" value_is v/x 2 --at "$(date -d '+40 seconds' '+%F %T')"
check "a local time that is skipped is rejected" exits_with 2 'or never' ctl get v/x --at '2025-03-09 02:30'
check "a local time that occurs twice is rejected" exits_with 2 'occurs twice' ctl get v/x --at '2025-11-02 01:30'
for time in '2025-11-02 00:59' '2025-11-02 02:00' '2025-03-09 01:59' '2025-03-09 03:00' '2025-11-02T01:30-05:00'; do
    check "$time is not" fails exits_with 2 '' ctl get v/x --at "$time"
done
check "a time after a dash is not a zone" exits_with 2 'is not a revision' ctl get v/x --at 2025-01-05-14:05
