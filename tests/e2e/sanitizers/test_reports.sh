#!/usr/bin/env bash
# test_reports.sh - a sanitizer's report fails a test that ignores the output and the exit status
# of the process. Only builds with sanitizers run this test. Needs root.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/machines.bash

install "$build/tests/faulty" "$dir/bin"
boot n1

# shellcheck disable=SC2016 # for the other shell
ignores_failure() { scripts/run-sanitized sh -c '"$@" >/dev/null 2>&1; true' sh "$@"; }

check_report() { # SANITIZER TEXT
    check "$1: a report fails the test" fails_with "$2" ignores_failure "$dir/bin/faulty" "$1"
    check "$1: so does one from another user on a machine with its own environment" \
        fails_with "$2" ignores_failure "$dir/bin/ssh" "$(address_of n1)" \
        setpriv --reuid 901 --regid 901 --clear-groups faulty "$1"
}

check "a process may fail without a report" ignores_failure "$dir/bin/faulty"
check "a failed test fails without a report" fails scripts/run-sanitized false
check "this test runs under run-sanitized" prints log_path= printenv ASAN_OPTIONS
check "no test replaces the options of a sanitizer" \
    fails grep -rIP 'SAN_OPTIONS(=(?!"?\$)|",)' tests/e2e tests/lib.bash
if [[ $(sanitizer_flag) == *thread* ]]; then
    check_report thread 'data race'
else
    check_report address heap-buffer-overflow
    check_report leak 'detected memory leaks'
    check_report undefined 'signed integer overflow'
fi
