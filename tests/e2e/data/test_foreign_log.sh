#!/usr/bin/env bash
# test_foreign_log.sh - a member that finds another member's raft.db exits, and keeps its own files.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cluster_up pawld one two three
until_true quietly ctl put key value
has_the_key() { until_true at "$1" exits_with 0 value ctl get key; } # MEMBER
for name in one two; do has_the_key "$name"; done
for name in one two; do member_stop "$dir" "$name" TERM; done
own=$dir/one.data/member
mapfile -t command <"$dir/one.command"
sha256sum "$own"/{state.db,metadata} >"$dir/sums"

rm "$own"/raft.db*
cp "$dir"/two.data/member/raft.db* "$own"
check "the member exits, and names the file" exits_with 1 'raft.db belongs to member' "${command[@]}"
check "state.db and metadata are unchanged" sha256sum --quiet -c "$dir/sums"

cp "$own/metadata" "$dir/two.data/member"
member_restart "$dir" two
check "another member's metadata alone does not stop a member" has_the_key two

rm "$own"/raft.db*
member_restart "$dir" one
check "without the wrong file, the member repairs its log" has_the_key one
