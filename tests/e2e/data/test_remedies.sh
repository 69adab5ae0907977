#!/usr/bin/env bash
# test_remedies.sh - each section makes a member exit or wait, checks the advice in its log,
# and follows that advice until the member serves the data again.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

advises() { require "$1 advises: $2" until_true logged "$1" "$2"; } # NAME REGEX
serves() { require "then $1 serves the data" until_true at "$1" value_is key "${2:-value}"; }
list_of() { tr , '\n' <"$dir/members" | grep "^$1=" | paste -sd ,; } # REGEX of names
put() { until_true quietly ctl put "$@" || exit; }

# The next four functions take a list of names as their first argument.
stop() {
    local name
    for name in $1; do
        [ ! -e "$dir/$name.pid" ] || member_stop "$dir" "$name" TERM
    done
}

wipe() {
    local name
    stop "$1"
    for name in $1; do
        rm -rf "$dir/$name.data"
    done
}

start() { # NAMES [FLAG...]: the flags apply only to this start
    local name command
    stop "$1"
    for name in $1; do
        mapfile -t command <"$dir/$name.original"
        : >"$dir/$name.log"
        server_start "$name" "${command[@]}" "${@:2}"
    done
}

restore() { # NAMES [FLAG...]
    local name command
    wipe "$1"
    for name in $1; do
        mapfile -t command <"$dir/$name.original"
        quietly "${command[@]}" --restore-from "$dir/backup" "${@:2}" || exit
    done
}

restore_and_start() { restore "$@" && start "$@"; }
has_three_voters() { [ "$(ctl member list | grep -c 'false$')/$(ctl member list | wc -l)" = 3/3 ]; }

all='n1 n2 n3' files=$dir/n1.data/member
member_flags=(--heartbeat-interval 30 --election-timeout 300 --disk-reserve-bytes 0)
cluster_up pawld n1 n2 n3
for name in $all; do
    cp "$dir/$name.command" "$dir/$name.original"
done
alone=(--initial-cluster "$(list_of n1)")
put key value
until_true quietly at n1 ctl snapshot save "$dir/backup"

# ---- a member that once was alone, and still has those flags, loses files ------
for lost in 'raft.db raft.db-wal metadata' 'peerkey peerkey.copy'; do
    stop n1
    (cd "$files" && xargs rm <<<"$lost")
    start n1 "${alone[@]}"
    advises n1 '--initial-cluster-state existing, and all members in --initial-cluster'
    wipe n1
    start n1 --initial-cluster-state existing
    serves n1
    until_true at n1 has_three_voters || exit
done
wipe n1
start n1 "${alone[@]}"
advises n1 'those members and the local member in --initial-cluster'
wipe n1
start n1 --initial-cluster-state existing
serves n1

# ---- a restore beside the old cluster ------------------------------------------
restore_and_start n1
advises n1 'stop all its members, and restore the backup into a new data directory on each'
restore_and_start "$all"
for name in $all; do
    serves "$name"
done

# ---- a quorum is rolled back ---------------------------------------------------
stop "$all"
mkdir "$dir/old"
cp -a "$dir"/n[23].data "$dir/old"
start "$all"
put key newer
serves n1 newer
stop n1
wipe 'n2 n3'
mv "$dir"/old/* "$dir"
start 'n2 n3'
put key other
start n1
advises n1 "rejected', and start once with --force-new-cluster"
stop "$all"
rm "$files/rejected"
start n1 --force-new-cluster
serves n1 newer

# ---- no member has data --------------------------------------------------------
wipe "$all"
start "$all" --initial-cluster-state wait
advises n1 'restore a backup into a new data directory for each member'
restore_and_start "$all"
for name in $all; do
    serves "$name"
done

# ---- every state.db is deleted -------------------------------------------------
stop "$all"
rm "$dir"/n?.data/member/state.db*
start "$all"
advises n1 'restore a backup if they were deleted'

# ---- the members are restored separately ---------------------------------------
for name in $all; do
    restore "$name" --initial-cluster "$(list_of "$name")"
done
start "$all"
advises n1 'separate cluster.* the same --initial-cluster into a new data directory'
restore_and_start "$all"
serves n1

# ---- the same entry is corrupt in every log ------------------------------------
put key corrupt-me
for name in $all; do
    serves "$name" corrupt-me
done
stop "$all"
for log in "$dir"/n?.data/member/raft.db; do
    quietly sqlite3 "$log" 'PRAGMA wal_checkpoint(TRUNCATE)'
    sed -i s/corrupt-me/CORRUPT-ME/g "$log"
done
start "$all"
advises n1 'if its log is intact, or else --restore-from with its state.db'
stop "$all"
mv "$files" "$dir/old"
restore "$all" --restore-from "$dir/old/member/state.db"
start "$all"
serves n1 corrupt-me

# ---- a machine is gone at the time of a restore --------------------------------
stop "$all"
restore_and_start 'n1 n2'
advises n1 'n3 .*remove it from --initial-cluster, and restore the backup again'
restore_and_start 'n1 n2' --initial-cluster "$(list_of 'n[12]')"
serves n1
stop "$all"
restore n1 "${alone[@]}"
start n1
advises n1 'remove it from --initial-cluster$'
start n1 "${alone[@]}"
serves n1

# ---- the only member has a state.db of another history, and then none ----------
stop n1
cp -a "$files" "$dir/fork"
start n1 "${alone[@]}"
put key first
stop n1
mv "$files" "$dir/first"
mv "$dir/fork" "$files"
start n1 "${alone[@]}"
for i in {1..9}; do
    put key "second$i"
done
stop n1
cp "$dir/first/state.db" "$files"
start n1 "${alone[@]}"
advises n1 'If there is no other member, restore state.db'
restore n1 "${alone[@]}" --restore-from "$dir/first/state.db"
start n1 "${alone[@]}"
serves n1 first
stop n1
rm "$files"/state.db*
start n1 "${alone[@]}"
advises n1 'restore a backup into a new data directory'
restore_and_start n1 "${alone[@]}"
serves n1

# ---- pawld lacks the permission for its files ----------------------------------
chmod a+x "$dir"
install "$build/pawld" "$dir/pawld"
sed -i "1c setpriv\n--reuid=65534\n--regid=65534\n--clear-groups\n$dir/pawld" "$dir/n1.original"
for fault in 'chown -R root .' 'chown root raft.db' 'chmod u-w .'; do
    stop n1
    (cd "$files" && $fault)
    start n1
    advises n1 "'chown -R 65534:65534' and 'chmod -R u.rwX'"
    chown -R 65534:65534 "$dir/n1.data"
    chmod -R u+rwX "$dir/n1.data"
    start n1
    serves n1
done
