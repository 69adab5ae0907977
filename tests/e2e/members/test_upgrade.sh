#!/usr/bin/env bash
# test_upgrade.sh - docs/operate/upgrading.md under load: a rolling upgrade, a downgrade, and
# old members after the first use of a new feature (J9). The new version is that of
# tests/next_release.h, whose new feature is "guard add".
set -o pipefail
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

old=$build/pawld
new=$build/tests/next/pawld

# Each put is acknowledged, and adds 1 to the version of the key.
write_on() {
    until [ -e "$dir/enough" ]; do
        ctl put counter x >>"$dir/writes" 2>&1
    done
}

use_new_feature() { at n1 ctl guard add /p/ lock; }

is_rejected() { fails_with 'all voting members must be running' use_new_feature; }

stop() { member_stop "$dir" "$1" TERM; }

start() { # NAME PROGRAM
    sed -i "1c $2" "$dir/$1.command"
    member_restart "$dir" "$1"
}

# roll PROGRAM NAME...: one member at a time, with writes in between.
roll() {
    local name
    for name in "${@:2}"; do
        stop "$name" && start "$name" "$1" && until_true is_healthy &&
            until_true has_lines $(($(wc -l <"$dir/writes") + 20)) "$dir/writes" || return
    done
}

levels_are() { # SUPPORTED/USED...
    [ "$(ctl endpoint status -w json |
        jq -r '.[].Status | "\(.level)/\(.clusterLevel)"' | xargs)" = "$*" ]
}

old_version_exits() { # NAME TEXT
    local flags
    mapfile -t -s 1 flags <"$dir/$1.command"
    exits_with 7 "$2" timeout 120 "$old" "${flags[@]}"
}

old_version_rejects() { # BACKUP
    rm -rf "$dir/restored"
    fails_with 'restore it with a newer version' "$old" --restore-from "$1" --data-dir "$dir/restored"
}

files_of() { # NAME
    (cd "$dir/$1.data" && find . -printf '%p %T@\n' -type f -exec sha256sum {} \;)
}

have_one_state() {
    [ "$(ctl endpoint hashkv -w json | jq '[.[].HashKV.hash] | unique | length')" = 1 ]
}

member_flags=(--snapshot-catchup-entries 10 --disk-reserve-bytes 0)
cluster_up "$old" n1 n2 n3
level=$(ctl endpoint status -w json | jq '.[0].Status.level')
next=$((level + 1))
touch "$dir/writes"
write_on &
writer=$!

check "two members are upgraded" roll "$new" n1 n2
check "each shows its level" levels_are "$next/1" "$next/1" "$level/1"
check "the new feature is rejected while a member is old" is_rejected
check "the third is upgraded" roll "$new" n3
stop n3
check "the new feature is rejected while a member is down" is_rejected
start n3 "$new"
until_true is_healthy
check "all go back" roll "$old" n3 n2 n1
check "and are upgraded again" roll "$new" n1 n2 n3

check "the new feature works" until_true use_new_feature
check "and raises the level" until_true levels_are "$next/$next" "$next/$next" "$next/$next"
touch "$dir/enough"
wait "$writer"
check "no write has failed" test "$(sort -u "$dir/writes")" = OK
check "each took effect once" \
    test "$(ctl get counter -w json | jq '.kvs[0].version')" = "$(wc -l <"$dir/writes")"

ctl snapshot save "$dir/after.db" >/dev/null 2>&1
check "the old version rejects a backup of the new level" old_version_rejects "$dir/after.db"

member_stop "$dir" n3
files=$(files_of n3)
check "the member was killed with a WAL" test -s "$dir/n3.data/member/raft.db-wal"
check "the old version rejects the directory" old_version_exits n3 'was written by a newer version'
check "and changes no file" test "$(files_of n3)" = "$files"
start n3 "$new"
until_true is_healthy
stop n3
check "it does not restore the state.db" old_version_rejects "$dir/n3.data/member/state.db"
rm "$dir/n3.data/member/level-$next"
check "without the marker file, it finds the level in state.db" \
    old_version_exits n3 'was written by a newer version'
check "and does not take it for corruption" test ! -e "$dir/n3.data/member/state.db.corrupt-1"
start n3 "$new"
check "the new version writes the marker file again" until_true test -e "$dir/n3.data/member/level-$next"

# The log is compacted, so a new member needs a snapshot.
until_true is_healthy
check "an old member is added" until_true replica_start "$dir" "$old" pawlctl n4
until_true member_has_ended "$dir" n4
check "it exits" old_version_exits n4 "the cluster uses feature level $next"
start n4 "$new"
PAWLCTL_ENDPOINTS+=,$(endpoint n4)
check "it catches up after an upgrade" until_true is_healthy
check "its directory has the marker file" test -e "$dir/n4.data/member/level-$next"
check "all members have the same keys" until_true have_one_state
