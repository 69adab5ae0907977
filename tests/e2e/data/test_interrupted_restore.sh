#!/usr/bin/env bash
# test_interrupted_restore.sh - a restore is killed before each of its syncs. No member
# may start without the data, and the retried restore must succeed. The simulator
# cannot interrupt a restore.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

restore() { "${command[@]}" --restore-from "$dir/backup" 2>>"$dir/restore.log"; }

# restore_until N: the status is 137 if it was killed before its Nth sync.
restore_until() {
    rm -rf "$data"
    CRASH_AT_SYNC=$1 LD_PRELOAD=$build/tests/e2e/preload/crash.so restore
} 2>/dev/null

start_is_rejected() {
    member_restart "$dir" n1
    until_true member_has_ended "$dir" n1 && tail -1 "$dir/n1.log" | grep -q restoring.db
}

member_has_the_data() {
    local value
    member_restart "$dir" n1
    until_true is_healthy
    value=$(ctl get key --print-value-only)
    member_stop "$dir" n1 KILL
    [[ $value == value ]]
}

# Before restoring.db exists, the directory still counts as empty: docs/recover/restore.md.
recovers() {
    if [[ ! -e $data/member/state.db ]]; then
        if [[ -e $data/member/restoring.db ]]; then
            n_unfinished=$((n_unfinished + 1))
            start_is_rejected || return
        else
            ((n_unfinished == 0)) || return
        fi
        restore || return
    fi
    member_has_the_data
}

member_flags+=(--heartbeat-interval 10 --election-timeout 50 --disk-reserve-bytes 0)
cluster_up pawld n1
until_true quietly ctl put key value
until_true quietly ctl snapshot save "$dir/backup"
member_stop "$dir" n1
mapfile -t command <"$dir/n1.command"
data=$dir/n1.data
n_unfinished=0

for ((n = 1; ; n++)); do
    restore_until $n
    status=$?
    ((status == 137)) || break
    check "a restore that is killed before sync $n" recovers
done
check "a restore that is not killed succeeds" test "$status" = 0
check "some restores were left unfinished" test $n_unfinished -ge 3
