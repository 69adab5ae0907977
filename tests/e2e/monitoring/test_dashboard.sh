#!/usr/bin/env bash
# test_dashboard.sh - a real Prometheus reads /metrics of three members: each
# query of examples/grafana.json returns data, and so does each that etcd's own
# dashboard makes.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

# Does the query have a result? Two panels show events that have to go on: failed
# requests, and changes while Prometheus looks.
has_data() {
    ctl lease revoke 77 >/dev/null 2>&1
    curl -s -m 10 "http://$address/api/v1/query" --data-urlencode "query=$1" |
        jq -e '.status == "success" and (.data.result | length > 0)' >/dev/null
}

cluster_up pawld n1 n2 n3
address=127.0.0.1:$(free_ports 1)
jq -R '{global: {scrape_interval: "1s"}, scrape_configs: [{job_name: "pawl",
    static_configs: [{targets: split(",")}]}]}' \
    "$dir/endpoints" >"$dir/prometheus.yml" # JSON is YAML
server_start prometheus prometheus --config.file="$dir/prometheus.yml" \
    --storage.tsdb.path="$dir/tsdb" --web.listen-address="$address"
# The panel for the age of the newest backup needs a backup.
until_true quietly ctl snapshot save "$dir/backup.db"

# What the panels of etcd's own dashboard show (contrib/mixin/ in its repository). The last
# three are from other widely used dashboards.
etcd_queries() {
    sed "s/^/etcd's dashboard\t/" <<'END'
sum(etcd_server_has_leader)
sum(rate(grpc_server_started_total{grpc_type="unary"}[1m]))
sum(rate(grpc_server_handled_total{grpc_type="unary",grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[1m]))
sum(grpc_server_started_total{grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}) - sum(grpc_server_handled_total{grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"})
sum(grpc_server_started_total{grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}) - sum(grpc_server_handled_total{grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"})
etcd_mvcc_db_total_size_in_bytes
histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[1m]))) > 0
histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket[1m]))) > 0
histogram_quantile(0.99, sum by (instance, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket[1m]))) > 0
process_resident_memory_bytes
rate(etcd_network_client_grpc_received_bytes_total[1m]) > 0
rate(etcd_network_client_grpc_sent_bytes_total[1m]) > 0
sum by (instance) (rate(etcd_network_peer_received_bytes_total[1m])) > 0
sum by (instance) (rate(etcd_network_peer_sent_bytes_total[1m])) > 0
rate(etcd_server_proposals_failed_total[1m])
etcd_server_proposals_pending
rate(etcd_server_proposals_committed_total[1m]) > 0
rate(etcd_server_proposals_applied_total[1m]) > 0
changes(etcd_server_leader_changes_seen_total[1d])
rate(etcd_network_peer_received_bytes_total{From!=""}[1m]) > 0
rate(etcd_network_peer_sent_bytes_total{To!=""}[1m]) > 0
etcd_server_client_requests_total{type="unary"} > 0
END
}

while IFS=$'\t' read -r title query; do
    query=${query//\$__rate_interval/1m}
    check "$title: $query" until_true has_data "${query//\$job/pawl}"
done < <(
    jq -r '.panels[] | .title as $title | .targets[]? | [$title, .expr]
        | join("\t")' examples/grafana.json
    etcd_queries
)

id=$(ctl member list | head -n 1 | cut -d, -f1)
for series in "sent_bytes_total{To=\"$id\"}" "received_bytes_total{From=\"$id\"}"; do
    check "the two other members have $series" until_true has_data "count(etcd_network_peer_$series) == 2"
done
