#!/usr/bin/env bash
# test_waiting.sh - the client port of a member that has not started yet, with TLS.
#
# B says where pawld was built (build/release).
set -u
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

ctl() { "$build/pawlctl" --endpoints "$@"; }

# responds PATH PATTERN: body and status of n1.
responds() {
    # shellcheck disable=SC2053 # a pattern
    [[ $(curl -s -m 60 -w ' %{http_code}' --cacert "$ETCDCTL_CACERT" \
        --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY" "${@:3}" "$n1$1") == $2 ]]
}

status_fails_with() {
    local output
    ! output=$(ctl "$n1" endpoint status 2>&1) && [[ $output == *"$1"* ]]
}

needs_a_certificate() {
    ! curl -s -m 60 --cacert "$ETCDCTL_CACERT" "$n1/livez"
}

is_healthy() { ctl "$1" endpoint health &>/dev/null; }

ends_by_signal() {
    : >"$dir/n1.log"
    kill "$(cat "$dir/n1.pid")" && until_true member_has_ended "$dir" n1 &&
        grep -q "stopping: signal" "$dir/n1.log"
}

# etcdctl sends its put to any member that accepts its connection.
writes_succeed() {
    for _ in {1..24}; do
        "$@" put key value &>/dev/null || return
    done
}

# ---- it waits for the other founding members ---------------------------------

cluster_use_tls "$dir" "$build/pawlctl"
member_flags+=(--snapshot-catchup-entries 15 --snapshot-bytes-per-second 1024)
cluster_start "$dir" true n1 n2 n3 # only writes the flags
sed -i "1c $build/pawld" "$dir"/n?.command
IFS=, read -r n1 n2 n3 <"$dir/endpoints"
n1=https://$n1 n2=https://$n2 n3=https://$n3
member_restart "$dir" n1

reason='this member is starting: waiting for all founding members: 0 of 2 '
check "not ready" until_true responds /readyz "*$reason* 503"
check "alive" responds /livez 'ok? 200'
check "not healthy" responds /health '{"health":"false","reason":"'"$reason"'*"}? 503'
check "JSON API" responds /v3/kv/range "*not applied: $reason* 503" -d '{}'
check "endpoint status" status_fails_with "$reason"
check "TLS" needs_a_certificate
check "signal while it waits for members" ends_by_signal

for name in n1 n2 n3; do
    member_restart "$dir" "$name"
done
check "ready after the start" until_true responds /readyz 'ok? 200'

# ---- its main thread waits for a file ----------------------------------------

check "the others are ready" until_true is_healthy "$n2,$n3"
cluster_kill "$dir" n1
until_true member_has_ended "$dir" n1
coproc sqlite3 "$dir/n1.data/state.db"
echo "BEGIN IMMEDIATE; SELECT 'locked';" >&"${COPROC[1]}"
read -r _ <&"${COPROC[0]}"
member_restart "$dir" n1

check "waits for the file" until_true status_fails_with "unlocks state.db"
check "alive meanwhile" responds /livez 'ok? 200'
check "a leader remains" until_true is_healthy "$n2,$n3"
check "pawlctl uses another member" writes_succeed ctl "$n1,$n2"
check "etcdctl uses another member" writes_succeed etcdctl --endpoints "$n1,$n2"
check "signal while it waits for the file" ends_by_signal

# ---- it has no data, and receives a snapshot slowly --------------------------

status_has() { [[ $(ctl "$n1" endpoint status 2>&1) == *"$1"* ]]; }

ctl "$n2,$n3" endpoint hashkv >/dev/null # writes state.db: the logs are compacted
rm -r "$dir/n1.data"
member_restart "$dir" n1

check "status has the progress" until_true status_has "receiving a snapshot: "
check "so has /readyz" until_true responds /readyz '*receiving a snapshot: * 503'
check "alive without data" responds /livez 'ok? 200'
