#!/usr/bin/env bash
# test_disk_reads.sh - a read or a sync that hangs is a stalled disk on each thread (F8),
# and a read that fails starts a repair.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

clean_up() { stall_reads n1 ''; }
n1_takes_the_lead() { quietly ctl move-leader n1 && metric_is etcd_server_is_leader 1; }

preload slowdisk
member_flags=(--value-cache-bytes 1 --heartbeat-interval 20 --election-timeout 200)
cluster_up "$dir/member" n1 n2 n3
value=$(printf 'long-value-%020000d' 7)
until_true prints OK at n1 ctl put cold "$value" || exit
until_true metric_is pawl_value_cache_bytes 0 || exit

range() { at n1 ctl get cold --command-timeout 1s; }
compare() { printf 'value("cold") = "x"\n\nput a b\n\n\n' | at n2 ctl txn; }
backup() { pawlctl --endpoints "$(endpoint n1)" snapshot save "$dir/backup.db" 2>&1; }
scrub() { :; } # the member starts it
request_hangs() {
    "$1" &>"$dir/request.out"
    read_waits n1
}

# ---- reads that hang ----------------------------------------------------------
for row in values:compare history:range snapshot:backup state:scrub; do
    thread=${row%:*}
    until_true n1_takes_the_lead || exit
    : >"$dir/n1.log"
    stall_reads n1 "$thread"
    check "$thread: a read hangs" until_true request_hangs "${row#*:}"
    # If an entry waits for the read, n1 does not apply this grant.
    lease=$(at n2 ctl lease grant 600 | cut -d' ' -f2)
    check "$thread: a new lease is renewed" prints 600 at n2 ctl lease keep-alive --once "$lease"
    check "$thread: the stall is logged" until_true logged n1 "disk is stalled: the $thread thread"
    check "$thread: the leader hands over" until_true metric_is etcd_server_is_leader 0
    check "$thread: doctor names it" until_true prints 'disk on n1 is stalled' at n2 ctl doctor
    check "$thread: n1 renews the lease too" prints 600 at n1 ctl lease keep-alive --once "$lease"
    stall_reads n1 ''
    check "$thread: the end is logged" until_true logged n1 'the disk is responding again'
done

# ---- a sync of state.db hangs, while the log is written -----------------------
until_true n1_takes_the_lead || exit
: >"$dir/n1.log"
stall_syncs_of n1 state
until_true prints OK at n1 ctl put new key || exit
check "sync: a backup goes on to the next member" quietly pawlctl \
    --endpoints "$(endpoint n1),$(endpoint n2)" snapshot save "$dir/other.db"
check "sync: the stall is logged" until_true logged n1 'disk is stalled: the state thread'
check "sync: the leader hands over" until_true metric_is etcd_server_is_leader 0
check "sync: the metric shows it" metric_is pawl_disk_stalled 1
reason='disk is stalled'
check "sync: n1 is not ready" prints "$reason" curl -s "http://$(endpoint n1)/readyz"
check "sync: n1 rejects a backup" prints "$reason" backup
stall_reads n1 ''
stall_syncs n1 0
check "sync: the end is logged" until_true logged n1 'the disk is responding again'

# ---- reads that fail ----------------------------------------------------------
# The page stays unreadable, so the repair must replace the file. Only a copy reads the
# page of the table guards.
file=$dir/n1.data/member/state.db
for row in value_parts:range guards:backup; do
    request=${row#*:}
    member_stop "$dir" n1 TERM # this moves all pages from the WAL to the file
    offset=$(sqlite3 "$file" "SELECT (rootpage - 1) * page_size
        FROM sqlite_schema, pragma_page_size WHERE name = '${row%:*}'")
    member_restart "$dir" n1
    until_true prints OK at n1 ctl put a b || exit
    : >"$dir/n1.log"
    ln "$file" "$dir/$request.old" # no new file gets this inode
    fail_reads n1 "$file" "$offset"
    # SQLite may have the page in its cache, until the next step of the scrub.
    request_ends_n1() {
        at n2 ctl put a b
        "$request"
        member_has_ended "$dir" n1
    } &>"$dir/request.out"
    check "$request: the member exits" until_true request_ends_n1
    check "$request: the log names the place" logged n1 "state.db at byte $offset: Input/output error"
    check "$request: the error is the reason" logged n1 'Input/output error.*exiting'
    check "$request: no checksum is blamed" fails logged n1 checksum
    check "$request: the file is marked" test -e "$file.rewrite"
    member_restart "$dir" n1
    check "$request: the next start repairs it" until_true prints "$value" range
    check "$request: the file is new" test ! "$file" -ef "$dir/$request.old"
done

# ---- a file system without shared mmap ----------------------------------------
member_stop "$dir" n1 TERM
mapfile -t command <"$dir/n1.command"
disable_leak_check
start_without_mmap() {
    strace -o /dev/null -P "$file-shm" -e inject=mmap:error=ENODEV "${command[@]}" --core-dumps 2>&1
}
check "a start without mmap names the cause" prints 'file system that supports shared mmap' start_without_mmap
rm -r "$dir/n1.data"
command+=(--initial-cluster "$(cut -d, -f1 "$dir/members")")
check "a first start does so too" prints 'file system that supports shared mmap' start_without_mmap
