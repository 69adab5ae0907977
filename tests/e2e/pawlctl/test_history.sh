#!/usr/bin/env bash
# test_history.sh - the past of keys with pawlctl: history, get --at, diff, revert,
# export and import.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

put() { ctl put "$@" -w json | jq .header.revision; }
changes() { ctl history "$1" "${@:3}" -w json | jq -r ".changes[] | $2" | xargs; }
# is_after TIME SECONDS: more than SECONDS whole seconds have begun since TIME
is_after() { [ "$(date +%s)" -gt $(($(date -d "$1" +%s) + $2)) ]; }

cluster_up pawld n1
until_true pawlctl put start 1 >"$dir/start.log" 2>&1 || exit

# ---- times --------------------------------------------------------------------
put app/same 0 >/dev/null
put app/gone 0 >/dev/null
first=$(put app/colour blue)
blue_time=$(ctl history app/colour -w json | jq -r '.changes[0].time')
until_true is_after "$blue_time" 1
put app/colour red >/dev/null
ctl del app/gone >/dev/null
put app/new 1 >/dev/null

check "get --at a time" prints_exactly blue ctl get app/colour --at "$blue_time" --print-value-only
check "get --at a local time" prints_exactly blue env TZ=XYZ-5:30 pawlctl get app/colour \
    --print-value-only --at "$(TZ=XYZ-5:30 date -d "$blue_time" '+%F %T')"
check "get --at 0s ago" prints_exactly red ctl get app/colour --at 0s --print-value-only
check "get --at a time before the first write" prints_exactly "" ctl get app/colour --at 2d
check "history is a table" prints_exactly "REVISION TIME USER CHANGE VALUE
$((first + 2)) - deleted
$((first - 1)) - created 0" \
    sh -c "pawlctl history app/gone | sed -E 's/[0-9-]+T[0-9:]+Z//; s/ +/ /g; s/^ | $//g'"

put app0 'after the prefix' >/dev/null
prefix_changes() { changes app/ '"\(.revision - '"$first"') \(.key | @base64d)"' --prefix "$@"; }
check "history --prefix has all keys, also deleted ones, the newest change first" \
    prints_exactly "3 app/new 2 app/gone 1 app/colour 0 app/colour -1 app/gone -2 app/same" prefix_changes
check "history --prefix --limit" prints_exactly "3 app/new 2 app/gone" prefix_changes --limit 2
check "history --prefix of all keys" prints_exactly "app0" changes '' '.key | @base64d' --prefix --limit 1

old=$(put text $'a\nb\n')
put text $'a\nc\n' >/dev/null
check "history shows the changed lines, also of the last change within --limit" \
    prints_exactly "REVISION TIME USER CHANGE VALUE
$((old + 1)) - changed (text, 4 bytes)
@@ -1,2 +1,2 @@
a
-b
+c" sh -c "pawlctl history text --limit 1 | sed -E 's/[0-9-]+T[0-9:]+Z//; s/ +/ /g; s/^ | $//g'"
check "diff shows the changed lines" prints_exactly "--- text
+++ text
@@ -1,2 +1,2 @@
 a
-b
+c" ctl diff text "$old"

# ---- diff and revert ----------------------------------------------------------
check "diff" prints_exactly "- app/colour = blue
+ app/colour = red
- app/gone = 0
+ app/new = 1" ctl diff app/ "$first"
check "diff of a time and a revision" prints_exactly "- app/colour = blue
+ app/colour = red" ctl diff app/ "$blue_time" $((first + 1))
check "revert of one key" prints_exactly "reverted to revision $first: 1 put, 0 deleted" \
    ctl revert app/colour --to "$first"
check "revert of a tree" prints_exactly "reverted to revision $first: 1 put, 1 deleted" \
    ctl revert app/ --prefix --to "$blue_time"
check "nothing differs afterwards" prints_exactly "" ctl diff app/ "$first"

lease=$(ctl lease grant 600 -w json --hex | jq -r '.ID | sub("^0*"; "")')
leased=$(put leased 1 --lease "$lease")
put leased 2 --ignore-lease >/dev/null
ctl revert leased --to "$leased" >/dev/null
check "an export has no keys with a lease" prints_exactly "[]
Keys skipped because they are attached to a lease: 1." ctl export leased
released=$(put "job/$lease" '' --lease "$lease")
ctl del "job/$lease" >/dev/null
check "a revert neither ends a lock nor brings back a holder" \
    prints_exactly "no changes since revision $released" \
    ctl lock job --ttl 1h -- pawlctl revert job --prefix --to "$released"
registered=$(put services/gone old --lease "$lease")
ctl del services/gone >/dev/null
put services/new 1 --lease "$lease" >/dev/null
put services/plain 1 >/dev/null
check "a revert to a time before the cluster is rejected" \
    fails_with "add --allow-empty" ctl revert app/ --prefix --to 30d
check "also for one key" fails_with "add --allow-empty" ctl revert app/colour --to 30d
check "so is one to a revision whose keys all had a lease" \
    fails_with "add --allow-empty" ctl revert services/ --prefix --to "$registered"
check "a revert of a prefix counts the keys with a lease" prints_exactly \
    "reverted to revision $registered: 0 put, 1 deleted, 2 skipped (attached to a lease)" \
    ctl revert services/ --prefix --to "$registered" --allow-empty
check "and does not change them" prints_exactly 1 ctl get services/ --prefix --print-value-only
ctl lease revoke "$lease" >/dev/null
check "a key does not return without its lease" \
    fails_with "had a lease that it no longer has" ctl revert leased --to "$leased"

# ---- export and import --------------------------------------------------------
printf 'a "b"\n\303\274' | ctl put x/text >/dev/null
printf '\0\377' | ctl put "x/$(printf '\377')" >/dev/null
ctl export x/ >"$dir/export"
check "an export has text as it is, and other bytes in base64" prints_exactly '[
  {"key": "x/text", "value": "a \"b\"\nü"},
  {"key_base64": "eC//", "value_base64": "AP8="}
]' cat "$dir/export"
ctl del x/ --prefix >/dev/null
check "an incomplete file imports nothing" \
    fails_with "incomplete" ctl import <(head -n 3 "$dir/export")
check "nor does one with a wrong item" \
    fails_with "item 2" ctl import <(sed 's/AP8=/AP8!/' "$dir/export")
check "nor does one with a key twice" \
    fails_with 'key "x/text" appears more than once' ctl import <(sed 2p "$dir/export")
check "no key was written" prints_exactly "[]" ctl export x/
check "import" prints_exactly "imported on top of revision $(put start 2): 2 put, 0 deleted" \
    ctl import "$dir/export"
check "the next export is the same" cmp <(ctl export x/) "$dir/export"

before=$(put start 2)
jq -n '[range(2100) | {key: "many/\(.)", value: "v"}]' >"$dir/many"
ctl import <"$dir/many" >/dev/null
check "a diff of several pages" test "$(ctl diff many/ "$before" | sort -u | wc -l)" -eq 2100
for _ in {1..110}; do
    echo '{"key":"bG9uZw=="}'
done | xargs -d '\n' -I{} echo --next -s -d "'{}'" "http://$PAWLCTL_ENDPOINTS/v3/kv/put" |
    xargs curl -s "http://$PAWLCTL_ENDPOINTS/version" >/dev/null
check "a history of several pages" prints_exactly "$(seq 110 -1 1 | xargs)" changes long .kv.version
check "history --limit" test "$(ctl history long --limit 103 | wc -l)" -eq 104

# ---- users, a restart, a compaction -------------------------------------------
cluster_enable_auth || exit
export PAWLCTL_USER=root:root
put /app/k 1 >/dev/null
last=$(put /app/k 2 --user app:app)
times=$(changes /app/k .time)
check "a denial names user and key" fails_with 'user "app" is not allowed to read the key "start"' \
    ctl history start --user app:app
restart n1
until_true pawlctl get start >>"$dir/start.log" 2>&1
check "users survive a restart" prints_exactly "app root" changes /app/k .user
check "times survive a restart" prints_exactly "$times" changes /app/k .time
# The lock gives the backup a lease with an exactly-once write.
ctl lock backup --ttl 1h -- pawlctl snapshot save "$dir/backup" >>"$dir/start.log" 2>&1
reach() { ctl "$@" 2>&1 | sed -n 's/^History is available from //p'; }
check "doctor says that the history is complete" grep -q '^revision 1, written at 2' <(reach doctor)
ctl compaction "$last" --physical >/dev/null
check "a compacted time names the oldest one" \
    fails_with "the oldest available time is ${times% *} (revision $last)" \
    ctl get app/colour --at "$blue_time"
check "a diff of a compacted revision names the oldest one" \
    grep -q "^revision $last," <(reach diff app/ 2)
check "so does a revert" grep -q "^revision $last," <(reach revert app/ --prefix --to 2)
check "history says how far back it reaches" \
    prints_exactly "revision $last, written at ${times% *}." reach history app/colour
check "doctor says the same" prints_exactly "revision $last, written at ${times% *}." reach doctor
check "an old key keeps its time" test "$(changes app/same .time)" '<' "${times% *}"
ctl del app/same >/dev/null
check "history --prefix has the keys that a compaction has left" \
    prints_exactly "app/same app/gone app/colour app/same" changes app/ '.key | @base64d' --prefix

# ---- a restore ----------------------------------------------------------------
put /app/k lost >/dev/null
lost_time=$(changes /app/k .time | cut -d ' ' -f 1)
until_true is_after "$lost_time" 0
mkdir "$dir/restored"
pawld --restore-from "$dir/backup" --name one --data-dir "$dir/restored/one.data" \
    >>"$dir/start.log" 2>&1
cluster_start "$dir/restored" pawld one
use_endpoints restored
check "a key keeps its time and user in a restore" \
    prints_exactly "${times% *} app" changes /app/k '.time, .user'
check "a time whose writes were lost is compacted" \
    fails_with "the oldest available time" ctl get /app/k --at "$lost_time"

put lines $'a\nb\n' >/dev/null
ctl compaction "$(put lines $'a\nc\n')" >/dev/null
put lines $'a\nd\n' >/dev/null
for flag in --limit=5 --prefix; do
    check "history $flag does not compare a text with a compacted one" exits_with 0 \
        $'    -c\n    +d\n* 4 bytes; the previous value is compacted)\n     a\n     c\n' ctl history lines "$flag"
done
