#!/usr/bin/env bash
# test_jobs.sh - the flags of `pawlctl lock` for cron jobs: --once-per and --leave-daemons.
# shellcheck disable=SC2016 # the commands in quotes run under the lock
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

clean_up() { xargs -a "$dir/daemons" kill; } 2>/dev/null

cluster_up pawld n1
cd "$dir" || exit
export TZ=UTC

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
check "the third one skips the command" exits_with 0 'a run that started at 2031-05-06T02:' hourly 02:50:00
check "the next period begins on the hour" exits_with 0 '' hourly 03:00:00
check "a machine that is late skips the previous period" exits_with 0 Skipping hourly 02:00:00
check "a success far in the future is an error" exits_with 1 'is in the future' hourly 01:50:00
check "only these runs took place" runs_are '02:00:00 02:00:04 03:00:00'
check "a holder that has lost the lock fails" fails_with 'lock' hourly 04:00:00 \
    'pawlctl --command-timeout 100s del "$PAWL_LOCK_KEY"'
check "its command has run" runs_are '02:00:00 02:00:04 03:00:00 04:00:00'
check "it records no success" prints 2031-05-06T03: ctl get job/succeeded
quietly ctl guard add job/succeeded job
check "the record is a fenced write" exits_with 0 '' hourly 05:00:00
quietly ctl guard remove job/succeeded
quietly ctl put job/succeeded 17
check "another value in the key is an error" exits_with 1 'does not contain a valid timestamp' hourly 06:00:00

stops_gracefully='trap "exit 0" TERM HUP; touch started; while :; do sleep 1; done'
for signal in TERM HUP; do
    rm -f started
    env --default-signal pawlctl --command-timeout 100s lock stopped --ttl 1h --once-per 1d -- \
        sh -c "$stops_gracefully" 2>stopped.log &
    until_true test -e started
    kill -s $signal $!
    check "a run that gets SIG$signal fails, although its command exits with 0" exits_with 1 '' await_exit $!
    check "it says why" logged stopped 'may run again in this period'
done
check "the next machine runs the job" prints_exactly ran ctl lock stopped --ttl 1h --once-per 1d -q -- echo ran

# ---- SIGHUP for a command that has no reload ------------------------------------
env --default-signal pawlctl --command-timeout 100s lock hangup --ttl 1h -- \
    sh -c 'setsid sh -c "echo \$\$ >>daemons; touch working; exec sleep 1000"; true' &
until_true test -e working
kill -s HUP $!
check "the worker of a command that dies of SIGHUP does not keep the lock" \
    until_true quietly ctl lock hangup --try -- true
: >daemons

# ---- time zones -----------------------------------------------------------------
start_in() { # ZONE LOCK PERIOD LOCAL_TIME: the job prints its period
    TZ=$1 with_clock "$4" pawlctl --command-timeout 100s \
        lock "$2" --ttl 1h --once-per "$3" --quiet -- printenv PAWL_PERIOD
}
each_runs_once() { # ZONE PERIOD LOCAL_TIME...
    local time lock=zone$((++n_locks))
    for time in "${@:3}"; do
        prints_line "^${time% *}T" start_in "$1" "$lock" "$2" "$time" &&
            exits_with 0 'Skipping the command' start_in "$1" "$lock" "$2" "$time" || return
    done
}
n_locks=0
# These rules need no tzdata. In 2027, summer time lasts from March 28 to October 31.
athens=EET-2EEST,M3.5.0/3,M10.5.0/4 london=GMT0BST,M3.5.0/1,M10.5.0
days=(2027-03-{27..29} 2027-10-{30,31} 2027-11-01)
check "a daily job runs once a day in Athens" each_runs_once $athens 1d "${days[@]/%/ 02:00}"
check "a daily job runs once a day in London" each_runs_once $london 1d "${days[@]/%/ 00:00}"
check "a short night does not skip a period of 6h" each_runs_once $london 6h '2027-03-28 '{00,06,12}:00
check "an hourly job runs in both repeated hours" each_runs_once $london 1h '2027-10-31 01:00'{+0100,+0000}
check "a monthly job runs each month" each_runs_once $london 1d 2027-0{1..4}'-01 00:00'
for day in 2027-05-0{6,7}; do
    check "$day: Tokyo runs the job" prints_exactly "${day}T00:00:00" start_in JST-9 world 1d "$day 02:00"
    check "$day: Hawaii skips it" exits_with 0 'Skipping the command' start_in HST10 world 1d "$day 02:00"
done

# ---- --leave-daemons ------------------------------------------------------------
leaves_daemon() { # SUBCOMMAND LAST_COMMAND
    timeout "${WAIT_TIMEOUT_S:-120}" pawlctl --command-timeout 100s "$1" agent --ttl 1h --leave-daemons --quiet \
        -- sh -c 'setsid sleep 1000 >/dev/null 2>&1 & echo $! >>daemons; '"$2"
}
daemon_runs() { grep -qsE '^State:\s+[RSD]' "/proc/$(tail -n 1 daemons)/status"; }
for subcommand in lock elect; do
    check "$subcommand ends with its command, and warns" exits_with 0 'without the lock' leaves_daemon $subcommand true
    check "the lock is free" exits_with 3 '' ctl lock-check agent
    check "the daemon runs on" daemon_runs
    check "$subcommand warns after a failed command" exits_with 5 'killing them' leaves_daemon $subcommand 'exit 5'
    check "a failed command leaves no process" fails daemon_runs
    check "$subcommand warns after a killed command" exits_with 137 'killing them' leaves_daemon $subcommand 'kill -9 $$'
    check "a killed command leaves no process" fails daemon_runs
done
check "without a daemon, there is no warning" prints_exactly '' ctl lock agent --ttl 1h --leave-daemons -q -- true

# ---- permissions ----------------------------------------------------------------
require "authentication is enabled" cluster_enable_auth
for outcome in ran Skipping; do
    check "a user with only the lock's prefix: $outcome" exits_with 0 $outcome \
        with_clock '2031-05-06 02:00' env ETCDCTL_USER=app:app pawlctl --command-timeout 100s \
        lock /app --ttl 1h --once-per 1d -- echo ran
done
