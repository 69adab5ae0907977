#!/usr/bin/env bash
# test_etcd_files.sh - files that etcd has written are restored, and etcd restores
# a backup of pawl. The script ./make has generated the fixtures, and lists their contents.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

export PAWLCTL_USER=root:root

revision=49 n_keys=45
contents="revision $revision, $n_keys keys"
# The lock "job" has a holder and a waiter. Each one's key is job/LEASE, and its fencing token is
# the revision that created the key.
holder_lease=7 holder_token=6
waiter_lease=8 waiter_token=7

unpack() { gzip -d <"tests/e2e/etcdfiles/$1.gz" >"$dir/$1"; }

# start PROGRAM NAME...: a new cluster in the place of the last one. PROGRAM is
# one of the next two.
start() {
    cluster_stop "$dir"
    rm -rf "$dir"/*.data "$dir"/*.log
    cluster_start "$dir" "$@"
    for member in "${@:2}"; do # later commands go to the last member
        use_endpoints "$member"
        until_true quietly pawlctl get a
    done
}
cat >"$dir/pawld" <<END
#!/bin/sh
"$build/pawld" "\$@" \$RESTORE && exec "$build/pawld" "\$@"
END
cat >"$dir/etcd" <<END
#!/bin/sh
etcdctl snapshot restore "$dir/backup" --name one --data-dir "$dir/one.data" \\
    --initial-cluster "\$(cat "$dir/members")" \\
    --initial-advertise-peer-urls "\$(cut -d= -f2 "$dir/members")" && exec etcd "\$@"
END
chmod +x "$dir/pawld" "$dir/etcd"
member_flags=(--heartbeat-interval 30 --election-timeout 250)

restore() { # FILE [FLAG]
    rm -rf "$dir/restored"
    "$build/pawld" --data-dir "$dir/restored" --restore-from "$dir/$1" "${@:2}"
}

is_unchanged() { # NAME
    check "$1: revision" exits_with 0 "\"revision\":$revision," ctl get a -w json
    check "$1: history" exits_with 0 x ctl get gone --rev 4
    check "$1: compaction" exits_with 1 compacted ctl get a --rev 2
    check "$1: large value" test "$(ctl get big --print-value-only | wc -c)" = 10001
    check "$1: negative lease" exits_with 0 '3600s*/app/leased' ctl lease timetolive --keys fffffffffffffffb
    check "$1: lease without keys" exits_with 0 3600s ctl lease timetolive 9
    check "$1: a role grants access to its prefix" exits_with 0 x ctl --user app:app get /app/leased
    check "$1: the role grants no other access" \
        exits_with 1 "permission denied" ctl --user app:app get a
}

# ---- from etcd ---------------------------------------------------------------

unpack 3.4.snapshot
unpack 3.4.db
unpack 3.7.snapshot
check "snapshot status shows the contents" exits_with 0 "$contents" ctl snapshot status "$dir/3.7.snapshot"
check "snapshot status warns of a missing checksum" \
    exits_with 0 "no SHA-256" ctl snapshot status "$dir/3.4.db"
check "database of a member" exits_with 0 "may be missing the latest writes*$contents, 4 leases" \
    restore 3.4.db --keep-revisions
check "database in use" exits_with 1 "stop etcd" \
    flock "$dir/3.4.db" "$build/pawld" --data-dir "$dir/restored2" --restore-from "$dir/3.4.db"
head -c 30000 "$dir/3.7.snapshot" >"$dir/cut"
check "file that is cut off" exits_with 1 "unexpected end of file" restore cut
check "a failed restore leaves no state.db" test ! -e "$dir/restored/member/state.db"

compressed=tests/e2e/etcdfiles/3.7.snapshot.gz
restore_from() { # SOURCE FILE: the file comes through a pipe, as standard input
    rm -rf "$dir/restored"
    "$build/pawld" --data-dir "$dir/restored" --restore-from "$1" < <(cat "$2")
}
check "compressed file" exits_with 0 "$contents" restore_from "$compressed" /dev/null
check "standard input" exits_with 0 "$contents" restore_from - "$dir/3.7.snapshot"
check "compressed pipe" exits_with 0 "$contents" restore_from /dev/stdin "$compressed"
check "the temporary copy of a pipe is removed" prints_exactly '' find "$dir/restored" -name 'restoring*'
check "empty pipe" exits_with 1 "standard input: the file is empty" restore_from - /dev/null
check "pipe that is cut off" exits_with 1 "unexpected end of file" restore_from - "$dir/cut"
head -c -4 "$compressed" >"$dir/cut.gz"
check "gzip data that is cut off" exits_with 1 "truncated gzip data" restore cut.gz
check "the restore can be retried there" exits_with 0 "$contents" \
    "$build/pawld" --data-dir "$dir/restored" --restore-from "$compressed"

RESTORE="--restore-from $dir/3.4.snapshot" start "$dir/pawld" one
check "a default restore raises the revision" test "$(ctl get a -w json | jq .header.revision)" -gt 1000000
check "a default restore orphans the leases" \
    exits_with 7 "orphaned*job/$holder_lease*orphaned*job/$waiter_lease" ctl lock-check job "$holder_token"

RESTORE="--restore-from $dir/3.7.snapshot --keep-revisions" start "$dir/pawld" one two three
is_unchanged "etcd 3.7 to pawl"
check "--keep-revisions logs a warning" grep -q "tokens will be reused" "$dir/one.log"
check "the holder keeps its token" quietly ctl lock-check job "$holder_token"
check "the waiter is still waiting" \
    exits_with 7 "waits*job/$waiter_lease" ctl lock-check job "$waiter_token"
check "times are not known" exits_with 1 "have no timestamps" ctl get a --at 1h
auth_token=$(at one log_in root root)
check "a token is valid at each member" exits_with 0 '"count":"1"' post kv/range '{"key": "YQ=="}'

# ---- from pawl ---------------------------------------------------------------

ctl guard add /guarded/ job >/dev/null
session=$(at one post lease/grant '{"TTL": 3600}' -i |
    sed -n 's/^grpc-metadata-pawl-session: \([0-9a-f.]*\).*/\1/p')
delete_once() {
    at one post kv/deleterange '{"key": "eA=="}' -H "pawl-session: $session" -H 'pawl-sequence: 64'
}
check "a session works" exits_with 0 '"header"' delete_once
check "a role name that etcd cannot load is rejected" exits_with 1 UTF-8 ctl role add $'caf\xe9'
check "a user name that is too long for etcd is rejected" \
    exits_with 1 32768 ctl user add --no-password "$(printf %032769d 0)"
ctl snapshot save "$dir/backup" >/dev/null

RESTORE="--restore-from $dir/backup --keep-revisions" start "$dir/pawld" one
is_unchanged "pawl to pawl"
check "the guard is restored" exits_with 0 /guarded/ ctl guard list
auth_token=$(at one log_in root root)
check "a session does not survive" exits_with 0 "unknown session" delete_once
ctl lease revoke "$holder_lease" >/dev/null
check "the waiter gets the lock" quietly ctl lock-check job "$waiter_token"

member_stop "$dir" one TERM
cluster_stop "$dir"
check "state.db of a member" exits_with 0 "may be missing the latest writes" restore one.data/member/state.db
check "state.db through a pipe" \
    exits_with 0 "may be missing the latest writes" restore_from - "$dir/one.data/member/state.db"
mapfile -t command <"$dir/one.command"
check "etcd does not start in the directory" exits_with 1 "member/snap" \
    timeout 120 etcd "${command[@]:1}"
check "installers see data" test -d "$dir/one.data/member/wal"
mkdir -p "$dir/marked/member"
cp -R "$dir"/one.data/member/{snap,wal} "$dir/marked/member"
check "the marker alone is no data of etcd" \
    quietly "$build/pawld" --data-dir "$dir/marked" --restore-from "$dir/backup"

start "$dir/etcd" one
is_unchanged "pawl to etcd"
ctl put new 1 >/dev/null
ctl snapshot save "$dir/through" >/dev/null
check "pawl's bucket is ignored after etcd has written to the file" \
    exits_with 0 "\"/guarded/\"*not restored*revision $((revision + 1)), $((n_keys + 1)) keys" \
    restore through --keep-revisions
check "the outdated guard is not restored" \
    test "$(sqlite3 "$dir/restored/member/state.db" 'SELECT count(*) FROM guards')" = 0
