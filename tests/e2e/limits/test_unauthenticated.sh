#!/usr/bin/env bash
# test_unauthenticated.sh - the known attacks of tests/hostile/unauthenticated.py.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

check "floods without credentials cause no long event loop iteration" \
    tests/hostile/unauthenticated.py "$build" --connections 40 --seconds 1
