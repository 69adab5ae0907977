#!/usr/bin/env bash
# test_metrics.sh - the values of the metrics that need real disks or peers, and the alert
# rules on the series that real members export.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/alerts.bash
test_begin

call() { quietly post "$@" -f; }
put_large() { quietly ctl put "$1" <"$dir/large"; }
id_of() { ctl member list | awk -F ', ' -v name="$1" '$3 == name { print $1 }'; }
lead() { until_true quietly at "$(<"$dir/endpoints")" pawlctl move-leader "$1"; }

# Prints each metric or label that a rule uses, but that the series in FILE do not have.
unknown_names() { # FILE
    perl -0777 -e '
        my ($series, $rules) = (scalar <>, scalar <>);
        for (split /- alert: /, $rules) {
            my $own = "";
            for my $name (/(\w+)\{job/g) {
                $series =~ /^$name\{.*/m ? $own .= $& : print "$name\n";
            }
            my @labels = (/\$labels\.(\w+)/g, /(\w+)(?:=|!=|=~|!~)"/g, /"\$1", "(\w+)"/g,
                map { split /, / } /\b(?:on|by) \((.*?)\)/g);
            print "$_\n" for grep { $own !~ /[{,]$_=/ } @labels;
        }' "$1" examples/alerts.yml
}

preload slowdisk
export PAWL_DISK_RESERVE_BYTES=1048576 PAWL_HEARTBEAT_INTERVAL=50 PAWL_ELECTION_TIMEOUT=500
head -c 1000000 /dev/urandom >"$dir/large"

# ---- the files and the cache of one member ---------------------------------------

begin=$EPOCHSECONDS
member_flags=(--value-cache-bytes 4000000 --quota-memory-bytes 50000000 --quota-backend-bytes 40000000)
cluster_up "$dir/member" one
check_metric etcd_server_leader_changes_seen_total 'v == 1'
check_metric pawl_data_memory_quota_bytes 'v == 50000000'
check_metric pawl_value_cache_limit_bytes 'v == 4000000'
check_metric pawl_value_cache_bytes 'v == 0'
put_large k0
quietly ctl get k0
check_metric pawl_value_cache_bytes 'v >= 1000000 && v < 1100000'
check_metric pawl_value_cache_hits_total 'v == 1'
check_metric pawl_value_cache_misses_total 'v == 0'
for i in {1..19}; do
    put_large "k$i"
done
check_metric etcd_mvcc_db_total_size_in_use_in_bytes 'v > 20000000 && v < 21000000'
check_metric etcd_mvcc_db_total_size_in_bytes 'v > 20000000 && v < 21000000'
check_metric etcd_server_quota_backend_bytes 'v >= 40000000 && v < 42000000'
check_metric pawl_value_cache_bytes 'v <= 4000000'
quietly ctl get k1
check_metric pawl_value_cache_misses_total 'v == 1'
check_metric pawl_value_cache_hits_total 'v == 1'

# This client watches from the first revision, and reads nothing.
request='{"create_request":{"key":"aw==","range_end":"bA==","start_revision":1}}'
exec {watch}<>"/dev/tcp/${PAWLCTL_ENDPOINTS/://}"
printf 'POST /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n%s' ${#request} "$request" >&$watch
check_metric etcd_debugging_mvcc_slow_watcher_total 'v == 1'
exec {watch}>&-
check_metric etcd_debugging_mvcc_slow_watcher_total 'v == 0'

quietly ctl del k --prefix
quietly ctl compaction "$(revision)"
check_metric etcd_mvcc_db_total_size_in_use_in_bytes 'v < 1000000'
check_metric pawl_last_scrub_timestamp_seconds "v >= $begin - 1 && v <= $EPOCHSECONDS + 120"

log_s=$(metric etcd_disk_wal_fsync_duration_seconds_sum)
state_s=$(metric etcd_disk_backend_commit_duration_seconds_sum)
delay_syncs one 400
call kv/put '{"key":"YQ=="}'
check_metric etcd_disk_wal_fsync_duration_seconds_sum "v >= $log_s + 0.4 && v < 400"
check_metric etcd_disk_backend_commit_duration_seconds_sum "v >= $state_s + 0.4 && v < 400"
delay_syncs one 0
stall_syncs one 1
call kv/put '{"key":"YQ=="}' &
check_metric pawl_disk_stalled 'v == 1'
check "an alert reports the stalled disk of a single member" until_true alert_fires one PawlDiskStalled
stall_syncs one 0
check_metric pawl_disk_stalled 'v == 0'

# ---- the audit log ---------------------------------------------------------------

put_with_audit_log() { # FILE
    restart one --audit-log "$1"
    until_true quietly http /readyz -f
    call kv/put '{"key":"YQ=="}'
}
put_with_audit_log "$dir/audit"
check_metric pawl_audit_requests_total 'v == 1'
check_metric pawl_audit_lost_total 'v == 0'
put_with_audit_log /dev/full
check_metric pawl_audit_lost_total 'v == 1'
check_metric pawl_audit_requests_total 'v == 0'
cluster_stop "$dir"

# ---- certificates ----------------------------------------------------------------

cluster_use_tls "$dir"
cluster_up pawld secure
expiry=$(date +%s -d "$(openssl x509 -enddate -noout -in "$PAWL_CERTS/server.crt" | cut -d = -f 2)")
check_metric "pawl_tls_certificate_expiry_timestamp_seconds{port=\"client\",file=\"$PAWL_CERTS/server.crt\"}" \
    "v == $expiry"
scrape secure >"$dir/series"
cluster_stop "$dir"
unset ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY
scheme=http

# ---- three voters and a read replica ----------------------------------------------

# The long election timeout keeps n1 the leader on a busy machine.
member_flags=(--election-timeout 5000)
cluster_up pawld n1 n2 n3
until_true replica_start "$dir" pawld pawlctl replica 2>>"$dir/client.log"
all="n1 n2 n3 replica"
n1=$(id_of n1) n2=$(id_of n2) n3=$(id_of n3)
lead n2
use_endpoints n1
until_true is_healthy
changes=$(metric etcd_server_leader_changes_seen_total)
lead n1
check_metric etcd_server_leader_changes_seen_total "v == $changes + 1"
check_metric "etcd_server_id{server_id=\"$n1\"}" 'v == 1'
check_metric etcd_server_is_leader 'v == 1'
at n2 check_metric etcd_server_is_leader 'v == 0'
at n2 check_metric etcd_server_has_leader 'v == 1'
check_metric etcd_server_is_learner 'v == 0'
at replica check_metric etcd_server_is_learner 'v == 1'

put_large k
check_metric "etcd_network_peer_sent_bytes_total{To=\"$n2\"}" 'v > 1000000 && v < 2000000'
check_metric "etcd_network_peer_received_bytes_total{From=\"$n2\"}" 'v > 0 && v < 1000000'
at n2 check_metric "etcd_network_peer_received_bytes_total{From=\"$n1\"}" 'v > 1000000 && v < 2000000'
check_metric "etcd_network_peer_round_trip_time_seconds_sum{To=\"$n2\"}" "v > 0 && v <= $SECONDS"
check_metric "etcd_network_active_peers{Local=\"$n1\",Remote=\"$n3\"}" 'v == 1'
check "no alert fires in a healthy cluster" until_true alerts_are "$all"
scrape n1 >>"$dir/series"
check "the alerts use only metrics and labels that exist" prints_exactly '' unknown_names "$dir/series"

PAWL_LOCK_KEY=l/1 PAWL_FENCING_TOKEN=2 check "a write with the token of a free lock is rejected" \
    at n2 fails_with 'token 2' ctl put --fenced a 1
at n2 check_metric pawl_fenced_writes_rejected_total 'v == 1'
until_true is_healthy # n1 has applied the entry too
check_metric pawl_fenced_writes_rejected_total 'v == 0'

member_stop "$dir" n3
check "an alert reports a dead voter that is not a target, although nothing is written" \
    until_true alerts_are "n1 n2 replica" PawlMemberLags
restart n3
check_metric "pawl_member_lag_entries{member=\"$n3\"}" 'v == 0'
check_metric "pawl_member_lag_seconds{member=\"$n3\"}" 'v == 0'
# The lag of a member that is down is based on its last periodic report.
reports_are_current() {
    post pawl/maintenance/clusterstats '{}' |
        jq -e '[.members[].stats.applied_index] | unique | length == 1' >/dev/null
}
require "n1 knows that all members have applied its log" until_true reports_are_current
failures_before=$(metric "etcd_network_peer_sent_failures_total{To=\"$n3\"}")
member_stop "$dir" n3
for i in 1 2 3; do
    call kv/put '{"key":"YQ=="}'
done
check_metric "pawl_member_lag_entries{member=\"$n3\"}" 'v == 3'
check_metric "pawl_member_lag_seconds{member=\"$n3\"}" 'v >= 1 && v < 120'
check_metric "etcd_network_active_peers{Local=\"$n1\",Remote=\"$n3\"}" 'v == 0'
check_metric "etcd_network_peer_sent_failures_total{To=\"$n3\"}" "v > $failures_before"
check "three alerts report a voter that is down" \
    until_true alerts_are "$all" PawlMemberDown PawlQuorumAtRisk PawlMemberLags
restart n3 --quota-backend-bytes 900000
check "an alert reports a full voter" until_true alerts_are "$all" PawlDatabaseNearlyFull

member_stop "$dir" n2
member_stop "$dir" n3
restart n1
check_metric etcd_server_has_leader 'v == 0'
check "an alert reports the lost leader" until_true alerts_are "$all" PawlMemberDown PawlQuorumAtRisk PawlNoLeader
