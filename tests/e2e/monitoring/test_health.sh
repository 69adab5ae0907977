#!/usr/bin/env bash
# test_health.sh - a member that serves reads and writes passes every health check,
# whatever is wrong with a minority. The probes in packaging/ use these checks.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

grpc_is_serving() {
    head -c 5 /dev/zero | http /grpc.health.v1.Health/Check --http2-prior-knowledge \
        -H 'Content-Type: application/grpc' --data-binary @- | od -An -tx1 | grep -q '08 01$'
}

passes_all_checks() {
    local path
    for path in health livez readyz; do
        quietly http "/$path" -f || return
    done
    grpc_is_serving && is_healthy && quietly pawlctl put a b &&
        quietly etcdctl --endpoints "$PAWLCTL_ENDPOINTS" endpoint health
}

# The member is checked only after it has noticed the fault.
stays_healthy() { # TEXT: a part of the problem's title
    check "n1 reports: $1" until_true prints "$1" post pawl/maintenance/clusterstats '{}'
    check "n1 is healthy although $1" until_true passes_all_checks
}

is_unhealthy() { # ALARM
    prints "ALARM $1" http /health && fails_with "$1 alarm" pawlctl endpoint health &&
        fails quietly post kv/put '{"key":"YQ=="}' -f
}

preload slowdisk
export PAWL_DISK_RESERVE_BYTES=1048576 PAWL_HEARTBEAT_INTERVAL=50 PAWL_ELECTION_TIMEOUT=500
cluster_up "$dir/member" n1 n2 n3
use_endpoints n1
head -c 500000 /dev/urandom >"$dir/large"
until_true quietly sh -c "pawlctl put large <$dir/large"

restart n3 --quota-backend-bytes=400000
stays_healthy 'n3 is out of space'
check "the full member is unhealthy" until_true at n3 is_unhealthy NOSPACE
restart n2 --quota-backend-bytes=400000
check "n1 is unhealthy if a majority is full" until_true is_unhealthy NOSPACE
restart n2 --quota-backend-bytes=0
restart n3 --quota-backend-bytes=0 --quota-memory-bytes=100
until_true prints 'quota-memory-bytes on n3' post pawl/maintenance/clusterstats '{}' || exit
check "the memory quota of n3 stops the writes of n1 too" until_true is_unhealthy NOSPACE
restart n3 --quota-memory-bytes=0
until_true at n3 passes_all_checks

id=$(at n3 post maintenance/status '{}' | jq .header.member_id)
for alarm in CORRUPT NOSPACE; do
    until_true quietly post maintenance/alarm "{\"action\":\"ACTIVATE\",\"memberID\":$id,\"alarm\":\"$alarm\"}" -f
    check "an operator's $alarm alarm for n3 stops the writes of n1 too" until_true is_unhealthy $alarm
    until_true quietly pawlctl alarm disarm
done

stall_syncs n3 1
quietly ctl put a b
stays_healthy 'disk on n3 is stalled'
stall_syncs n3 0
rm -r "$dir/n3.data"
stays_healthy 'files of n3 were deleted'
cluster_kill "$dir" n3 STOP
stays_healthy 'n3 is not responding'
member_stop "$dir" n3
stays_healthy 'n3 is not responding: Connection refused'
