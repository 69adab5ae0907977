#!/usr/bin/env bash
# test_waiting.sh - the client port of a member that has not started yet, with TLS.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

# responds PATH PATTERN: body and status of n1.
responds() {
    # shellcheck disable=SC2053 # a pattern
    [[ $(http "$1" -w ' %{http_code}' "${@:3}") == $2 ]]
}

ends_by_signal() {
    : >"$dir/n1.log"
    member_stop "$dir" n1 TERM && logged n1 "received signal"
}

# etcdctl sends its put to any member that accepts its connection.
writes_succeed() {
    for _ in {1..24}; do
        "$@" put key value &>/dev/null || return
    done
}

# ---- it waits for the other initial members ---------------------------------

cluster_use_tls "$dir"
openssl rand -hex 32 >"$dir/secret" # for the rejoin
member_flags+=(--cluster-secret-file "$dir/secret" --snapshot-catchup-entries 15 --snapshot-bytes-per-second 1024)
cluster_start "$dir" true n1 n2 n3 # only writes the flags
sed -i "1c $build/pawld" "$dir"/n?.command
IFS=, read -r n1 n2 n3 <"$dir/endpoints"
n1=https://$n1 n2=https://$n2 n3=https://$n3
use_endpoints "$n1"
member_restart "$dir" n1

reason='this member is starting: waiting for all members of --initial-cluster: 1 of 3 '
check "not ready" until_true responds /readyz "*$reason* 503"
check "alive" responds /livez 'ok? 200'
check "not healthy" responds /health '{"health":"false","reason":"'"$reason"'*"}? 503'
check "JSON API" responds /v3/kv/range "*not applied: $reason* 503" -d '{}'
check "endpoint status" fails_with "$reason" pawlctl endpoint status
check "TLS" fails curl -s -m 60 --cacert "$ETCDCTL_CACERT" "$n1/livez"
check "the log has the progress" until_true logged n1 "info  $reason"
check "signal while it waits for members" ends_by_signal

for name in n1 n2 n3; do
    member_restart "$dir" "$name"
done
check "ready after the start" until_true responds /readyz 'ok? 200'

# ---- its main thread waits for a file ----------------------------------------

check "the others are ready" until_true at "$n2,$n3" is_healthy
member_stop "$dir" n1
lock_state n1
member_restart "$dir" n1

check "waits for the file" until_true fails_with "to unlock state.db" pawlctl endpoint status
check "alive meanwhile" responds /livez 'ok? 200'
check "a leader remains" until_true at "$n2,$n3" is_healthy
check "pawlctl uses another member" writes_succeed at "$n1,$n2" ctl
check "etcdctl uses another member" writes_succeed etcdctl --endpoints "$n1,$n2"
check "signal while it waits for the file" ends_by_signal

# ---- it has no data, and receives a snapshot slowly --------------------------

at "$n2,$n3" ctl endpoint hashkv >/dev/null # writes state.db: the logs are compacted
rm -r "$dir/n1.data"
member_restart "$dir" n1

check "status has the progress" until_true prints "receiving a snapshot: " pawlctl endpoint status
check "so has /readyz" until_true responds /readyz '*receiving a snapshot: * 503'
check "alive without data" responds /livez 'ok? 200'
