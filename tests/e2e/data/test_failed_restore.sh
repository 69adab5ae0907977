#!/usr/bin/env bash
# test_failed_restore.sh - after any failed restore, no member starts empty, a member with data
# still starts, and a corrected restore works. A recovery loses no more than it must. Needs root.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
unset SUDO_UID
chmod 755 "$dir"
install -D -t "$dir/bin" "$build/pawld"
install -D "$build/pawlctl" "$dir/alone/etcdutl"
cd "$dir" || exit

member_flags+=(--heartbeat-interval 10 --election-timeout 100)
cluster_up pawld one
mapfile -t command <one.command
until_true quietly ctl put key old
quietly ctl put key saved
quietly ctl snapshot save backup
member_stop "$dir" one TERM

own=("${command[@]:1:2}" --initial-advertise-peer-urls "$(cut -d= -f2 members)")
service=(setpriv --reuid 961 --regid 961 --clear-groups "$dir/bin/pawld" "${command[@]:1}")
does_not_start() { exits_with 1 'a restore into * failed' bounded "${service[@]}" --data-dir "$1"; }
serves() { # DATA-DIR VALUE [FLAG...]
    server_start one "${command[@]}" --data-dir "$dir/$1" "${@:3}"
    until_true quietly ctl get key && value_is key "$2"
}

# ---- each kind of failure --------------------------------------------------------------
install -d -o 961 -g 961 home
while read -r line; do
    rm -rf home/new
    eval "words=($line)"
    check "$line fails" fails quietly "${words[@]//DIR/$dir/home/new/data}"
    check "$line: no member starts" does_not_start home/new/data
    check "$line: the member's user can retry" \
        quietly "${service[@]}" --restore-from - --data-dir home/new/data <backup
    check "$line: the marker is gone" prints_exactly member ls home/new/data
    check "$line fails for a member with data" fails quietly "${words[@]//DIR/$dir/one.data}"
    check "$line: that directory gets no marker" prints_exactly member ls one.data
done <<'END'
pawld --data-dir DIR --restore-from missing
pawld --data-dir DIR --restore-from ''
pawld --data-dir DIR --restore-from
pawld --restore-from --data-dir DIR
pawld --no-such-flag --restore-from backup --data-dir DIR
pawld --name --restore-from backup --data-dir DIR
pawlctl snapshot restore backup --name --data-dir DIR
pawld --no-such-flag=1 --restore-from backup --data-dir DIR
pawld --restore-from backup --data-dir DIR --initial-cluster other=http://localhost:1
env PAWL_RESTORE_FROM=missing pawld --data-dir DIR
pawlctl snapshot restore backup --data-dir DIR --name ''
pawlctl snapshot restore '' --data-dir DIR
pawlctl snapshot restore --data-dir=DIR
pawlctl snapshot restore backup --no-such-flag --data-dir DIR
pawlctl --no-such-flag snapshot restore backup --data-dir DIR
env PATH= alone/etcdutl snapshot restore backup --data-dir DIR
END
quietly pawlctl put snapshot restore --no-such-flag
quietly pawlctl snapshot restore --help
quietly pawlctl snapshot restore
check "other commands leave no marker" test ! -e default.pawl
for restore in 'pawld --restore-from' 'pawlctl snapshot restore'; do
    # shellcheck disable=SC2086 # word splitting is intended
    check "$restore rejects an unexpanded ~" exits_with 2 'plain path' $restore backup --data-dir=~/x
    check "it creates no such directory" test ! -e ./~
done
check "pawl-salvage takes no flag as its output" \
    exits_with 2 'missing value: --output' pawl-salvage --output --accept-loss one.data
check "an empty variable starts no empty member" \
    exits_with 2 'requires a value' bounded env PAWL_RESTORE_FROM= "${service[@]}" --data-dir home/blank
check "nor does the next command" does_not_start home/blank
PAWL_RESTORE_FROM='' check "a member with data ignores that variable" serves one.data saved
member_stop "$dir" one TERM
quietly alone/etcdutl snapshot restore --name one
check "the default directory is protected too" exits_with 1 'one.etcd has failed' bounded pawld --name one \
    --listen-client-urls "http://$PAWLCTL_ENDPOINTS" --listen-peer-urls "${own[3]}"

restore_with_inodes() { # N: the file system's top directory takes one
    # shellcheck disable=SC2016 # the inner shell expands them
    unshare --mount sh -c 'mount -t tmpfs -o nr_inodes="$0" none few &&
        ! pawld --restore-from backup --data-dir few/data && ls few/data' "$1"
}
mkdir few
for n in 1 2; do
    check "with $n inodes, the error says that there is no marker" \
        prints_line 'not even for the marker' restore_with_inodes $n
done
check "one more is enough for the marker" prints_line '^unfinished-restore' restore_with_inodes 3

# ---- directories that root's restore refuses -------------------------------------------
mkdir home/of-root
mkdir -m 777 open
install -d -o 961 -g 961 open/data disk
ln -s ../disk home/link
chown -h 961 home/link
ln -s open/data link-of-root
for data in of-root relative ../open/data link ../link-of-root; do
    rm -f open/data/*
    check "a restore into $data is refused" \
        fails quietly env -C home pawld --restore-from "$dir/backup" --data-dir "$data"
    check "no member starts in $data" does_not_start "home/$data"
done
check "the advice for a relative path works" quietly pawld --restore-from backup --data-dir "$dir/home/relative"
ln -s loop loop
check "a loop of links is an error" fails quietly bounded pawld --restore-from backup --data-dir loop

cp -a one.data/member disk
check "a member whose data was put back starts" serves disk saved
check "it removes the marker" until_true test ! -e disk/unfinished-restore
member_stop "$dir" one

mkdir -m 1777 sticky sticky-empty
cp -a one.data sticky/one.pawl
for flag in --init --restore-from=backup; do
    check "$flag rejects a sticky parent of a data directory" \
        exits_with 1 'looks like a data directory' pawld --data-dir sticky "$flag"
done
check "an empty sticky volume is accepted" quietly pawld --data-dir sticky-empty --restore-from backup

# ---- a state.db beside a newer log -----------------------------------------------------
restore() { rm -rf restored && pawld "${own[@]}" --data-dir restored --restore-from "$1"; }
check "the state.db of a stopped member is restored" quietly restore one.data/member/state.db
cp -a one.data stopped
# A disk snapshot is often mounted read-only, where SQLite cannot create its -wal and -shm files.
restore_read_only() { # DATA-DIR
    rm -rf restored
    # shellcheck disable=SC2016 # the inner shell expands them
    unshare --mount sh -c 'mount --bind -o ro "$0" "$0" && exec "$@"' "$1" \
        pawld "${own[@]}" --data-dir restored --restore-from "$1/member/state.db"
}
rm -f stopped/member/*.db-{wal,shm}
check "also from a read-only mount" quietly restore_read_only stopped
serves one.data saved
quietly ctl put key latest
check "that of a running member is not" until_true exits_with 1 pawl-salvage restore one.data/member/state.db
check "also on a read-only mount" exits_with 1 pawl-salvage restore_read_only one.data
has_applied_all() {
    prints_exactly "$(ctl endpoint status -w json | jq '.[0].Status.raftIndex')" \
        sqlite3 -readonly one.data/member/state.db 'SELECT applied_index FROM state'
}
until_true has_applied_all
member_stop "$dir" one
rm one.data/member/*.db-shm
check "a killed member has left writes in its WAL" test -s one.data/member/state.db-wal
check "they are read on a read-only mount, without the WAL's index" quietly restore_read_only one.data
check "and are restored" serves restored latest
member_stop "$dir" one
cp -a one.data crashed
rm crashed/member/state.db-wal
cp stopped/member/state.db crashed/member
check "nor is one that lacks writes of its log" exits_with 1 pawl-salvage restore crashed/member/state.db
check "also in the working directory" exits_with 1 pawl-salvage \
    env -C crashed/member pawld --data-dir "$dir/restored" --restore-from state.db
check "also on a read-only mount" exits_with 1 pawl-salvage restore_read_only crashed
ln -s crashed/member/state.db other-name
check "also through a link" exits_with 1 pawl-salvage restore other-name
chmod 700 crashed
check "also if only root can read the directory" exits_with 1 "copy its whole directory*'chown -R 961'" \
    setpriv --bounding-set -dac_read_search pawld --restore-from crashed/member/state.db --data-dir "$dir/home/unread"
cp -r crashed/member home/copy && chown -R 961 home/copy
check "the copy that this error advises is checked too" exits_with 1 pawl-salvage \
    pawld --restore-from "$dir/home/copy/state.db" --data-dir "$dir/home/unread"
quietly pawl-salvage --output salvaged crashed/member/.
restore salvaged/backup.db 2>/dev/null
check "the advice of the error recovers them" serves restored latest
member_stop "$dir" one
cp crashed/member/state.db .
check "a copy elsewhere gives them up" quietly restore state.db
echo corrupt >stopped/member/raft.db
check "a log that cannot be read may have later writes" exits_with 1 pawl-salvage restore stopped/member/state.db

# ---- the history after --force-new-cluster ---------------------------------------------
cp -a one.data full
check "a forced cluster starts" serves one.data latest --force-new-cluster
member_stop "$dir" one
check "its log names the history" logged one 'old revisions are kept in .*/history-[0-9a-f]+\.db'
rm -r restored
quietly pawld "${own[@]}" --data-dir restored --keep-revisions --restore-from one.data/member/history-*.db
serves restored latest
check "that file has the old revisions" value_is key old --rev 2
member_stop "$dir" one

# Less than a quarter of this disk is free.
mkdir small
cat >on-small-disk <<'END'
cd "${0%/*}" && mount -t tmpfs -o size=256m small small && cp -a full/member small &&
    fallocate -l 200m small/filler && exec "$@"
END
server_start one unshare --mount sh "$dir/on-small-disk" \
    "${command[@]}" --data-dir "$dir/small" --disk-reserve-bytes 0 --force-new-cluster
check "a nearly full disk does not prevent the recovery" until_true value_is key latest
check "the log says what was lost" logged one 'old revisions are discarded'
