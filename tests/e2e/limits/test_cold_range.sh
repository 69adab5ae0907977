#!/usr/bin/env bash
# test_cold_range.sh - keepalives, locks and elections go on while the disk does
# not answer the read of a cold value for another client's range.
#
# B says where pawld was built (build/release).
set -u
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
# shellcheck source=tests/e2e/lib/slowdisk.bash
. tests/e2e/lib/slowdisk.bash
test_begin

encode() { printf %s "$1" | base64 -w 0; }
post() { curl -sf -m "${PATIENCE_S:-120}" "http://$endpoint/v3/$1" -d "$2"; }
returns() { [[ $(post "$2" "$3") == *"$1"* ]]; } # TEXT METHOD REQUEST
cache_is_empty() { curl -s -m 60 "http://$endpoint/metrics" | grep -x 'pawl_value_cache_bytes 0' >/dev/null; }

clean_up() { stall_reads one ''; }

slowdisk_program "$dir/member"
member_flags=(--value-cache-bytes 1 --heartbeat-interval 20 --election-timeout 200)
cluster_start "$dir" "$dir/member" one
endpoint=$(cat "$dir/endpoints")
until_true returns TTL lease/grant '{"TTL":6000}' || exit

value=$(encode "$(printf 'long-value-%020000d' 7)")
cold=$(encode cold) lock=$(encode l) election=$(encode e)
post kv/put '{"key":"'"$cold"'","value":"'"$value"'"}' >/dev/null
post lease/grant '{"TTL":6000,"ID":1}' >/dev/null
leader=$(post election/campaign '{"name":"'"$election"'","lease":1,"value":"'"$value"'"}' | jq -c .leader)
check "the cache becomes empty" until_true cache_is_empty

stall_reads one history
curl -sf -m 600 "http://$endpoint/v3/kv/range" -d '{"key":"'"$cold"'"}' >"$dir/range" &
range=$!
check "the range waits for the disk" until_true read_waits one
check "the member logs the stall" until_true grep -q 'stalled: a read' "$dir/one.log"
# All later entries wait for this one, so it must not wait for the range.
check "an entry compares the same cold value" returns '"succeeded":true' kv/txn \
    '{"compare":[{"key":"'"$cold"'","target":"VALUE","value":"'"$value"'"}],
    "success":[{"request_put":{"key":"YQ=="}}]}'
check "a lease is renewed" returns '"TTL":"6000"' lease/keepalive '{"ID":1}'
check "a lock is acquired" returns "$(encode l/1)" lock/lock '{"name":"'"$lock"'","lease":1}'
check "the lock is released" returns header lock/unlock '{"key":"'"$(encode l/1)"'"}'
check "Leader returns a long value" returns "$value" election/leader '{"name":"'"$election"'"}'
check "the leader resigns" returns header election/resign '{"leader":'"$leader"'}'
check "a campaign wins" returns leader election/campaign '{"name":"'"$election"'","lease":1}'
check "the range still waits" read_waits one
stall_reads one ''
wait "$range"
check "the range returns the value" grep -qF "$value" "$dir/range"
