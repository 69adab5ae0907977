#!/usr/bin/env bash
# test_hostile_callers.sh - the known attacks of tests/hostile/containers.py.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

check "a member with 128 MiB serves clients while callers stop halfway" \
    tests/hostile/containers.py "$build"
