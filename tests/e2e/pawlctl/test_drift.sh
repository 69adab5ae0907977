#!/usr/bin/env bash
# test_drift.sh - flags from git: the drift check, final newlines, and the history of many keys.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
member_flags=(--bcrypt-cost 4)
cluster_up pawld n1
cd "$dir" || exit

mkdir flags
printf 'true\n' >flags/lf
printf 'true\r\n' >flags/crlf
printf 'true\r' >flags/cr
printf 'true\n\n' >flags/two
: >flags/empty
drift() { ctl import flags f/ --strip-newline --delete --dry-run "$@"; }
check "a dry run with differences exits with 0" exits_with 0 '5 to put' drift
check "and with --exit-code, with 4" exits_with 4 '5 to put' drift --exit-code
before=$(revision)
quietly ctl import flags f/ --strip-newline
check_equal "one final newline is stripped" '["true\r","true","","true","true\n"]' \
    "$(ctl export f/ | jq -c 'map(.value)')"
check "without a difference, the status is 0" exits_with 0 'no changes' drift --exit-code
check "diff --exit-code exits with 4" exits_with 4 '+ f/lf = true' ctl diff f/ "$before" --exit-code
check "or with 0" exits_with 0 '' ctl diff f/ "$(revision)" --exit-code
quietly ctl put f/extra 1
check "an extra key is a difference" exits_with 4 '1 to delete' drift --exit-code
check "an error keeps its status" exits_with 1 '' ctl diff f/ 999999 --exit-code
check "--exit-code needs a dry run" exits_with 2 'requires --dry-run' ctl import flags f/ --exit-code
check "--strip-newline needs a directory" exits_with 2 'requires a directory' ctl import --strip-newline <<<'[]'

# Key N has N changes, so pages end within keys, between them, and beyond one key.
for round in $(seq 130); do
    printf '\n%s\n\n\n' "$(for key in 1 2 3 40 60 61 99 100 101 130; do
        [ "$round" -gt "$key" ] || echo "put h/$key $round"
    done)" | quietly ctl txn
done
seq 300 | jq -R '{key: "h/small/\(.)", value: "x y"}' | jq -s . | quietly ctl import
quietly ctl del h/3
changes() { ctl history "$@" -w json | jq -c '.changes[]'; }
requests() { http /metrics | awk '/^grpc_server_started_total.*"Changes"/ { print $2 }'; }
for key in 1 2 3 40 60 61 99 100 101 130; do changes "h/$key"; done | sort >expected
before=$(requests)
changes h/ --prefix >all
check "the history of 310 keys takes few requests" test $(($(requests) - before)) -le 20
check_equal "it has each change of each key" "$(<expected)" "$(grep -v '"key":"aC9zbWFsbC' all | sort)"
check_equal "and the small keys" 300 "$(grep -c '"key":"aC9zbWFsbC' all)"
check_equal "--limit gives its start" "$(head -n 305 all)" "$(changes h/ --prefix --limit 305)"

require "users are set up" cluster_enable_auth
auth_token=$(log_in app app)
ask() { post pawl/history/changes "{\"key\": \"$(encode /app/k)\", \"next_keys\": [\"$(encode "$1")\"]}"; }
check "a user may list further keys" prints '"next_listed":1' ask /app/other
check "but only those that it may read" prints 'permission denied' ask h/1
check "and no empty one" fails prints next_listed ask ''
