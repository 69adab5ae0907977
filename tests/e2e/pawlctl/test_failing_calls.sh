#!/usr/bin/env bash
# test_failing_calls.sh - pawlctl where system calls fail, as they do under emulators, sandboxes and
# preloaded libraries. It must keep its promises about a job, or warn before it starts the job, or
# exit with an error. strace injects the failures into pawlctl and its supervisor, but not into the job.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
disable_leak_check
cluster_up pawld n1
cd "$dir" || exit

# The worker is a daemon in a session of its own, and ignores SIGTERM. It ends when the file `stay`
# is removed. The command starts it, and then waits for the same, or exits with the status $1.
cat >job <<'END'
trap '' TERM
echo started >&2
(setsid sh -c 'echo $$ >worker; while [ -e stay ]; do sleep 0.05; done' &)
until [ -s worker ]; do sleep 0.01; done
[ -z "$1" ] || exit "$1"
while [ -e stay ]; do sleep 0.05; done
END

clean_up() { rm -f "$dir"/*/stay; }

is_gone() { [[ $(ps -o stat= -p "$1") != [^Z]* ]]; } # PID
worker_is_gone() { [ ! -s worker ] || is_gone "$(<worker)"; }
worker_was_killed() { [ -s worker ] && worker_is_gone; }
has_exited() { [ -s status ]; }
has_started_or_exited() { [ -s worker ] || has_exited; }
is_held() { quietly ctl lock-check "$lock"; }
# shellcheck disable=SC2053 # the argument is a pattern
said() { capture cat said && [[ $printed == $1 ]]; } # GLOB

# start FAULT ARGUMENT... runs $program in a new directory. FAULT is a value of strace's --inject, or
# empty. The files `said`, `status` and `pid` get the standard error, exit status and pid of pawlctl.
program=pawlctl n_runs=0
start() {
    local tracer=()
    [ -z "$1" ] || tracer=(strace -DDD -fqq -b execve -o /dev/null -e "trace=${1%%:*}" -e "inject=$1")
    rm -f stay
    lock=run$((++n_runs))
    mkdir "$dir/$lock" && cd "$dir/$lock" && touch stay || exit
    {
        "${tracer[@]}" "$program" --command-timeout 100s "$2" "$lock" "${@:3}" 2>said &
        echo $! >pid
        wait $!
        echo $? >status
    } 2>/dev/null &
    until_true has_started_or_exited && until_true test -s pid
}

kill_supervisor() { pkill -KILL -x -P "$(<pid)" reaper; }
break_lock() { quietly ctl lock-break "$lock" --reason test; }

# ---- each call fails once, or always ---------------------------------------------------
# strace counts the calls of each process and thread separately.

# The lock is broken: the worker must be dead when pawlctl exits, unless pawlctl has said otherwise.
job_ends_with_its_lock() { # FAULT
    start "$1" lock -q --ttl 3600 -- sh ../job || return
    has_exited || break_lock
    until_true eval "has_exited || said '*pawlctl waits for*'" || return
    has_exited || rm stay
    until_true has_exited && [ "$(<status)" != 0 ] && said '*[Ee]rror*' &&
        { worker_is_gone || said 'Warning: cannot*started*' || said '*Error: cannot @(kill|find)*'; }
}

# The command fails and leaves its worker behind: pawlctl must not release the lock while the worker
# runs, and must not report a success.
lock_outlasts_its_job() { # FAULT
    start "$1" lock --ttl 3600 -- sh ../job 3 || return
    until_true eval "has_exited || said '*waiting for the processes*'" || return
    is_held || until_true has_exited
    is_held || worker_is_gone || said 'Warning: cannot*started*' || return
    rm stay
    until_true has_exited && { [ "$(<status)" = 3 ] || { [ "$(<status)" != 0 ] && said '*Error*'; }; }
}

# A question mark marks a call that some architectures do not have.
for call in prctl setsid setpgid getpgid kill wait4 '?poll,ppoll' signalfd4 sendto recvfrom \
    socketpair pipe2 getdents64 '?readlink,readlinkat' '?access,faccessat' close_range \
    timerfd_create timerfd_settime; do
    for when in 1 2 3 1+; do
        [[ $call:$when != @(sendto|recvfrom):1+ ]] || continue # no server would be reachable
        fault=$call:error=ENOSYS:when=$when
        check "$fault: the job ends with its lock" job_ends_with_its_lock "$fault"
        [[ $when == 3 ]] || check "$fault: the lock outlasts its job" lock_outlasts_its_job "$fault"
    done
done

# ---- what pawlctl says -----------------------------------------------------------------

runs_with() { # FAULT GLOB ARGUMENT...: the job runs, and this is all that pawlctl prints
    start "$1" "${@:3}" -- sh -c 'echo started >&2; exit 3' && said "$2" && [ "$(<status)" = 3 ]
}
while IFS='|' read -r fault warning; do
    check "$fault: the job runs after a warning" \
        runs_with "$fault:error=ENOSYS" "*Warning: cannot $warning: Function not implemented; *started" lock
done <<'END'
prctl|make pawlctl a subreaper
prctl|make the supervisor a subreaper
prctl|detach the supervisor from pawlctl
prctl|set the parent-death signal
setsid|detach the supervisor from pawlctl
getdents64|find processes in /proc
?readlink,readlinkat|find processes in /proc
kill|send signals
timerfd_create|create a timer
timerfd_settime|create a timer
END
check "elect warns too" runs_with kill:error=EPERM "Warning: cannot send*outlive the lock?started" elect
check "and so does register" runs_with kill:error=EPERM "Warning: cannot send*outlive pawlctl?started" register value
check "without a failure, there is no warning" runs_with '' started lock
for call in wait4 '?poll,ppoll' sendto recvfrom; do
    check "$call is retried after an interruption" runs_with "$call:error=EINTR:when=1" started lock
done

start signalfd4:error=ENOSYS lock -- sh ../job
check "without signalfd, pawlctl exits with an error" said "Error: cannot receive signals: signalfd: *"

start timerfd_create:error=EINVAL lock -q --ttl 3600 -- sh ../job
break_lock && until_true has_exited
check "without a timer, a running pawlctl still kills the job" worker_was_killed

start getpgid:error=ENOSYS lock -- sh -c 'echo $$ >worker; exec sleep 3600'
kill "$(<pid)"
until_true has_exited
check_equal "SIGTERM is forwarded although getpgid fails" 143 "$(<status)"

# ---- processes that cannot be killed, such as those of sudo ----------------------------

start kill:error=EPERM lock -q --ttl 3600 -- sh ../job
break_lock
check "after a loss, pawlctl names a process that it cannot kill" \
    until_true said "*Error: cannot kill process * of the command: Operation not permitted*"
sleep 2 # pawlctl tries again each second
check "it waits for that process, so that a loop does not start a second copy" fails has_exited
rm stay
until_true has_exited
check_equal "and then exits with 8" 8 "$(<status)"

start kill:error=EPERM lock -q --ttl 3600 -- sh ../job
break_lock
until_true said "*Error: cannot kill process *"
kill "$(<pid)"
until_true has_exited
check_equal "SIGTERM ends that wait, with the same exit code" 8 "$(<status)"

start kill:error=EPERM lock --ttl 3600 --leave-daemons -- sh ../job 3
until_true said '*waiting for the processes*'
check "the lock stays held for such a process of a failed command" is_held
rm stay
check "until it ends" until_true has_exited

start kill:error=EPERM lock -q --ttl 3600 -- sh ../job
kill_supervisor
until_true said '*supervisor process was killed*'
sleep 2 # pawlctl tries again each second
check "the lock also stays held for it after the supervisor was killed" is_held
rm stay
check "until it ends" until_true has_exited

# ---- pawlctl in place of its supervisor ------------------------------------------------

# inject FAULT attaches strace to the running pawlctl, but not to its supervisor.
inject() {
    strace -qq -o /dev/null -p "$(<pid)" -e "trace=${1%%:*}" -e "inject=$1" &
    until_true grep -qE 'TracerPid:\s+[1-9]' "/proc/$(<pid)/status"
}

for call in openat getdents64 '?readlink,readlinkat' kill; do
    start '' lock -q --ttl 3600 -- sh ../job
    inject "$call:error=ENOMEM:when=1" && kill_supervisor && until_true has_exited
    check "$call fails once after the supervisor was killed: the worker is killed" worker_was_killed
done

# Each process of this job starts the next one, and so is missed by a search that has begun.
echo 'echo $$ >>chain; sleep 0.005; [ ! -e stay ] || setsid sh ../chain & wait' >"$dir/chain"
printf '#!/bin/sh\nexec env --ignore-signal=CHLD pawlctl "$@"\n' >"$dir/without-sigchld"
chmod +x "$dir/without-sigchld"
# shellcheck disable=SC2016 # the job expands it
program=$dir/without-sigchld start '' lock -q --ttl 3600 -- sh -c 'echo $$ >worker; exec sh ../chain'
inject kill:delay_enter=20ms:when=1..3 && kill_supervisor && until_true has_exited
check "a job that keeps forking is killed although SIGCHLD was ignored" is_gone "$(tail -n 1 chain)"

start 'getdents64:error=ENOMEM:when=1+' lock -q --ttl 3600 -- sh ../job
break_lock
check "after a loss, pawlctl reports processes that it cannot find" until_true said "*Error: cannot find the remaining*"
rm stay
check "and exits when they have ended" until_true has_exited

start '' lock -q --ttl 3600 -- sh ../job
inject read:error=EIO && kill -USR1 "$(<pid)"
check "pawlctl exits if it cannot read its signals" until_true has_exited
check "and has killed the job" worker_was_killed

# ---- a kernel without CONFIG_PROC_CHILDREN ---------------------------------------------

# This copy of pawlctl looks for the files `children` under another name.
program=$dir/pawlctl
perl -0777 -pe 's,/children\0,/absent__\0,g' "$build/pawlctl" >"$program" && chmod +x "$program"
require "the copy differs" fails cmp -s "$build/pawlctl" "$program"
# The name of the worker's parent looks like the end of a name and a state in /proc/PID/stat.
cp /bin/sh "$dir/a) S 1 b"
# shellcheck disable=SC2016 # the job expands it
start '' lock -q --ttl 3600 -- "../a) S 1 b" -c \
    'trap "" TERM; setsid env --default-signal=TERM sh -c "echo \$\$ >worker; exec sleep 3600"; :'
kill "$(<pid)"
check "without lists of children, a grandchild gets SIGTERM" until_true worker_was_killed
start '' lock -q --ttl 3600 -- sh ../job
break_lock && until_true has_exited
check "and a daemon is killed with the lock" worker_was_killed
check "without a warning" said 'started?Error: the command was killed: the lock was lost*'

# strace stretches each scan of /proc to minutes, as if the machine had very many processes. The loss
# of the lock must interrupt the scans for SIGTERM, and the kill must not wait for a scan of its own.
start '' lock -q --ttl 3600 -- sh -c 'trap "" TERM; echo $$ >worker; while [ -e stay ]; do sleep 0.05; done'
supervisor=$(pgrep -x -P "$(<pid)" reaper)
strace -qq -o scans -p "$supervisor" -e trace=getdents64,openat -e inject=getdents64:delay_exit=20s:when=2+ &
slow_scans=$!
until_true grep -qE 'TracerPid:\s+[1-9]' "/proc/$supervisor/status"
kill "$(<pid)"
until_true grep -qs getdents64 scans && break_lock
check "a slow scan of /proc does not delay the kill" until_true worker_was_killed
kill "$slow_scans"
