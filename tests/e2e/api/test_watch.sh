#!/usr/bin/env bash
# test_watch.sh - watchers miss no change and see none twice, although their
# servers are killed in turn and install snapshots (H5, H6).
#
# At the end, a watch from the first revision shows which changes there were.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

rounds=${ROUNDS:-6}

# watch_from REVISION FILE SERVER...: asks the servers in this order.
watch_from() {
    local revision=$1 file=$2
    shift 2
    local IFS=,
    pawlctl --endpoints "$*" watch k/ --prefix --rev "$revision" \
        -w json >"$file" 2>"$file.log" &
}

# Only the events are compared, because their split into responses may differ.
events_of() {
    grep -o '"kv":{[^}]*}' "$1"
}

saw_last() {
    events_of "$1" 2>/dev/null | grep -q "\"mod_revision\":$last,"
}

# Writes that got no response are made again: then there are two changes.
write_on() {
    local i=0
    while [ ! -e "$dir/stop" ]; do
        i=$((i + 1))
        ctl put "k/$((i % 7))" "$i" >/dev/null 2>&1
        [ $((i % 10)) -ne 0 ] || ctl del "k/$((i % 7))" >/dev/null 2>&1
        echo "$i" >>"$dir/writes"
    done
}

# Wait for 20 more writes, which is more than the members' logs keep.
await_writes() { until_true has_lines $(($(wc -l <"$dir/writes") + 20)) "$dir/writes"; }

# Members keep few entries, so one that comes back late gets a snapshot.
member_flags=(--snapshot-catchup-entries 10)
cluster_up pawld m1 m2 m3
IFS=, read -ra servers <"$dir/endpoints"
until_true ctl put begin x >/dev/null 2>&1
for i in 0 1 2; do
    watch_from 2 "$dir/watch-$i" "${servers[i]}" "${servers[(i + 1) % 3]}" \
        "${servers[(i + 2) % 3]}"
done
touch "$dir/writes"
write_on &
writer=$!
for ((round = 0; round < rounds; round++)); do
    name=m$((round % 3 + 1))
    await_writes
    member_stop "$dir" "$name"
    await_writes
    member_restart "$dir" "$name"
done
await_writes
touch "$dir/stop"
wait "$writer"
until_true ctl put k/last x >/dev/null
last=$(revision)
watch_from 2 "$dir/truth" "${servers[@]}"
check "a watch from the beginning sees the last change" until_true saw_last "$dir/truth"
events_of "$dir/truth" >"$dir/expected"
for i in 0 1 2; do
    check "watcher $i sees the last change" until_true saw_last "$dir/watch-$i"
    check "watcher $i saw each change once, in order" diff "$dir/expected" <(events_of "$dir/watch-$i")
done
check "there were changes" has_lines 51 "$dir/expected"
