#!/usr/bin/env bash
# test_cold_range.sh - keepalives, locks and elections go on while the disk does
# not answer the read of a cold value for another client's range.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

returns() { prints "$1" post "$2" "$3" -f; } # TEXT METHOD REQUEST

clean_up() { stall_reads one ''; }

preload slowdisk
member_flags=(--value-cache-bytes 1 --heartbeat-interval 20 --election-timeout 200)
cluster_up "$dir/member" one

value=$(encode "$(printf 'long-value-%020000d' 7)")
cold=$(encode cold) lock=$(encode l) election=$(encode e)
post kv/put '{"key":"'"$cold"'","value":"'"$value"'"}' >/dev/null
post lease/grant '{"TTL":6000,"ID":1}' >/dev/null
leader=$(post election/campaign '{"name":"'"$election"'","lease":1,"value":"'"$value"'"}' | jq -c .leader)
check "the cache becomes empty" until_true metric_is pawl_value_cache_bytes 0

stall_reads one history
post kv/range '{"key":"'"$cold"'"}' -m 600 >"$dir/range" &
range=$!
check "the range waits for the disk" until_true read_waits one
check "the member logs the stall" until_true grep -q 'stalled: the history thread' "$dir/one.log"
# All later entries wait for this one, so it must not wait for the range.
check "an entry compares the same cold value" returns '"succeeded":true' kv/txn \
    '{"compare":[{"key":"'"$cold"'","target":"VALUE","value":"'"$value"'"}],
    "success":[{"request_put":{"key":"YQ=="}}]}'
check "a lease is renewed" returns '"TTL":"6000"' lease/keepalive '{"ID":1}'
check "a lock is acquired" returns "$(encode l/1)" lock/lock '{"name":"'"$lock"'","lease":1}'
check "the lock is released" returns header lock/unlock '{"key":"'"$(encode l/1)"'"}'
check "Leader returns a large value" returns "$value" election/leader '{"name":"'"$election"'"}'
check "the leader resigns" returns header election/resign '{"leader":'"$leader"'}'
check "a campaign wins" returns leader election/campaign '{"name":"'"$election"'","lease":1}'
check "the range still waits" read_waits one
stall_reads one ''
wait "$range"
check "the range returns the value" grep -qF "$value" "$dir/range"
