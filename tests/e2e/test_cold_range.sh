#!/usr/bin/env bash
# test_cold_range.sh - keepalives, locks and elections go on while the disk does
# not answer the read of a cold value for another client's range.
#
# B says where pawld was built (build/release).
set -u
cd "$(dirname "$0")/../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

encode() { printf %s "$1" | base64 -w 0; }
post() { curl -sf -m "${PATIENCE_S:-120}" "http://$endpoint/v3/$1" -d "$2"; }
returns() { [[ $(post "$2" "$3") == *"$1"* ]]; } # TEXT METHOD REQUEST
cache_is_empty() { curl -s -m 60 "http://$endpoint/metrics" | grep -x 'pawl_value_cache_bytes 0' >/dev/null; }

# history_stalled and history_waiting, in the struct of lib/slowdisk.h.
stall_ranges() { perl -e 'open(F, "+<", shift) or die; seek(F, 20, 0); print F pack("L", @ARGV)' "$dir/disk" "$1"; }
range_waits() { [ "$(od -An -tu4 -j24 -N4 "$dir/disk")" -gt 0 ]; }
clean_up() { stall_ranges 0; }

truncate -s 64 "$dir/disk"
cat >"$dir/member" <<END
#!/bin/bash
export PAWL_TEST_SLOWDISK=$dir/disk ASAN_OPTIONS=verify_asan_link_order=0
LD_PRELOAD=$build/tests/e2e/preload/slowdisk.so exec "$build/pawld" "\$@"
END
chmod +x "$dir/member"
member_flags=(--value-cache-bytes 1)
cluster_start "$dir" "$dir/member" one
endpoint=$(cat "$dir/endpoints")
until_true returns TTL lease/grant '{"TTL":6000}' || exit

value=$(encode "$(printf 'long-value-%020000d' 7)")
cold=$(encode cold) lock=$(encode l) election=$(encode e)
post kv/put '{"key":"'"$cold"'","value":"'"$value"'"}' >/dev/null
post lease/grant '{"TTL":6000,"ID":1}' >/dev/null
leader=$(post election/campaign '{"name":"'"$election"'","lease":1,"value":"'"$value"'"}' | jq -c .leader)
check "the cache becomes empty" until_true cache_is_empty

stall_ranges 1
curl -sf -m 600 "http://$endpoint/v3/kv/range" -d '{"key":"'"$cold"'"}' >"$dir/range" &
range=$!
check "the range waits for the disk" until_true range_waits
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
check "the range still waits" range_waits
stall_ranges 0
wait "$range"
check "the range returns the value" grep -qF "$value" "$dir/range"
