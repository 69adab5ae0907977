#!/usr/bin/env bash
# test_mixed_cluster.sh - this build and the previous release in one cluster: a rolling upgrade,
# a leader of each version, a snapshot in each direction, a downgrade and restores. PREVIOUS is
# the build directory of that release.
set -o pipefail
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
. tests/releases/facts.bash
. tests/releases/workload.bash
test_begin

old=${PREVIOUS:?run make check-previous}
new=$build

# Each put is acknowledged, and adds 1 to the version of the key.
write_on() { # BUILD
    until [ -e "$dir/enough" ]; do
        PATH=$1:$PATH as_root put counter x >>"$dir/writes" 2>&1
    done
}

has_written_more() { until_true has_lines $(($(wc -l <"$dir/writes") + 20)) "$dir/writes"; }
set_version() { sed -i "1c $2/pawld" "$dir/$1.command"; } # NAME BUILD
id_of() { as_root member list | awk -F ', ' -v name="$1" '$3 == name { print $1 }'; }
lead() { quietly as_root move-leader "$(id_of "$1")"; }

# roll NAME BUILD restarts a member with that version, while both versions of pawlctl write.
roll() {
    local writers=() client status
    rm -f "$dir/enough"
    for client in "$old" "$new"; do
        write_on "$client" &
        writers+=($!)
    done
    has_written_more && member_stop "$dir" "$1" TERM && set_version "$@" &&
        member_restart "$dir" "$1" && until_true is_healthy && has_written_more
    status=$?
    touch "$dir/enough"
    wait "${writers[@]}"
    return "$status"
}

# A member that has diverged exits, so all of them must still run.
digests_are_equal() {
    local file name
    printed=$(for file in "$dir"/*.pid; do
        name=$(basename "$file" .pid)
        ! member_has_ended "$dir" "$name" &&
            sqlite3 -readonly "$dir/$name.data/member/state.db" \
                "SELECT applied_index, digest FROM state WHERE applied_index >= $1" | grep . || exit
    done) && [ "$(sort -u <<<"$printed" | wc -l)" = 1 ]
}

members_agree() {
    local index
    index=$(as_root endpoint status -w json | jq '[.[].Status.raftAppliedIndex] | max') &&
        until_true digests_are_equal "$index"
}

# check_workload TEXT PREFIX LEADER MEMBER BUILD: the pawlctl of BUILD sends it to MEMBER.
check_workload() {
    require "$1: $3 leads" until_true lead "$3"
    # The shell would ignore `set -e` inside a check.
    (
        set -e
        use_endpoints "$4"
        PATH=$5:$PATH write_all "$2"
        alarm DEACTIVATE
    ) >"$dir/workload.log" 2>&1
    require "$1: every kind of command succeeds" test $? = 0
    require "$1: the digests are equal" members_agree
}

# check_snapshot TEXT NAME BUILD adds a read replica, which needs a snapshot because the log is
# compacted. Any member may send it, so all others must run the other version.
check_snapshot() {
    require "$1: the member is added" until_true replica_start "$dir" "$3/pawld" as_root "$2"
    require "$1: it is installed" until_true logged "$2" 'installed a snapshot'
    require "$1: the digests are equal" members_agree
    check_equal "$1: the data is the same" "$(data_facts)" "$(at "$2" data_facts)"
}

# restore BACKUP replaces the cluster with a mixed one, whose first commands skip revisions.
restore() {
    local name command
    cluster_stop "$dir"
    set_version n1 "$new"
    for name in n1 n2 n3; do
        rm -r "$dir/$name.data"
        mapfile -t command <"$dir/$name.command"
        quietly "${command[@]}" --restore-from "$1" && member_restart "$dir" "$name" || return
    done
    until_true is_healthy
}

all_keys() { as_root get '' --prefix; }

save() { # NAME
    all_keys >"$dir/$1.keys" && quietly at n1 as_root snapshot save "$dir/$1.db"
}

# With this TTL, logins are renewed every ten seconds, and so during each workload.
member_flags=(--auth-token-ttl 160 --bcrypt-cost 4 --snapshot-catchup-entries 10
    --auto-compaction-retention 0 --disk-reserve-bytes 0)
cluster_up "$old/pawld" n1 n2 n3
quietly ctl user add root:secret
quietly ctl user grant-role root root
require "authentication is enabled" quietly ctl auth enable
touch "$dir/writes"

check_workload "old members" a n1 n2 "$new"
check_workload "old members, old pawlctl" b n1 n2 "$old"
check_snapshot "a snapshot from old to new" n4 "$new"

require "n1 is upgraded" roll n1 "$new"
check_workload "a new member forwards to an old leader" c n2 n1 "$old"
require "n2 is upgraded" roll n2 "$new"
check_workload "an old member forwards to a new leader" d n1 n3 "$new"
require "n3 is upgraded" roll n3 "$new"

check_snapshot "a snapshot from new to old" n5 "$old"
check_workload "new voters and an old replica" e n3 n3 "$new"
require "a new member saves a backup" save new

for name in n4 n3 n2 n1; do
    require "$name is downgraded" roll "$name" "$old"
done
check_workload "after the downgrade" f n1 n2 "$old"
check_equal "no write has failed during a restart" OK "$(sort -u "$dir/writes")"
check_equal "each took effect once" \
    "$(wc -l <"$dir/writes")" "$(as_root get counter -w json | jq '.kvs[0].version')"
require "an old member saves a backup" save old

for version in old new; do
    require "a mixed cluster restores the $version version's backup" restore "$dir/$version.db"
    check_equal "it has the keys" "$(<"$dir/$version.keys")" "$(all_keys)"
    require "the digests are equal" members_agree
done
