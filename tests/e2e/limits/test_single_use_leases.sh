#!/usr/bin/env bash
# test_single_use_leases.sh - puts with a TTL neither pile up leases nor keep anybody from a lock.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

member_flags=(--bcrypt-cost 4 --client-memory-bytes 33554432)
cluster_up pawld n1 n2 n3
require "users are set up" cluster_enable_auth
export PAWLCTL_COMMAND_TIMEOUT=100s

leases_are() { prints_exactly "$1" eval 'pawlctl lease list | grep -cE "^[0-9a-f]{16}"'; }

own=$(pawlctl lease grant 1h | awk '{ print $2 }')
pawlctl put /app/own 1 --lease "$own" >/dev/null
pawlctl del /app/own >/dev/null
for name in n1 n2 n3 n1 n2 n3; do
    require "a user refreshes a key at $name" at "$name" quietly pawlctl --user app:app put /app/seen "$name" --ttl 24h
done
check "the key needs one lease, beside the one that a program has granted" until_true leases_are 2
check "and has its last value" value_is /app/seen n3
check "the program's own lease is still there" quietly pawlctl lease timetolive "$own"
pawlctl put /app/gone 1 --ttl 24h >/dev/null
pawlctl del /app/gone >/dev/null
pawlctl put /app/seen permanent >/dev/null
check "a delete and a plain put free a lease too" until_true leases_are 1
check "the permanent key stays" value_is /app/seen permanent

# ---- leases that still have a key, or never had one ------------------------------------

# These grants exceed the share of the user.
token=$(at n1 log_in app app)
at n1 post 'lease/grant?[1-9000]' '{"TTL": 86400}' --parallel --parallel-max 20 \
    -H "Authorization: $token" -H 'Pawl-Single-Use: true' >/dev/null 2>&1
check "at the limit, a put with a TTL is rejected" \
    fails_with 'too many leases' at n1 pawlctl --user app:app put /app/k 1 --ttl 24h --command-timeout 5s
check "but the same user gets a lock" quietly at n1 pawlctl --user app:app lock /app/job --try -- true
