#!/usr/bin/env bash
# test_mixed_level.sh - the first retained prefix, beside members of the previous release, which has
# only feature level 1. PREVIOUS is the build directory of that release.
set -o pipefail
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin

old=${PREVIOUS:?run make check-previous}
new=$build

switch() { # NAME BUILD
    member_stop "$dir" "$1" TERM && sed -i "1c $2/pawld" "$dir/$1.command" &&
        member_restart "$dir" "$1" && until_true at "$1" is_healthy
}

# A link that has just come up or gone down changes the member that the error names.
is_rejected_for() { until_true fails_with "($1) is down or older" at n1 ctl retention add shop/; }
hash_of_data() { cat "$dir/$1.data"/member/*.db* | cksum; }

member_flags=(--disk-reserve-bytes 0)
cluster_up "$old/pawld" n1 n2 n3
require "an old read replica is added" until_true replica_start "$dir" "$old/pawld" ctl n4
require "it serves" until_true at n4 is_healthy
first=$(ctl put shop/pool 20 -w json | jq .header.revision)
check "an old member says what to do" exits_with 1 'upgrade all members' ctl retention add shop/
check "a compaction needs no new member" prints_exactly "compacted revision $first" ctl compaction "$first"

require "n1 is upgraded" switch n1 "$new"
require "n2 is upgraded" switch n2 "$new"
member_stop "$dir" n4 TERM # Of two old members, the error may name either.
check "an old voter prevents the first prefix" is_rejected_for n3
member_restart "$dir" n4
require "the old read replica serves again" until_true at n4 is_healthy
require "n3 is upgraded" switch n3 "$new"
check "so does an old read replica" is_rejected_for n4
member_stop "$dir" n4 TERM
member_stop "$dir" n3 TERM
check "and a voter that is down" is_rejected_for n3
member_restart "$dir" n3
check "nothing can be removed" exits_with 3 'not retained' at n1 ctl retention remove shop/
check "nothing can be compacted" exits_with 3 'not retained' at n1 ctl retention compact shop/ "$first"
require "after these errors, n1 is downgraded" switch n1 "$old"
require "n1 is upgraded again" switch n1 "$new"

require "the prefix is added" until_true quietly at n1 ctl retention add shop/
quietly ctl put shop/pool 30
quietly ctl compaction "$(ctl put shop/pool 2000 -w json | jq .header.revision)" --physical
check "the old pawlctl reads the history" prints 20 "$old/pawlctl" history shop/ --prefix
member_restart "$dir" n4
check "the old read replica exits with the reason" until_true logged n4 'feature level 2'
until_true member_has_ended "$dir" n4
sed -i "1c $new/pawld" "$dir/n4.command" && member_restart "$dir" n4
check "upgraded, it has the history" until_true at n4 value_is shop/pool 20 --rev "$first"

member_stop "$dir" n3 TERM
check "a later prefix needs only a quorum" quietly ctl retention add other/
mapfile -t command <"$dir/n3.command"
before=$(hash_of_data n3)
check "a downgrade fails with the reason" exits_with 7 'newer version' bounded "$old/pawld" "${command[@]:1}"
check_equal "the data is unchanged" "$before" "$(hash_of_data n3)"
rm "$dir/n3.data/member/level-2"
check "also without the marker file" exits_with 7 'schema version 12' bounded "$old/pawld" "${command[@]:1}"
member_restart "$dir" n3
check "the new version has the history" until_true at n3 value_is shop/pool 20 --rev "$first"

quietly at n1 ctl snapshot save "$dir/backup.db"
check "the old version rejects the backup" exits_with 1 'requires feature level 2' \
    "$old/pawld" --restore-from "$dir/backup.db" --data-dir "$dir/restored"
