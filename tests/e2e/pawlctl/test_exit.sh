#!/usr/bin/env bash
# test_exit.sh - the ends of pawlctl that depend on how it was started, or on its other threads.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
disable_leak_check
cluster_use_tls "$dir"
cluster_up pawld n1
cd "$dir" || exit

# ---- SIGINT, which a script's background commands ignore -------------------------------

ln -s "$build/pawlctl" etcdctl
export ETCDCTL_ENDPOINTS=$PAWLCTL_ENDPOINTS
pawlctl --command-timeout 100s elect observed leader --ttl 1h >leader.out &
until_true test -s leader.out
for words in 'lock --ttl 3600 job' 'elect job value' 'elect --listen observed'; do
    rm -f out
    # shellcheck disable=SC2086 # word splitting is intended
    ./etcdctl --command-timeout 100s $words >out &
    until_true test -s out
    kill -INT $!
    check "etcdctl $words ends on an ignored SIGINT" exits_with 0 '' await_exit $!
    check "and the lock is free" exits_with 3 '' ctl lock-check job
done
pawlctl --command-timeout 100s lock --ttl 1h job >pawlctl.out &
until_true test -s pawlctl.out
kill -INT $!
ctl lock-break job --reason test >/dev/null
check "pawlctl keeps ignoring it" exits_with 8 '' await_exit $!

# ---- an exit while libpawl's thread is reconnecting ------------------------------------

# A lock with a lock-delay is not released after a loss, so the thread runs until the process ends.
# strace holds the thread at a system call inside OpenSSL, and delays the end of the process. If
# OpenSSL has an exit handler, as it had in the static program, that frees the thread's memory.
for round in 1 2 3; do
    pawlctl --command-timeout 100s lock "delayed$round" --ttl 6 --delay 5s -- \
        sh -c ": >started$round; exec sleep 3600" 2>holder.log &
    holder=$!
    until_true test -e "started$round"
    strace -fqq -p $holder -o /dev/null -e trace=getpid,exit_group \
        -e inject=getpid:delay_exit=50ms -e inject=exit_group:delay_enter=1s 2>/dev/null &
    until_true grep -qE 'TracerPid:\s+[1-9]' /proc/$holder/status
    member_stop "$dir" n1
    check "round $round: pawlctl exits with 8 after the loss" exits_with 8 '' await_exit $holder
    restart n1
done
