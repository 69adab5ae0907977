#!/usr/bin/env bash
# test_doctor.sh - each finding of `pawlctl doctor` is provoked on real members, and its
# advice is followed. test_salvage, test_deleted_files, test_init and test_monitoring do that for
# a lost state.db, deleted files, a split brain and a broken link.
#
# ETCD says which etcd to run.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/alerts.bash
test_begin

# reports STATUS FILTER [FLAG...]: doctor exits with STATUS ("*": any), and jq's
# filter is true. With writes=yes, a write comes first.
reports() {
    [ -z "${writes:-}" ] || pawlctl put a b >>"$dir/put.log" 2>&1
    pawlctl doctor -w json --command-timeout 2s "${@:3}" >"$dir/doctor.log"
    # shellcheck disable=SC2053 # a pattern
    [[ $? == $1 ]] && jq -e "$2" "$dir/doctor.log" >/dev/null
}

# finds SEVERITY CHECK PATTERN [FLAG...]: doctor soon reports such a problem.
finds() {
    check "$1 $2: $3" until_true reports "$([ "$1" = error ] && echo 9 || echo '*')" \
        "any(.problems[]; .severity == \"$1\" and .check == \"$2\" and
            (.title | test(\"$3\")) and .advice != \"\")" "${@:4}"
}

# raises ALERT [TARGETS]: the fault that doctor has just found also raises this alert.
raises() { check "it raises $1" until_true alert_fires "${2:-n1 n2 n3}" "$1"; }

finds_only() { # STATUS CHECKS [FLAG...]
    check "exit code $1 with only: $2" until_true reports "$1" \
        "[.problems[].check] | join(\" \") == \"$2\"" "${@:3}"
}

# fixes REMEDY CHECKS [FLAG...]: soon all members respond, and these checks (a regular
# expression) find nothing.
fixes() {
    check "$1 fixes: $2" until_true reports '*' \
        "all(.problems[]; .check | test(\"^($2|member|quorum|start|endpoint|tls|access)$\") | not)" "${@:3}"
}

set_clock() { # SECONDS_AHEAD NAME...
    local name
    for name in "${@:2}"; do
        poke "$name.clock" 0 q "$1"
    done
}

restart_only_with() { # NAME [FLAG...]: the flags of earlier restarts are dropped
    cp -n "$dir/$1.command" "$dir/$1.first"
    cp "$dir/$1.first" "$dir/$1.command"
    restart "$@"
}

preload wallclock slowdisk
export PAWL_DISK_RESERVE_BYTES=1048576 PAWL_BCRYPT_COST=4 PAWL_HEARTBEAT_INTERVAL=50 PAWL_ELECTION_TIMEOUT=500
export PAWL_SNAPSHOT_CATCHUP_ENTRIES=1 # a new member needs a snapshot

# ---- a member that waits, and none ---------------------------------------------
mapfile -t ports < <(free_ports 5)
export PAWLCTL_ENDPOINTS=127.0.0.1:${ports[0]}
finds error endpoint 'Connection refused'
echo "a=http://127.0.0.1:${ports[1]},b=http://127.0.0.1:${ports[2]}" >"$dir/members"
member_start "$dir" pawld a "http://$PAWLCTL_ENDPOINTS" "http://127.0.0.1:${ports[1]}"
finds error start 'is starting: waiting for'
member_start "$dir" pawld b "http://127.0.0.1:${ports[3]}" "http://127.0.0.1:${ports[2]}"
fixes 'starting the members' 'endpoint|start'
cluster_stop "$dir"

# ---- two members that ran before they were configured ---------------------------
for i in 0 2; do
    echo "c$i=http://127.0.0.1:${ports[i + 1]}" >"$dir/members"
    member_start "$dir" pawld "c$i" "http://127.0.0.1:${ports[i]}" "http://127.0.0.1:${ports[i + 1]}"
    until_true pawlctl --endpoints "127.0.0.1:${ports[i]}" put a b >>"$dir/put.log" 2>&1
done
restart_only_with c0 "--initial-cluster=c0=http://127.0.0.1:${ports[1]},$(cat "$dir/members")"
finds warning flags 'on c0 lists c2 .*, which belongs to a different cluster'
check "the log has it too" until_true grep -q 'warn.*--initial-cluster lists c2' "$dir/c0.log"
restart_only_with c0
fixes 'correcting the flag' flags
cluster_stop "$dir"

# ---- a healthy cluster, of which one endpoint is given --------------------------
cluster_up "$dir/member" n1 n2 n3
use_endpoints n1
finds note backup 'since the members started'
set_clock $((2 * 86400 + 60)) n1 n2 n3
finds warning backup 'for at least 2 days'
until_true pawlctl --endpoints "$(endpoint n3)" snapshot save "$dir/backup" >>"$dir/put.log" 2>&1
finds_only 0 ''
check "the text for people" \
    until_true prints_line '^The cluster is healthy: 0 errors, 0 warnings.$' pawlctl doctor

# ---- a member that would start a new cluster without its data --------------------
own=--initial-cluster=$(cut -d, -f1 "$dir/members")
restart_only_with n1 "$own"
finds note flags 'on n1 lists no other member'
for state in existing wait; do
    restart_only_with n1 "$own" "--initial-cluster-state=$state"
    fixes "the state '$state'" flags
done
restart_only_with n1

# ---- versions, clocks and backups ----------------------------------------------
other=$(tr 0-9 9 <VERSION)
# The pattern skips symbol versions, such as LIBPROTOBUF_C_1.0.0.
perl -0pe "s/(?<!_)\Q$(cat VERSION)\E\0/$other\0/" "$build/pawld" >"$dir/n3.program"
chmod +x "$dir/n3.program"
# n3 has made the backup. The others learn of it from its next status report.
all_know_of_backup() {
    post pawl/maintenance/clusterstats '{}' | jq -e 'all(.members[]; .stats.backup_time)' >/dev/null
}
check "all members learn of the backup" until_true all_know_of_backup
restart_only_with n3
finds warning version "n3 $other"
finds_only 4 version # n3 has forgotten its backup, the others have not
rm "$dir/n3.program"
restart_only_with n3
fixes 'running one version' version
set_clock $((5 * 86400 + 600)) n1 n2 n3
finds warning backup 'for 3 days'
set_clock 0 n1 n3
set_clock 100 n2
finds warning clock 'n2 is (99|100) s ahead'
set_clock -100 n2
finds warning clock 'ahead of the clock on n2'
set_clock 0 n2
fixes 'setting the clock' clock

# ---- disks, space and memory ---------------------------------------------------
# Clients do not notice one slow disk, so doctor and the input of the alert PawlSlowDisk must.
has_slow_syncs() { # NAME
    local PAWLCTL_ENDPOINTS histogram=etcd_disk_wal_fsync_duration_seconds count
    PAWLCTL_ENDPOINTS=$(<"$dir/$1.endpoint")
    count=$(metric ${histogram}_count)
    [ "$(metric $histogram'_bucket{le="0.256"}')" -lt "$count" ]
}
delay_syncs n2 400
writes=yes finds warning disk 'n2 is slow'
check "the metrics of n2 show its slow disk" has_slow_syncs n2
stall_syncs n2 1
delay_syncs n2 0
writes=yes finds error disk 'n2 is stalled'
writes=yes finds warning lag 'n2 lags by'
raises PawlDiskStalled
raises PawlMemberLags
stall_syncs n2 0
writes=yes fixes 'a working disk' 'disk|lag'

# The value of a lock key counts for both quotas, although it is long.
head -c 1000000 /dev/zero >"$dir/large"
until_true curl -sf -o /dev/null "$PAWLCTL_ENDPOINTS/v3/lease/grant" -d '{"TTL":6000,"ID":7}'
until_true sh -c "pawlctl put large/7 --lease 7 <$dir/large" >>"$dir/put.log" 2>&1
restart_only_with n3 --quota-backend-bytes=1100000 --quota-memory-bytes=1100000
finds warning space 'n3 has nearly reached --quota-backend-bytes'
finds warning memory 'nearly reached --quota-memory-bytes on n3'
restart_only_with n3 --quota-backend-bytes=900000 --quota-memory-bytes=900000
finds error space 'n3 is out of space'
finds error memory 'has reached --quota-memory-bytes on n3'
raises PawlMemoryNearlyFull
restart_only_with n3 --quota-backend-bytes=2000000 --quota-memory-bytes=2000000
fixes 'raising the quotas' 'space|memory'
restart_only_with n3 --quota-backend-bytes=900000 --quota-memory-bytes=900000
finds error space 'n3 is out of space'
quietly ctl del large/7
quietly ctl compaction "$(revision)"
fixes 'deleting and compacting' 'space|memory'
check "writes work again" until_true quietly at n3 pawlctl put a b
restart_only_with n3

lock_state n1 'BEGIN; SELECT 1 FROM state WHERE 0 * applied_index'
grows_wal() { quietly ctl put large <"$dir/large" && logged n1 'a reader in .* is blocking checkpoints'; }
delay_ms_max=20 until_true grows_wal
finds warning reader 'reading state.db on n1'
unlock_states
fixes 'ending the reader' reader
quietly ctl compaction "$(revision)"

until_true curl -sf -o /dev/null "$PAWLCTL_ENDPOINTS/v3/maintenance/alarm" \
    -d '{"action":"ACTIVATE","memberID":"1","alarm":"CORRUPT"}'
finds error alarm CORRUPT
until_true pawlctl alarm disarm >>"$dir/put.log" 2>&1
fixes 'alarm disarm' alarm

# ---- open ports ----------------------------------------------------------------
peer=$(sed 's/.*n3=http:..127.0.0.1//' "$dir/members")
finds error endpoint 'is a peer port' --endpoints "http://127.0.0.1$peer"
finds error endpoint 'is a peer port' --endpoints "https://127.0.0.1$peer"
restart_only_with n3 "--listen-client-urls=http://0.0.0.0:${ports[3]}" "--listen-peer-urls=http://0.0.0.0$peer"
finds warning ports 'client port of n3 .* without authentication$'
finds note ports 'peer port of n3 is not protected by a cluster secret'
finds note endpoint 'n3 is unavailable' # at the URL that it advertises
check "the note advises no repair" grep -q 'The member is running' "$dir/doctor.log"
cluster_enable_auth || exit
finds warning ports 'client port of n3 .* in clear text$'
finds error access 'requires authentication' --user ''
finds error access 'rejected the login' --user app:wrong
export ETCDCTL_USER=app:app

# ---- members and quorum --------------------------------------------------------
restart_only_with n3
fixes 'any user' access
until_true quietly pawlctl --user root:root member add --peer-urls http://127.0.0.1:1
finds warning member ':1 has not started yet'
until_true quietly pawlctl --user root:root member remove "$(grep -oP 'member remove \K\w+' "$dir/doctor.log")"
fixes 'member remove' member
member_stop "$dir" n3
for name in n1 n2; do
    PAWL_SNAPSHOT_BYTES_PER_SECOND=30000 restart $name # the snapshot for n4 takes long
done
until_true pawlctl --user root:root member add --learner \
    --peer-urls "http://127.0.0.1:${ports[4]}" >>"$dir/put.log" 2>&1
finds warning member "${ports[4]} has not started yet"
sed -i "s|$|,n4=http://127.0.0.1:${ports[4]}|" "$dir/members"
cluster_state=existing member_start "$dir" "$dir/member" n4 "http://127.0.0.1:${ports[3]}" \
    "http://127.0.0.1:${ports[4]}"
finds warning lag 'is not ready: receiving a snapshot'
cluster_kill "$dir" n4
finds warning member 'n3 is not responding'
finds_only 9 'redundancy member member backup' --endpoints "$(cat "$dir/endpoints")"
cluster_kill "$dir" n2
finds error quorum 'has no leader.*no quorum: 1 of 3 voting members reachable.*n2' # the login fails
for name in n1 n2 n4; do
    restart $name
done
finds_only 9 'redundancy member backup' # the quorum is back, and n4 has its snapshot
mapfile -t more_ports < <(free_ports 2)
until_true quietly pawlctl --user root:root member replace n3 n5 --peer-urls "http://127.0.0.1:${more_ports[1]}"
sed -i "s|$|,n5=http://127.0.0.1:${more_ports[1]}|" "$dir/members"
cluster_state=existing member_start "$dir" pawld n5 "${more_ports[@]/#/http://127.0.0.1:}"
fixes 'member replace' 'redundancy|lag'
cluster_stop "$dir"
unset ETCDCTL_USER

# ---- TLS, with users; a member in a partition ----------------------------------
rm -r "$dir"/n?.{data,first}
cluster_use_tls "$dir"
set_validity "$PAWL_CERTS/server" "$PAWL_CERTS/ca" "-355 days" "10 days"
cluster_up "$dir/member" n1 n2 n3
use_endpoints n1
cluster_enable_auth || exit
unset ETCDCTL_USER # the certificate names root
finds warning certificate 'server.crt on n2 expires in (9|10) days'
set_clock $((13 * 86400 + 600)) n1 n2 n3
finds error certificate 'server.crt on n2 expired 3 days ago'
set_clock 0 n1 n2 n3
finds error tls 'requires a client certificate' --cert '' --key ''
finds error tls 'is not trusted' --endpoints "https://$PAWLCTL_ENDPOINTS" --cacert ''
finds error tls 'https://' --endpoints "http://$PAWLCTL_ENDPOINTS"
(cd "$PAWL_CERTS" && pawlctl cert renew server.crt) >>"$dir/put.log"
fixes 'cert renew, and the right flags' 'certificate|tls'
restart_only_with n2 "--advertise-client-urls=https://$(endpoint n2),https://pawl.example.org:2379"
finds warning certificate 'n2 is not valid for its advertised URL https://pawl.example.org'
(cd "$PAWL_CERTS" && pawlctl cert add-host server.crt pawl.example.org) >>"$dir/put.log"
fixes 'cert add-host' certificate --endpoints "$(<"$dir/endpoints")"
restart_only_with n2 "--listen-client-urls=https://0.0.0.0:$(endpoint n2 | cut -d : -f 2)"
fixes 'https:// with client certificates' ports
restart_only_with n2
head -c 32 /dev/urandom | base64 >"$dir/secret"
restart_only_with n1 "--cluster-secret-file=$dir/secret" # now the others reject it
finds_only 9 'redundancy secret quorum backup'
raises PawlMemberLags
raises PawlNoLeader
restart_only_with n2 "--cluster-secret-file=$dir/secret"
restart_only_with n3 "--cluster-secret-file=$dir/secret" "--listen-peer-urls=http://0.0.0.0:$(sed 's/.*://' "$dir/members")"
fixes 'one secret for all' 'secret|ports'
cluster_kill "$dir" n2
cluster_kill "$dir" n3
finds_only 9 'quorum member member backup'
check "no advice needs a quorum then" reports 9 'all(.problems[]; .advice | test("replace") | not)'
check "only advice that warns of a working quorum mentions recovery" \
    reports 9 'all(.problems[].advice; test("recovery") == test("may still have a quorum"))'
check "the text fits 80 columns" test "$(pawlctl doctor | wc -L)" -le 80
unset ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY
cluster_stop "$dir"

# ---- limits for clients --------------------------------------------------------
scheme=http
member_flags=(--client-memory-bytes $((32 << 20))) # 590 connections, and 16384 leases for an address
cluster_up pawld limited
with_700_connections() ( # COMMAND...
    for i in {1..700}; do
        exec {fd}<>"/dev/tcp/${PAWLCTL_ENDPOINTS/://}"
        printf 'POST /v3/maintenance/status HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 2\r\n\r\n{}' >&$fd
        read -r -u $fd || exit
    done
    "$@"
)
check_metric pawl_client_connections_rejected_total 'v == 0'
check "the log names the client" \
    with_700_connections until_true logged limited 'evicted.*127.0.0.1'
check_metric pawl_client_connections_rejected_total 'v >= 700 - 590 && v < 700'
finds warning limit 'closed client connections'
grant_many() { post 'lease/grant?[1-17000]' '{"TTL":6000}' --parallel 2>/dev/null | grep -c 'too many leases'; }
quietly grant_many
finds warning limit 'from 127.0.0.1 .*too many leases'
restart limited --client-memory-bytes $((128 << 20))
until_true is_healthy
check_equal "more client memory allows more leases" 0 "$(grant_many)"
check "it also allows more connections" with_700_connections is_healthy
check_metric pawl_client_connections_rejected_total 'v == 0'
fixes 'more client memory' limit
cluster_stop "$dir"

# ---- a small disk; two clusters ------------------------------------------------
echo "small=http://127.0.0.1:${ports[1]}" >"$dir/members"
member_flags=()
if unshare -rm true 2>/dev/null; then
    cat >"$dir/small" <<END
#!/bin/sh
mkdir "\$4"
exec unshare -rm sh -c 'mount -t tmpfs -o size=300m,nr_inodes=200 none "\$4" && exec pawld "\$@"' - "\$@"
END
    chmod +x "$dir/small"
    member_start "$dir" "$dir/small" small "http://127.0.0.1:${ports[0]}" "http://127.0.0.1:${ports[1]}"
    use_endpoints small
    until_true is_healthy
    disk=/proc/$(<"$dir/small.pid")/root$dir/small.data
    check_metric pawl_disk_free_bytes 'v > 280 * 2^20 && v < 300 * 2^20'
    fallocate -l 120M "$disk/other"
    check_metric pawl_disk_free_bytes 'v > 160 * 2^20 && v < 180 * 2^20'
    finds warning space 'small is nearly full'
    cat /dev/zero >>"$disk/other" 2>/dev/null
    finds error space 'small is out of space'
    raises PawlDatabaseNearlyFull small
    rm "$disk/other"
    fixes 'freeing space' space
    touch "$disk"/other{1..200} 2>/dev/null
    finds warning space 'small has few or no free inodes'
    rm "$disk"/other*
    fixes 'deleting files' space
else
    echo "skipped: a small disk needs a mount namespace"
    member_start "$dir" pawld small "http://127.0.0.1:${ports[0]}" "http://127.0.0.1:${ports[1]}"
fi

# ---- etcd ----------------------------------------------------------------------
cluster_start "$dir" "${ETCD:-etcd}" e1 e2
use_endpoints e1
finds_only 0 server
finds error cluster 'different clusters' --endpoints "$PAWLCTL_ENDPOINTS,127.0.0.1:${ports[0]}"
id=$(pawlctl endpoint status -w json | jq -r '.[0].Status.header.member_id')
curl -s -o /dev/null "$PAWLCTL_ENDPOINTS/v3/maintenance/alarm" \
    -d "{\"action\":\"ACTIVATE\",\"memberID\":\"$id\",\"alarm\":\"NOSPACE\"}"
finds error alarm NOSPACE
quietly ctl compaction "$(revision)"
quietly ctl defrag --cluster
quietly ctl alarm disarm
fixes 'compaction, defrag and alarm disarm' alarm
cluster_kill "$dir" e2
finds error quorum 'e1 has no leader'
finds error endpoint 'e2 is unavailable'
cluster_kill "$dir" e1
