#!/usr/bin/env bash
# test_recovery_pause.sh - a recovery that may have lost a grant pauses locks on all members, but
# not keys. A migration does not.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

pause=7265636f76657279
member_flags+=(--heartbeat-interval 30 --election-timeout 300)
cluster_up pawld n1 n2 n3
until_true quietly ctl put key value
quietly ctl snapshot save "$dir/backup"

restore() { # FLAG...
    local name command
    for name in n1 n2 n3; do member_stop "$dir" $name; done
    for name in n1 n2 n3; do
        rm -r "$dir/$name.data"
        mapfile -t command <"$dir/$name.command"
        quietly "${command[@]}" --restore-from "$dir/backup" "$@"
        member_restart "$dir" $name
    done
    for name in n1 n2 n3; do until_true quietly at $name ctl get key; done
}
is_withheld() { exits_with 75 'grants no lock' ctl lock --try job -- true; }
is_queued() { prints "$1/" ctl get --prefix --keys-only "$1/"; }

restore --keep-revisions
check "a migration grants a lock at once" quietly ctl lock --try job -- true

restore
for name in n1 n2 n3; do
    check "$name grants no lock after a restore" at $name is_withheld
done
check "the message names no holder of a free lock" fails prints "held by" ctl lock --try job -- true
check "keys are served" quietly ctl put key later
restart n2
until_true quietly at n2 ctl get key
check "a restart does not end the pause" at n2 is_withheld

# Each waiter records whether the pause had ended at its grant. With this TTL, only the server can
# wake it.
after=(pawlctl --command-timeout 100s lease timetolive "$pause")
quietly post lease/grant '{"ID": 5, "TTL": 3600}'
quietly post lease/grant '{"ID": 6, "TTL": 3600}'
pawlctl lock --ttl 1h -q pawl -- "${after[@]}" >"$dir/pawl.out" 2>&1 &
{ quietly post lock/lock "{\"name\": \"$(encode etcd)\", \"lease\": 5}" && "${after[@]}"; } >"$dir/etcd.out" 2>&1 &
{ quietly post election/campaign "{\"name\": \"$(encode vote)\", \"lease\": 6}" && "${after[@]}"; } >"$dir/vote.out" 2>&1 &
for name in pawl etcd vote; do
    check "$name: the waiter is woken" until_true test -s "$dir/$name.out"
    check "$name: only after the pause" grep -qE 'expired|not found' "$dir/$name.out"
done
restart n2
until_true quietly at n2 ctl get key
check "a later restart does not pause again" quietly at n2 ctl lock --try job -- true

restore --bump-revision 1000 --exact-bump
check "an exact bump pauses too" is_withheld
quietly post lease/grant '{"ID": 7, "TTL": 3600}'
quietly post pawl/lock/acquire "{\"name\": \"$(encode job)\", \"lease\": 7, \"try_only\": true}"
check "a try-lock leaves no key" until_true fails is_queued job
quietly ctl lease revoke $pause
check "the operator can end the pause" quietly ctl lock --try job -- true

quietly post lease/grant "{\"ID\": \"$((16#$pause))\", \"TTL\": 10}"
check "a client's lease with that ID is no pause" quietly ctl lock --try job -- true
quietly ctl lease revoke $pause

for name in n2 n3; do member_stop "$dir" $name; done
restart n1 --force-new-cluster
use_endpoints n1
until_true quietly ctl get key
check "a forced cluster pauses" is_withheld
