#!/usr/bin/env bash
# test_go_client.sh - a member that cannot serve does not fail the writes of etcd's Go client.
# ETCDCTL names another etcdctl than the installed one.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

go_client() { # ENDPOINTS ARGUMENT...
    "${ETCDCTL:-etcdctl}" --dial-timeout 100s --command-timeout 100s --endpoints "$@"
}

# Each process begins at a random one of the members that it has connected to.
writes_succeed() {
    for _ in {1..24}; do
        capture go_client "$(endpoint n1),$(endpoint n2)" put key value || return
    done
}

n1_reports() { until_true prints "$1" at n1 http '/readyz?verbose'; }
all_are_healthy() { until_true is_healthy; }
others_write() { until_true quietly at n2 pawlctl put key value; }

preload slowdisk
member_flags+=(--heartbeat-interval 50 --election-timeout 500)
member_flags+=(--snapshot-catchup-entries 15 --snapshot-bytes-per-second 1024)
cluster_up "$dir/member" n1 n2 n3

# ---- all members are starting ------------------------------------------------

for name in n1 n2 n3; do
    member_stop "$dir" "$name"
    stall_syncs "$name" 1
    restart "$name"
done
require "the start waits for the disk" n1_reports "is starting"
go_client "$PAWLCTL_ENDPOINTS" user add alice:secret &>"$dir/user.log" &
client=$!
sleep 4 # the client would use up its 100 attempts in 2.5 s
for name in n1 n2 n3; do
    stall_syncs "$name" 0
done
check "a write waits for a cluster that starts" wait "$client"
require "the cluster has started" all_are_healthy

# ---- one member cannot serve -------------------------------------------------

stall_syncs n1 1
others_write
require "the stall is noticed" n1_reports stalled
others_write
check "its disk is stalled" writes_succeed

restart n1
require "the start waits" n1_reports "is starting"
check "it is starting" writes_succeed

at n2 ctl endpoint hashkv >/dev/null # writes state.db, so the log is compacted
at n3 ctl endpoint hashkv >/dev/null
stall_syncs n1 0
require "the transfer begins" n1_reports "receiving a snapshot"
check "it receives a snapshot" writes_succeed

for name in n2 n3; do
    restart "$name" --snapshot-bytes-per-second 100000000
done
require "it has caught up" all_are_healthy
mv "$dir/n1.data" "$dir/moved"
require "the loss is noticed" n1_reports "deleted or moved"
others_write
check "its files are lost" writes_succeed
member_stop "$dir" n1
mv "$dir/moved" "$dir/n1.data"

# A wrong secret cuts it off from the other members.
(umask 077 && head -c 30 /dev/urandom | base64 >"$dir/secret")
restart n1 --cluster-secret-file "$dir/secret"
require "it finds no leader" until_true at n1 metric_is etcd_server_has_leader 0
check "it is partitioned" writes_succeed
