#!/usr/bin/env bash
# test_releases.sh - this version opens the data directory and the backup of each release in
# tests/releases/.
set -o pipefail
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/releases/facts.bash
test_begin

# still_has FILE FUNCTION: the function's output has each line of the file.
still_has() {
    prints_exactly '' env LC_ALL=C comm -23 "$1" <("$2")
}

check_retention() { # RELEASE
    [ ! -e "$1/retention.txt" ] || check "it has the retained history" still_has "$1/retention.txt" retention_facts
}

# The write of keep-release, once more.
is_applied_once() { # a or b
    post_as_root kv/put "{\"key\":\"$(encode "$1/once")\"}" \
        -H "pawl-session: $(cat "$dir/session-$1")" -H 'pawl-sequence: 1' -f >/dev/null &&
        [ "$(as_root get "$1/once" -w json | jq '.kvs[0].version')" = 1 ]
}

for release in tests/releases/*/; do
    rm -rf "$dir/kept.data" "$dir/kept.log"
    tar -C "$dir" -xf "$release/files.tar.gz"
    check "$release: the member starts" start_kept
    check "it has all data" still_has "$release/data.txt" data_facts
    check_retention "$release"
    as_root alarm disarm >/dev/null
    check "a session of state.db works" is_applied_once a
    check "a session of the log works" is_applied_once b
    check "it accepts writes" as_root put new x >/dev/null
    cluster_stop "$dir"
    check "nothing was taken for corruption" prints_exactly '' find "$dir/kept.data" -name '*corrupt*'
    check "its file metadata needed no repair" fails logged kept /member/metadata

    rm -rf "$dir/kept.data"
    check "the backup is restored" pawld --restore-from "$dir/backup.db" --keep-revisions \
        --name kept --data-dir "$dir/kept.data" 2>>"$dir/restore.log"
    check "the restored member starts" start_kept
    check "it has all data but alarms" still_has <(grep -v ^alarm "$release/data.txt") data_facts
    check_retention "$release"
    cluster_stop "$dir"
done
