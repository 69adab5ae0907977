#!/usr/bin/env bash
# test_retention.sh - the history of a retained prefix survives compactions, crashes, a new member
# and recoveries, and its space can be freed.
set -o pipefail
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

put() { ctl put "$@" -w json | jq .header.revision; }
compact() { quietly ctl compaction "$(put other x)" --physical; }
changes() { ctl history /app/ --prefix -w json | jq -r '.changes[] | "\(.revision) \(.time) \(.user)"'; }
has_changes() { prints_exactly "$1" changes; }
has_same_hashes() { [ "$(ctl endpoint hashkv -w json | jq '[.[].HashKV.hash] | unique | length')" = 1 ]; }
# A time has whole seconds, so this returns one in which nothing was written.
quiet_second() {
    local second=$((EPOCHSECONDS + 1))
    until_true is_after "$second" && date -d "@$second" -Iseconds
}
is_after() { [ "$EPOCHSECONDS" -gt "$1" ]; }

restore() { # BACKUP
    local name command
    cluster_stop "$dir"
    for name in n1 n2 n3; do
        rm -r "$dir/$name.data"
        mapfile -t command <"$dir/$name.command"
        quietly "${command[@]}" --restore-from "$1" && member_restart "$dir" "$name" || return
    done
    until_true is_healthy
}

member_flags=(--bcrypt-cost 4 --snapshot-catchup-entries 1 --disk-reserve-bytes 0 --audit-log log)
cluster_up pawld n1 n2 n3
cluster_enable_auth

check "a user cannot retain a prefix" fails_with 'permission denied' ctl --user app:app retention add /app/
check "an empty prefix is rejected" fails_with '1 to 1024 bytes' ctl retention add ''
check "root retains a prefix" prints_exactly 'The history of /app/ is retained' at n1 ctl retention add /app/
check "the audit log has it" until_true logged n1 '"user":"root".*Retention/Add.*"prefix":"/app/"'
check "repeating it succeeds" quietly ctl retention add /app/
check "an overlap names the other prefix" fails_with 'overlaps a retained prefix: "/app/"' ctl retention add /app/db/
quietly ctl put --ttl 1h services/a x
check "a key with a lease is warned of" prints 'services/a has a lease' ctl retention add services/
check "removing says what the cluster keeps" prints "pawlctl compaction" ctl retention remove services/
quietly ctl retention add /app.old/

good=$(put --user app:app /app/pool 20)
quietly ctl put /app/flag on
good_time=$(quiet_second)
quietly ctl put /app/pool 2000
quietly ctl --user app:app del /app/flag
history=$(changes)
check "a compaction names the prefix" prints "history of /app/ is retained" ctl compaction "$(put other x)"
check "other keys are compacted" fails_with compacted ctl get other --rev "$good"
check "the history stays" has_changes "$history"
check "a user reads a deleted key at a time" value_is /app/flag on --user app:app --at "$good_time"
check "a wider range says where it begins" prints 'History is available from' ctl history /app --prefix
check "also if --limit cuts it off" prints 'History is available from' ctl history /app --prefix --limit 1
check "and cannot be compared" fails_with compacted ctl diff /app "$good"
check "the list has the oldest revision" prints_line '^/app/ +[0-9]+ B +1 ' ctl retention list

for name in n1 n2 n3; do restart "$name"; done
require "a read replica is added" until_true replica_start "$dir" pawld ctl n4
require "it gets a snapshot" until_true logged n4 'installed a snapshot'
for name in n1 n2 n3 n4; do
    check "$name has the history" until_true at "$name" has_changes "$history"
done
check "the members have the same rows" until_true has_same_hashes
member_stop "$dir" n4

for round in first second; do
    quietly at n1 ctl snapshot save "$dir/$round.db"
    lost=$(put /app/pool lost)
    lost_time=$(quiet_second)
    require "the $round restore" restore "$dir/$round.db"
    compact
    check "the history survives it" has_changes "$history"
    check "a lost revision is an error" fails_with 'A recovery has lost' ctl diff /app/ "$lost"
    check "so is a lost time" fails_with 'a recovery may have lost' ctl get /app/pool --at "$lost_time"
    check "a watch cannot start there" fails_with compacted bounded pawlctl watch /app/pool --rev "$lost"
    check "an earlier time is true" value_is /app/pool 20 --at "$good_time"
done

cluster_stop "$dir"
restart n1 --force-new-cluster --quota-backend-bytes 8000000
use_endpoints n1
require "one member becomes a cluster" until_true is_healthy
check "the history survives that too" has_changes "$history"
check "the change is reverted" quietly ctl revert /app/ --prefix --to "$good_time"
check "the deleted key is back" value_is /app/flag on

secret=$(put /app/password old)
new=$(put /app/password new)
compact
check "a secret outlives the cluster's compaction" value_is /app/password old --rev "$secret"
check "compacting the prefix too needs no more" prints_no_line 'pawlctl compaction' ctl retention compact /app/ "$new"
check "the secret is erased" fails_with compacted ctl get /app/password --rev "$secret"
check "an age beyond the history discards nothing" prints "before revision $new " ctl retention compact /app/ 365d
check "but needs a retained prefix" fails_with 'not retained' ctl retention compact /typo/ 365d
check "compacting only the prefix says what is left" \
    prints "pawlctl compaction" ctl retention compact /app/ "$(put other y)"

head -c 500000 /dev/zero >"$dir/large"
while quietly ctl put /app/large <"$dir/large"; do compact; done
check "the quota is reached" fails_with 'space exceeded' ctl put /app/large <"$dir/large"
check "doctor warns of the limit" prints 'The retained history has reached its limit' ctl doctor
check "and says how to free it" until_true prints "pawlctl retention remove" ctl doctor
check "the lower quota has erased nothing yet" fails logged n1 'loses its history'
check "the prefix is compacted with NOSPACE" quietly ctl retention compact /app/ "$(revision)"
quietly ctl compaction "$(revision)"
check "puts work again" until_true quietly ctl put other z

# A new cluster has the limit of its quota from the start.
cluster_stop "$dir"
rm -r "$dir"/*.data
unset "${!ETCDCTL_@}"
member_flags=(--quota-backend-bytes 8000000 --auto-compaction-retention 0)
cluster_up pawld hot
quietly ctl retention add hot/
quietly ctl retention add shop/
first=$(put shop/pool 20)
quietly ctl put shop/pool 30
is_within_limit() { [ "$(ctl retention list -w json | jq '.prefixes[0].size < .size_limit')" = true ]; }
for round in 1 2 3; do
    for _ in $(seq 8); do
        require "a hot key is written" quietly ctl put hot/k <"$dir/large"
    done
    compact
    check "its history shrinks without automatic compaction" until_true is_within_limit
done
check "the leader logs it" logged hot 'the prefix "hot/" loses its history'
check "the quiet prefix loses nothing" value_is shop/pool 20 --rev "$first"

quietly ctl snapshot save "$dir/backup.db"

member_stop "$dir" hot
mapfile -t command <"$dir/hot.command"
mkdir "$dir/small"
# shellcheck disable=SC2016
server_start hot unshare --mount sh -c 'mount -t tmpfs -o size=64m small "$0" && exec "$@"' "$dir/small" \
    "${command[@]}" --data-dir "$dir/small" --quota-backend-bytes 2000000000 --disk-reserve-bytes 0
size_limit() { ctl retention list -w json | jq .size_limit; }
check "a small disk lowers the limit" until_true prints_exactly $((16 * 1024 * 1024 + 1)) size_limit

check "etcd restores the backup" quietly etcdctl snapshot restore "$dir/backup.db" --data-dir "$dir/etcd"
check "pawl warns that etcd has dropped the prefix" exits_with 0 'the prefix "shop/" was retained' \
    pawld --restore-from "$dir/etcd/member/snap/db" --data-dir "$dir/back"
