#!/usr/bin/env bash
# test_restart.sh - every command that has work to do waits for a member that is restarting.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
disable_leak_check
cluster_up pawld n1
cd "$dir" || exit
quietly ctl put app/k 1
quietly ctl put app/k 2
echo '[{"key": "new", "value": "v"}]' >keys.json

commands=('get app/k' 'get app/ --prefix --stream' 'put k v' 'put t v --ttl 1h' 'del none' 'export app/'
    'import keys.json' 'history app/k' 'history app/ --prefix' 'diff app/ 2' 'revert app/k --to 2'
    'lock job -- true' 'elect job -- true' 'locks' 'register r v -- true' 'guard list' 'lease grant 60'
    'lease list' 'member list' 'alarm list' 'user list' 'auth status' 'snapshot save backup' 'defrag'
    'endpoint hashkv' 'compaction 1')
pids=()
member_stop "$dir" n1
for i in "${!commands[@]}"; do
    # shellcheck disable=SC2086 # word splitting is intended
    strace -fqq -o "trace$i" -e trace=connect pawlctl --command-timeout 100s ${commands[i]} >"output$i" 2>&1 &
    pids+=($!)
done
has_given_up_or_tried_often() { ! kill -0 "${pids[$1]}" 2>/dev/null || [ "$(grep -c connect "trace$1")" -ge 6 ]; }
for i in "${!commands[@]}"; do
    until_true has_given_up_or_tried_often "$i" 2>/dev/null
done
member_restart "$dir" n1
for i in "${!commands[@]}"; do
    check "${commands[i]} waits" wait "${pids[i]}" || cat "output$i"
done
