#!/usr/bin/env bash
# test_layout.sh - procedures that were written for etcd copy or delete DATA-DIR/member, and
# pawld never takes a directory with misplaced data for an empty one.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

data=$dir/one.data
start() { member_restart "$dir" one && until_true is_healthy; }
stop() { member_stop "$dir" one; }
list_files() { find "$data" | sort; }

# is_rejected TEXT: a start, --init and a restore all fail, and create no member.
is_rejected() {
    local before
    before=$(list_files)
    exits_with 1 "$1" timeout 120 "${command[@]}" &&
        exits_with 1 "$1" "${command[@]}" --init &&
        exits_with 1 "$1" "${command[@]}" --restore-from "$dir/backup" &&
        rm -f "$data/unfinished-restore" &&
        [ "$(list_files)" = "$before" ]
}

with_files() { # PATH...: the data directory has only these files
    local path
    rm -rf "$data"
    for path; do
        install -D /dev/null "$data/$path"
    done
}

member_flags+=(--heartbeat-interval 10 --election-timeout 50)
cluster_up pawld one
mapfile -t command <"$dir/one.command"
until_true quietly ctl put key value
until_true quietly ctl snapshot save "$dir/backup"
check "the data directory has only 'member'" prints_exactly member ls -A "$data"
mkdir "$dir/linked"
ln -s "$data/member" "$dir/linked"
check "the lock is on 'member', by whatever path it is reached" exits_with 1 "in use by another process" \
    pawld --data-dir "$dir/linked" --restore-from "$dir/backup"
stop

cp -a "$data/member" "$dir/copy"
rm -r "$data"
mkdir "$data"
cp -a "$dir/copy" "$data/member"
start
check "a copy of 'member' has the data" value_is key value
stop
check "such a copy can be salvaged" quietly "$build/pawl-salvage" --output "$dir/salvaged" "$dir/copy"

mv "$data/member" "$data/member.old"
start
check "a member is reset if 'member' is moved away" value_is key ''
stop

rm -r "$data"
cp -a "$dir/copy" "$data"
check "files outside 'member' are rejected" is_rejected "set --data-dir to its parent"
rm -r "$data"
mkdir "$data"
cp -a "$dir/copy" "$data/member"
mv "$data/member/raft.db-wal" "$data"
check "so is a WAL that was left behind" is_rejected "contains raft.db-wal"
mv "$data/raft.db-wal" "$data/member"
for name in raft.db state.db state.db-wal metadata peerkey; do
    mv "$data/member/$name" "$data"
    check "so is $name" is_rejected "contains $name"
    mv "$data/$name" "$data/member"
done
cp "$data"/member/state.db* "$data"
touch "$data"/{metadata.json,raft.db.tar,addresses}
require "files beside a complete member do not stop it" start
check "it has its data" value_is key value
stop
mapfile -t without_data_dir < <(sed '/^--data-dir$/,+1d' "$dir/one.command")
server_start image env -C "$dir" PAWLD_IMAGE_VOLUME="$data" "${without_data_dir[@]}" --audit-log "$dir/audit"
check "nor does a container's working directory" until_true is_healthy
member_stop "$dir" image

for path in member/snap/db member/wal/0-0.wal wal/0-0.wal n1.etcd/member/snap/db; do
    with_files $path
    check "$path is data of etcd" is_rejected "contains etcd data"
done
with_files n1.pawl/member/raft.db
check "the parent of a data directory is rejected" is_rejected "set --data-dir to $data/n1.pawl"
chmod 777 "$data"
check "also on a world-writable volume" is_rejected "set --data-dir to $data/n1.pawl"

# k3s writes the first two files before the first start.
with_files config name
check "files of other programs do not prevent a start" start
stop
install -D /dev/null "$data/saved.etcd/member/snap/db"
check "a saved directory of etcd does not stop a member" start
stop

rm -r "$data"
install -d -o nobody "$data"
quietly "${command[@]}" --init
check "root's --init leaves 'member' to the owner of the data directory" \
    prints_exactly nobody stat -c %U "$data/member"
rm -r "$data/member"
quietly env SUDO_UID="$(id -u nobody)" "${command[@]}" --init
check "also if that owner has run sudo" prints_exactly nobody stat -c %U "$data/member"

# Installers create such directories, and `rm member/*` leaves some.
with_empty_directories() {
    rm -rf "$data"
    mkdir -p "$data"/{wal/lost+found,snapshot,default.etcd/member/wal,n1.pawl} "${@/#/$data/}"
}
for in_member in '' member 'member/snap member/wal member/snapshot'; do
    read -ra paths <<<"$in_member"
    with_empty_directories "${paths[@]}"
    check "empty directories do not prevent a start: $in_member" start
    stop
    check "the marker for etcd is written" test -f "$data/member/snap"
    with_empty_directories "${paths[@]}"
    check "they do not prevent a restore" quietly "${command[@]}" --restore-from "$dir/backup"
    touch "$data/metadata.json"
    start
    check "the member has the data" value_is key value
    stop
done
with_files member/snapshot/outgoing.db
check "a subdirectory with a file is data" is_rejected "contains snapshot"
rm -r "$data/member/snapshot"
ln -s unmounted "$data/member/raft.db"
check "so is a broken link" is_rejected "contains raft.db"
