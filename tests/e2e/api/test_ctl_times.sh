#!/usr/bin/env bash
# test_ctl_times.sh - the TTLs and timeouts of pawlctl.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
cluster_up pawld one

lease_of() { ctl get "$1" -w json | jq -r '.kvs[0].lease // 0'; }
has_ttl() { prints "TTL($2s)" ctl lease timetolive "$(printf %x "$(lease_of "$1")")"; } # KEY SECONDS

check "put --ttl stores a key" prints_exactly OK ctl put short v --ttl 2s
check "the key expires" until_true value_is short ''
check "it can be fenced" \
    quietly ctl lock job -- pawlctl --command-timeout 100s put k v --fenced --ttl 1h
check "the key outlives the lock" has_ttl k 3600
check "a stale token is rejected" exits_with 7 token ctl put k w --ttl 2h --fence-key job/1 --fence-token 1
quietly ctl put k w --ignore-lease
check "--ignore-lease keeps the expiry" has_ttl k 3600
quietly ctl put k w
check "a plain put removes it" prints_exactly 0 lease_of k
for flag in --lease=7 --ignore-lease; do
    check "--ttl excludes $flag" exits_with 2 'cannot be used with' ctl put k v --ttl 1h $flag
done

for name in PAWLCTL_{COMMAND,DIAL}_TIMEOUT; do
    check "$name must be a time" exits_with 2 "$name: invalid value" env "$name=soon" pawlctl get k
    check "$name may be empty" quietly env "$name=" pawlctl version
done
dead=(pawlctl --endpoints "unix://$dir/missing" get k)
check "the variable sets the timeout" \
    exits_with 124 '' env PAWLCTL_COMMAND_TIMEOUT=1h timeout 7 "${dead[@]}"
check "the flag overrides it" \
    exits_with 5 '' env PAWLCTL_COMMAND_TIMEOUT=1h timeout 100 "${dead[@]}" --command-timeout 100ms

# strace shortens the 30 days between renewals to 0.2 s.
disable_leak_check
read -r _ lease _ < <(ctl lease grant $((90 * 86400)))
strace -qq -o /dev/null -e inject=clock_nanosleep:retval=0:delay_enter=200000 \
    pawlctl lease keep-alive "$lease" >"$dir/keep.log" 2>&1 &
keeper=$!
require "a lease of 90 days is renewed" until_true logged keep keepalived
member_stop "$dir" one
sleep 7 # the command timeout passes; nothing must happen
member_restart "$dir" one
quietly ctl lease revoke "$lease"
wait $keeper
check "keep-alive outlasts an outage, and ends with the lease" logged keep 'lease not found'
