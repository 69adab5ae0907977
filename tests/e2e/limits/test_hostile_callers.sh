#!/usr/bin/env bash
# test_hostile_callers.sh - the known attacks of tests/hostile/containers.py.
#
# B says where pawld was built (build/release).
set -u
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

if grep -qE '__[at]san_init' "$build/pawld"; then
    echo "skipped: a sanitizer needs more memory"
    check "the program exists" test -x "$build/pawld"
    exit
fi
check "a member with 128 MiB serves clients while callers stop halfway" \
    tests/hostile/containers.py "$build"
