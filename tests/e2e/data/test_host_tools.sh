#!/usr/bin/env bash
# test_host_tools.sh - pawl with other software on its machine: sudo, logrotate, a tool that backs
# up files, and a file system that reports no size.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cluster_up pawld n1
until_true quietly ctl put colour blue

# ---- a backup to a descriptor that sudo has closed --------------------------------------
# pawlctl gives the lowest free numbers to its own pipes and sockets.
save_without() { # DESCRIPTOR PATH
    local fd=$1
    timeout 100 pawlctl snapshot save "$2" {fd}>&-
}
for fd in {3..9}; do
    check "/dev/fd/$fd is closed" exits_with 1 "is not open" save_without "$fd" "/dev/fd/$fd"
done
check "so is /proc/self/fd/4" exits_with 1 "is not open" save_without 4 /proc/self/fd/4
for name in - /dev/stdout; do
    check "$name is closed" exits_with 1 "is not open" save_without 1 "$name"
done
ctl snapshot save /dev/fd/4 4>"$dir/passed.db"
check "an open descriptor gets the backup" exits_with 0 "" ctl snapshot status "$dir/passed.db"

# ---- signals -----------------------------------------------------------------------------
# These end or stop etcd too. So do the two signals below SIGRTMIN, which glibc reserves.
fatal=" INT QUIT ILL TRAP ABRT BUS FPE KILL SEGV TERM STKFLT SYS STOP TSTP TTIN TTOU "
for number in {1..31} $(seq "$(kill -l RTMIN)" "$(kill -l RTMAX)"); do
    [[ $fatal == *" $(kill -l "$number") "* ]] || kill "-$number" "$(<"$dir/n1.pid")"
done
require "the member survives all other signals" quietly pawlctl --command-timeout 30s put k v

# ---- a copy of a running member ----------------------------------------------------------
applied_index() { sqlite3 -readonly "$dir/n1.data/member/state.db" 'SELECT applied_index FROM state'; }
has_applied() { [ "$(applied_index)" -gt "$1" ]; } # INDEX: a later entry has reached state.db
copy() { (cd "$dir/n1.data" && tar -c "$@" | tar -x -C "$dir/COPY"); } # tar's own status is 1

while ctl put busy x; do :; done &>/dev/null &
writer=$!
mkdir "$dir/COPY"
# The tool goes by name, so it reads raft.db first, and reaches state.db after some more writes.
copy --exclude 'state.db*' member 2>/dev/null
until_true has_applied "$(ctl endpoint status -w json | jq '.[0].Status.raftIndex')"
# The member pauses, because a checkpoint between the two files would tear them.
kill -STOP "$(<"$dir/n1.pid")"
copy member/state.db member/state.db-wal member/state.db-shm
kill -CONT "$(<"$dir/n1.pid")"
kill "$writer"
last=$(revision)
member_stop "$dir" n1

mapfile -t command <"$dir/n1.command"
cp -a "$dir/COPY" "$dir/started"
advice="repair it from. If these files were copied*'pawld --restore-from $dir/started/member/state.db "
for flag in --force-new-cluster{=false,=true}; do
    check "$flag: the error first names the restore" exits_with 6 "$advice" \
        timeout 100 "${command[@]}" --data-dir "$dir/started" "$flag"
done
check "that restore works after the failed starts" \
    quietly pawld --restore-from "$dir/started/member/state.db" --data-dir "$dir/advised"
check "the guide's command works" quietly env -C "$dir" \
    bash -c "$(guide recover/recovery.md 'Disk and VM snapshots') \"\$@\"" - "${command[@]:1:2}" "${command[@]:9}"
restart n1 --data-dir "$dir/NEW"
check "the restored member has the key" until_true value_is colour blue
check "its revision is higher" test "$(revision)" -gt "$last"
cluster_stop "$dir"

# ---- a file system that reports no size --------------------------------------------------
if unshare -rm true 2>/dev/null; then
    cat >"$dir/on-ramfs" <<'END'
#!/bin/sh
mkdir "$4"
exec unshare -rm sh -c 'mount -t ramfs none "$4" && exec pawld "$@"' - "$@"
END
    chmod +x "$dir/on-ramfs"
    mkdir "$dir/ramfs"
    cluster_start "$dir/ramfs" "$dir/on-ramfs" r1
    use_endpoints ramfs
    until_true quietly ctl put colour red
    check "a member on ramfs sends a backup" exits_with 0 "1 key" ctl snapshot save "$dir/ramfs.db"
else
    echo "skipped: a file system without a size: this machine has no user namespaces"
fi
