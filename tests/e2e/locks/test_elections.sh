#!/usr/bin/env bash
# test_elections.sh - candidates on three members; the leader is killed again
# and again, and members too: one leads at a time, and tokens rise.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

rounds=${ROUNDS:-8}

clean_up() {
    touch "$dir/over"
    for pid in "$dir"/host*.pid "$dir"/listener.pid; do
        kill "$(cat "$pid")" 2>/dev/null
    done
    wait
}

# What a leader runs. The file lock is free once its last process is gone.
cat >"$dir/lead" <<END
#!/bin/sh
exec 9>"$dir/leading"
flock -n 9 || echo "\$1 leads beside another one" >>"$dir/two"
echo "\$PAWL_FENCING_TOKEN \$1" >>"$dir/leaders"
exec sleep 1000
END
chmod +x "$dir/lead"

candidate() { # NAME: campaigns again whenever it is killed
    while [ ! -e "$dir/over" ]; do
        pawlctl elect job "$1" --ttl=2s -- "$dir/lead" "$1" 2>>"$dir/$1.log" &
        echo $! >"$dir/$1.pid"
        wait $!
    done 2>/dev/null
}

tokens_rise() { # FILE
    cut -d' ' -f1 "$1" | sort -nuC
}

# This function writes a line "TOKEN NAME" to $dir/seen for each leader that the listener has
# printed. That may include a slow candidate that lost its lease before it started its command.
read_listener() {
    jq -r '.kvs[]? | "\(.create_revision) \(.value | @base64d)"' "$dir/seen.json" >"$dir/seen"
}

listener_saw_all() {
    read_listener && grep -xFf "$dir/leaders" "$dir/seen" | cmp -s - "$dir/leaders"
}

cluster_up pawld n1 n2 n3
# An ordinary key below the name neither blocks the candidates, nor is it shown as the leader.
until_true ctl put job/progress 42 >"$dir/start.log" 2>&1 || exit 1
touch "$dir/leaders"
pawlctl elect --listen job -w json >"$dir/seen.json" 2>"$dir/listen.log" &
echo $! >"$dir/listener.pid"
require "there is no leader at first" until_true logged listen 'has no leader'
for host in host1 host2 host3; do
    candidate "$host" &
done
for ((round = 1; round <= rounds; round++)); do
    require "leader $round is elected" until_true has_lines "$round" "$dir/leaders"
    until_true listener_saw_all
    if ((round % 3 == 0)); then # a member as well
        restart "n$((round / 3))"
    fi
    kill -9 "$(cat "$dir/$(tail -n 1 "$dir/leaders" | cut -d' ' -f2).pid")"
done
until_true has_lines "$round" "$dir/leaders"
check "one leads at a time" test ! -e "$dir/two"
check "tokens rise" tokens_rise "$dir/leaders"
check "the listener sees each leader" until_true listener_saw_all
check "it sees only candidates" exits_with 1 '' grep -vxE '[0-9]+ host[1-3]' "$dir/seen"
check "it never returns to an earlier leader" tokens_rise "$dir/seen"

# The lease outlasts the test: only the key is gone.
ends_without_its_key() { # SUBCOMMAND
    local pid
    pawlctl "$1" "$1" --ttl=1h -- \
        sh -c "touch '$dir/$1.runs'; exec sleep 1000" 2>"$dir/$1.log" &
    pid=$!
    until_true test -e "$dir/$1.runs"
    until_true ctl del "$1/" --prefix >>"$dir/start.log" 2>&1
    until_true grep -q 'lock was lost: its key was deleted' "$dir/$1.log" || kill "$pid"
    wait "$pid"
    [ $? -eq 8 ] && ctl history "$(sed -n "s/.*'pawlctl history' for the key //p" "$dir/$1.log")" | grep -q deleted
}
check "elect ends its command when its key is deleted" ends_without_its_key elect
check "lock ends its command when its key is deleted" ends_without_its_key lock
