#!/usr/bin/env bash
# test_full.sh - "A full disk" of docs/operate/disks.md, on real file systems (F7).
#
# Each member has an image of its own, on a loop device. The script needs root.
# FILE_SYSTEMS, MEMBERS and SCENARIOS select a part: see the end of this file.
# The logs of a failed scenario are kept in the build directory, in check-disks/.
# shellcheck disable=SC2317 # the scenarios are called by name
set -u
[ -n "${HAS_OWN_MOUNTS:-}" ] || HAS_OWN_MOUNTS=1 exec unshare --mount "$0"
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin

# must COMMAND...: if the command fails, the scenario ends. It runs in a subshell.
must() {
    "$@" && return
    echo "line ${BASH_LINENO[0]} failed: $*"
    df -m "$dir"/*.data
    tail -n 12 "$dir"/*.log
    exit 1
}

each() { # COMMAND...: runs it with the name of each member
    local name
    for name in "${names[@]}"; do
        "$@" "$name" || return
    done
}

# ---- disks ----------------------------------------------------------------------

mount_disk() {
    mkdir "$dir/$1.data" && truncate -s 300M "$dir/$1.image" &&
        "mkfs.$fs" -q "$dir/$1.image" >/dev/null && mount -o loop "$dir/$1.image" "$dir/$1.data"
}

# Some file systems find more space after a sync.
fill_disk() {
    for _ in 1 2 3; do
        cat /dev/zero >>"$dir/$1.data/ballast" 2>/dev/null
        sync -f "$dir/$1.data"
    done
}

# The member is stopped meanwhile. Otherwise it could release its reserve, and the ballast would take
# that space too: another_program_takes_the_reserve tests that case.
fill_disk_at_once() { signal_pawld STOP "$1" && fill_disk "$1" && signal_pawld CONT "$1"; }

clear_disk() { rm -f "$dir/$1.data/ballast" && sync -f "$dir/$1.data"; }
free_mib() { sync -f "$dir/$1.data" && df -m --output=avail "$dir/$1.data" | tail -n 1; }
take_snapshot() { btrfs -q subvolume snapshot -r "$dir/$1.data" "$dir/$1.data/.snapshot"; }

delete_snapshot() {
    btrfs -q subvolume delete "$dir/$1.data/.snapshot" && btrfs -q filesystem sync "$dir/$1.data" &&
        btrfs -q subvolume sync "$dir/$1.data" >/dev/null && sync -f "$dir/$1.data"
}

keep_logs() { # SCENARIO
    local kept=$build/check-disks/$fs-$n_members-$1 name
    mkdir -p "$kept"
    for name in "${names[@]}"; do
        cat "$dir/$name".{earlier,log} >"$kept/$name.log" 2>/dev/null
        { df -k "$dir/$name.data" && ls -lsR "$dir/$name.data"; } >"$kept/$name.files"
        [ "$fs" != btrfs ] || btrfs filesystem usage "$dir/$name.data" >>"$kept/$name.files"
    done
    echo "the logs are in $kept"
}

clean_up() {
    cluster_stop "$dir"
    umount --lazy "$dir"/*.data 2>/dev/null
    rm -rf "$dir"/n?.*
}

# ---- members --------------------------------------------------------------------

# This program runs pawld, passes on a signal as kill -9, and records the exit status.
cat >"$dir/pawld" <<END
#!/bin/bash
trap 'kill -9 \$!; wait' TERM
"$build/pawld" "\$@" &
echo \$! >"$dir/\$2.pawld"
wait \$! 2>/dev/null
echo \$? >"$dir/\$2.status"
END
chmod +x "$dir/pawld"

log_has() { grep -qiE "$1" "$dir/$2.log"; }
signal_pawld() { kill -s "$1" "$(<"$dir/$2.pawld")"; }
has_ended() { member_has_ended "$dir" "$1"; }
crash() { cluster_kill "$dir" "$1" TERM; until_true has_ended "$1"; }
start() { cat "$dir/$1.log" >>"$dir/$1.earlier" && : >"$dir/$1.log" && member_restart "$dir" "$1"; }
add_flag() { echo "$1" >>"$dir/$2.command"; }

ends_with() { # PATTERN NAME: the status is 1, and the log ends with the reason
    until_true has_ended "$2" && [ "$(<"$dir/$2.status")" = 1 ] &&
        tail -n 1 "$dir/$2.log" | grep -qiE "$1"
}
no_space='no space left|disk is full'

# ---- data -----------------------------------------------------------------------

# The keys are below 0/ and 1/ in turn, so that deleting one prefix leaves many small holes.
# The first n keys were acknowledged. A value begins with the number of its key.
padding=$(head -c 30000 /dev/urandom | base64 -w0)
put_next() {
    seq $((10000 + n)) $((10019 + n)) | awk -v padding="$padding" '
        BEGIN { print "" } { print "put", $1 % 2 "/" $1, $1 padding } END { print "\n" }' |
        pawlctl txn "$@" &>"$dir/put.log" && n=$((n + 20))
}

put_many() { while [ "$n" -lt "$1" ]; do until_true put_next || return; done; }

put_until_rejected() {
    while put_next; do :; done
    grep -q 'space exceeded' "$dir/put.log"
}

values_below() { seq $((10000 + $1)) 2 $((9999 + n)) | sed "s,\$,$padding,"; }

has_values() { # 0|1 NAME: does the member have all acknowledged values below this prefix?
    cmp -s <(values_below "$1") \
        <(at "$2" pawlctl get "$1/" "$1/$((10000 + n))" --stream --print-value-only 2>/dev/null)
}

has_all_values() { until_true has_values 0 "$1" && until_true has_values 1 "$1"; }

delete_half() {
    until_true quietly pawlctl del 0/ --prefix &&
        quietly ctl compaction "$(revision)"
}

# ---- scenarios ------------------------------------------------------------------

own_data_fills_the_disk() {
    must until_true put_until_rejected
    must each crash
    must each start
    must each has_all_values
    must until_true put_until_rejected
    must delete_half
    must put_many $((n + n / 3)) # two thirds of the deleted bytes
    must each until_true has_values 1
}

another_program_fills_the_disk() {
    must each fill_disk_at_once
    must each until_true log_has 'out of disk space'
    must until_true put_until_rejected
    must delete_half
    must each crash
    must each start
    must each until_true has_values 1
    must each clear_disk
    must until_true is_healthy
    must put_many $((n + 10))
    must each until_true has_values 1
}

# The read waits for the member. Otherwise the others would fill their own disks meanwhile.
put_or_end() {
    quietly at "$1" pawlctl get absent --command-timeout 1s && put_next --command-timeout 1s
    has_ended "$1"
}

# Each start finds a little more space, so another write is the one that fails.
disk_without_a_reserve_fills() {
    must add_flag --disk-reserve-bytes=0 n1
    must crash n1
    must start n1
    must has_all_values n1
    for kib in 4 8 16 32 64 256 1024; do
        head -c "${kib}K" /dev/zero >"$dir/n1.data/spare$kib"
    done
    must fill_disk n1
    for kib in 4 8 16 32 64 256 1024; do
        must until_true put_or_end n1
        must ends_with "$no_space" n1
        rm "$dir/n1.data/spare$kib" && sync -f "$dir/n1.data"
        must start n1
    done
    must crash n1
    must clear_disk n1
    must start n1
    must each has_all_values
}

wal_is_small() { [ "$(stat -c %s "$dir/n1.data/member/state.db-wal")" -lt 20000000 ]; }
wal_is_small_or_has_ended() { wal_is_small || has_ended n1; }

reader_makes_the_wal_fill_the_disk() {
    [ "$n_members" = 1 ] || head -c 130M /dev/zero >"$dir/n1.data/ballast"
    must lock_state n1 'BEGIN; SELECT 1 FROM state WHERE 0 * applied_index'
    trap unlock_states EXIT
    must put_many 700
    must until_true prints 'reading state.db on n1' pawlctl doctor
    # With several btrfs volumes, /proc/locks does not identify a file.
    [ "$fs $n_members" = 'btrfs 3' ] || must log_has 'a reader in process [0-9]+ .sqlite3.' n1
    # In a cluster the others continue to commit, so this member uses up its reserve and exits.
    until has_ended n1 || grep -q 'space exceeded' "$dir/put.log"; do
        # On btrfs a write waits for seconds before it fails. If the member fell further behind,
        # it would need a Raft snapshot, for which there is no room.
        [[ "$fs $n_members" != 'btrfs 3' || $n -lt 1000 ]] || break
        at "n$n_members" put_next
    done
    must until_true log_has 'out of disk space' n1
    unlock_states
    trap - EXIT
    if [ "$fs $n_members" = 'btrfs 3' ]; then
        must until_true wal_is_small_or_has_ended
        # A pending write can still fail and make the member exit. On a full btrfs, it then cannot
        # start, because SQLite has no space to rebuild the -shm file.
        must crash n1
        must clear_disk n1
    fi
    if [ "$n_members" -gt 1 ]; then
        must until_true has_ended n1
        must start n1
    fi
    must until_true wal_is_small
    [ "$n_members" = 1 ] || must clear_disk n1
    must put_many $((n + 20))
    must each has_all_values
    must fails prints 'reading state.db' pawlctl doctor
}

reserve_returns_its_space() {
    local before
    must crash n1
    before=$(free_mib n1)
    must add_flag --disk-reserve-bytes=$((8 << 20)) n1
    must start n1
    must has_all_values n1
    must crash n1
    must test "$(free_mib n1)" -ge $((before + 12))
    must fill_disk n1
    must start n1
    must has_all_values n1
    # Root can fill ext4 beyond the point at which it reports no free space.
    [ "$fs" = ext4 ] || must fails log_has 'freed only' n1
}

mount_is_read_only() {
    must crash n1
    must mount -o remount,ro "$dir/n1.data"
    must start n1
    must ends_with 'read-only file system' n1
    must fails log_has 'disk space' n1
    must mount -o remount,rw "$dir/n1.data"
    must start n1
    must has_all_values n1
}

delete_or_end() { quietly pawlctl del absent --command-timeout 1s; has_ended "$1"; }

reads_or_has_ended() { has_ended "$1" || quietly at "$1" pawlctl get absent --command-timeout 1s; }

# Whether a member can start on a full disk depends on how much of its WALs it must recover, and on
# the space that the file system still finds. It must either serve reads, or exit with the reason.
reads_or_ends_without_space() {
    until_true reads_or_has_ended "$1" && { ! has_ended "$1" || ends_with "$no_space" "$1"; }
}

# The first start releases the reserve, and the next ballast takes it. On XFS the member then ends.
# On other file systems it may still find the little space that it needs.
another_program_takes_the_reserve() {
    for _ in 1 2 3; do
        must each crash
        must fill_disk n1
        must each start
        must reads_or_ends_without_space n1
    done
    must crash n1
    must clear_disk n1
    must start n1
    must each has_all_values
}

btrfs_snapshot_holds_the_reserve() {
    must take_snapshot n1
    must fill_disk n1
    must until_true delete_or_end n1
    must ends_with "$no_space" n1
    must member_restart "$dir" n1
    must reads_or_ends_without_space n1
    must log_has 'freed only 0 MiB: a file system snapshot' n1
    must crash n1
    must delete_snapshot n1
    must start n1
    must each has_all_values
}

btrfs_files_were_copied() {
    local data=$dir/n1.data/member
    must test "$(lsattr -l "$data"/{raft,state}.db{,-wal} | grep -c No_COW)" = 4
    must crash n1
    chattr -C "$data" && cp --reflink=never "$data"/{state.db,copy} && mv "$data"/{copy,state.db}
    must start n1
    must has_all_values n1
    must log_has 'state.db uses copy-on-write' n1
    must crash n1
    must bash -ec "$(sed -n "/^cd .var.lib.pawl.member && chattr/,/^sync/{s,/var/lib/pawl/member,$data,;p}" docs/operate/disks.md)"
    must start n1
    must has_all_values n1
    must fails log_has copy-on-write n1
}

run() ( # SCENARIO
    n=0
    member_flags=(--heartbeat-interval 50 --election-timeout 500)
    must each mount_disk
    cluster_up "$dir/pawld" "${names[@]}"
    must put_many 100
    must each has_all_values
    "$1"
)

for fs in ${FILE_SYSTEMS:-ext4 xfs btrfs}; do
    for n_members in ${MEMBERS:-1 3}; do
        mapfile -t names < <(seq -f n%g "$n_members")
        for scenario in ${SCENARIOS:-own_data_fills_the_disk another_program_fills_the_disk
            disk_without_a_reserve_fills reserve_returns_its_space mount_is_read_only
            reader_makes_the_wal_fill_the_disk
            another_program_takes_the_reserve btrfs_snapshot_holds_the_reserve btrfs_files_were_copied}; do
            [[ $fs == btrfs || $scenario != btrfs_* ]] || continue
            echo "$SECONDS s: $fs, cluster of $n_members: $scenario"
            check "$scenario" run "$scenario" || keep_logs "$scenario"
            clean_up
        done
    done
done
