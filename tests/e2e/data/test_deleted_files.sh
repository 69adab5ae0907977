#!/usr/bin/env bash
# test_deleted_files.sh - the files of running members are deleted, moved or replaced.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/alerts.bash
test_begin

member_flags+=(--heartbeat-interval 30 --election-timeout 250)
has_noticed() { prints "deleted or moved" at "$1" http "/readyz?verbose"; } # NAME
backup_has() { # NAME TEXT
    exits_with 0 "$2" at "$1" ctl snapshot save --stale "$dir/backup"
}

cluster_up pawld one
use_endpoints one
until_true quietly ctl put first 1

rmdir "$dir/one.data/member/snapshot"
check "a backup creates its directory again" backup_has one "1 key"

mv "$dir/one.data" "$dir/moved"
require "the loss is noticed" until_true has_noticed one
check "a write is rejected" fails_with "deleted or moved" pawlctl put refused 1 --command-timeout 2s
check "a read works" value_is first 1
check "the log names the file and the command" logged one "one.data/member/raft.db was .*snapshot save"
check "doctor reports it" fails_with "files of one were deleted" ctl doctor
check "so does an alert" until_true alert_fires one PawlDiskStalled
check "a backup works" backup_has one "1 key"
check "it creates no data directory" test ! -e "$dir/one.data"
member_stop "$dir" one
mv "$dir/moved" "$dir/one.data"
restart one
until_true quietly ctl put second 2
check "moved files can be put back" value_is first 1

for file in raft.db raft.db-wal state.db state.db-wal; do
    mv "$dir/one.data/member/$file" "$dir/moved"
    cp "$dir/moved" "$dir/one.data/member/$file"
    require "the loss is noticed" until_true has_noticed one
    check "a copy in the place of $file is noticed" logged one "one.data/member/$file was "
    mv "$dir/moved" "$dir/one.data/member/$file"
    restart one
    until_true is_healthy
done

rm -r "$dir/one.data"
require "the loss is noticed" until_true has_noticed one
check "a backup needs no data directory" backup_has one "2 keys"
cluster_stop "$dir"

cluster_up pawld n1 n2 n3
until_true quietly ctl put first 1
first=$(leader_name)
mapfile -t others < <(printf '%s\n' n1 n2 n3 | grep -vx "$first")
rm -r "$dir/$first.data"
require "the loss is noticed" until_true has_noticed "$first"
check "the other members go on" quietly ctl put second 2
check "a backup of that member works" backup_has "$first" "key"

rm -r "${dir:?}/${others[0]}.data/"*
require "the loss is noticed" until_true has_noticed "${others[0]}"
check "two such members make no quorum" \
    fails quietly at "${others[1]}" pawlctl put third 3 --command-timeout 2s
check "the data of the second one is saved" backup_has "${others[0]}" "2 keys"
cluster_stop "$dir"

# The leader is killed at the same moment, so the others vote before they have noticed.
cluster_up pawld m1 m2 m3
until_true quietly ctl put first 1
first=$(leader_name)
mapfile -t others < <(printf '%s\n' m1 m2 m3 | grep -vx "$first")
for name in "${others[@]}"; do
    until_true at "$name" value_is first 1
done
rm -r "$dir"/m?.data
kill -9 "$(<"$dir/$first.pid")"
for name in "${others[@]}"; do
    require "the loss is noticed" until_true has_noticed "$name"
    check "an election does not end a member without a directory" backup_has "$name" "1 key"
done
