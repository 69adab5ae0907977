#!/usr/bin/env bash
# test_jobs.sh - the flags of `pawlctl lock` for cron jobs: --once-per and --leave-daemons.
# shellcheck disable=SC2016 # the commands in quotes run under the lock
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

clean_up() { xargs -a "$dir/daemons" kill; } 2>/dev/null

cluster_up pawld n1
cd "$dir" || exit

# ---- --once-per -----------------------------------------------------------------
# hourly TIME [COMMAND]: a machine whose clock shows that time in UTC starts the job.
hourly() {
    with_clock "2031-05-06 $1 UTC" pawlctl --command-timeout 100s \
        lock job --ttl 1h --once-per 1h -- sh -c "echo $1 >>runs; ${2:-}"
}
runs_are() { prints_exactly "$1" xargs -a runs; }

check "the command gets the start of its period" exits_with 4 2031-05-06T02:00:00Z \
    with_clock '2031-05-06 02:17:00 UTC' pawlctl --command-timeout 100s \
    lock job --ttl 1h --once-per 1h -- sh -c 'echo $PAWL_PERIOD >&2; exit 4'
check "a failure has the exit code of the command" exits_with 3 '' hourly 02:00:00 'exit 3'
check "the next machine tries again" exits_with 0 '' hourly 02:00:04
check "the third one skips the command" exits_with 0 'run of 2031-05-06T02:' hourly 02:50:00
check "the next period begins on the hour" exits_with 0 '' hourly 03:00:00
check "a machine that is late skips the previous period" exits_with 0 skipped hourly 02:00:00
check "a success far in the future is an error" exits_with 1 'is in the future' hourly 01:50:00
check "only these runs took place" runs_are '02:00:00 02:00:04 03:00:00'
check "a holder that has lost the lock fails" fails_with 'lock' hourly 04:00:00 \
    'pawlctl --command-timeout 100s del "$PAWL_LOCK_KEY"'
check "its command has run" runs_are '02:00:00 02:00:04 03:00:00 04:00:00'
check "it records no success" prints 2031-05-06T03: ctl get job.succeeded
quietly ctl guard add job.succeeded job
check "the record is a fenced write" exits_with 0 '' hourly 05:00:00
quietly ctl guard remove job.succeeded
quietly ctl put job.succeeded 17
check "another value in the key is an error" exits_with 1 'does not contain a time' hourly 06:00:00

# ---- --leave-daemons ------------------------------------------------------------
starts_daemon='setsid sleep 1000 >/dev/null 2>&1 & echo $! >>daemons; exit 5'
for verb in lock elect; do
    check "$verb ends with its command" exits_with 5 '' timeout "${PATIENCE_S:-120}" \
        pawlctl --command-timeout 100s $verb agent --ttl 1h --leave-daemons -- sh -c "$starts_daemon"
    check "the lock is free" exits_with 3 '' ctl lock-check agent
    check "the daemon runs on" grep -qE '^State:\s+[RSD]' "/proc/$(tail -n 1 daemons)/status"
done
