#!/usr/bin/env bash
# test_watch.sh - watchers miss no change and see none twice, although their
# servers are killed in turn and install snapshots (H5, H6).
#
# At the end, a watch from the first revision shows which changes there were. B
# says where pawld was built (build/release).
set -u
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

rounds=${ROUNDS:-6}
watchers=()

clean_up() {
    [ "${#watchers[@]}" -eq 0 ] || kill "${watchers[@]}" 2>/dev/null
}

ctl() {
    timeout 30 "$build/pawlctl" --endpoints "$(cat "$dir/endpoints")" "$@"
}

verdict() { # NAME: after a command that succeeded or failed
    if [ "$?" -eq 0 ]; then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
        echo "FAILED: $1"
    fi
}

# watch_from REVISION FILE SERVER...: asks the servers in this order.
watch_from() {
    local revision=$1 file=$2
    shift 2
    local IFS=,
    "$build/pawlctl" --endpoints "$*" watch k/ --prefix --rev "$revision" \
        -w json >"$file" 2>"$file.log" &
    watchers+=($!)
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
await_writes() {
    local n
    n=$(wc -l <"$dir/writes")
    until_true has_writes $((n + 20))
}

has_writes() { # N
    [ "$(wc -l <"$dir/writes")" -ge "$1" ]
}

# Members keep few entries, so one that comes back late gets a snapshot.
cat >"$dir/pawld" <<END
#!/bin/sh
exec setpriv --pdeathsig KILL "$build/pawld" --snapshot-catchup-entries 10 "\$@"
END
chmod +x "$dir/pawld"
cluster_start "$dir" "$dir/pawld" m1 m2 m3
until_true cluster_is_listed "$dir" "$build/pawlctl" 2>/dev/null || exit 1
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
    cluster_kill "$dir" "$name"
    await_writes
    member_restart "$dir" "$name"
done
await_writes
touch "$dir/stop"
wait "$writer"
until_true ctl put k/last x >/dev/null
last=$(ctl get k/last -w json | grep -o '"mod_revision":[0-9]*' | cut -d: -f2)
watch_from 2 "$dir/truth" "${servers[@]}"
until_true saw_last "$dir/truth"
verdict "a watch from the beginning sees the last change"
events_of "$dir/truth" >"$dir/expected"
for i in 0 1 2; do
    until_true saw_last "$dir/watch-$i"
    verdict "watcher $i sees the last change"
    events_of "$dir/watch-$i" | diff "$dir/expected" - >"$dir/diff-$i.log"
    verdict "watcher $i saw each change once, in order"
done
[ "$(wc -l <"$dir/expected")" -gt 50 ]
verdict "there were changes: $(wc -l <"$dir/expected")"
