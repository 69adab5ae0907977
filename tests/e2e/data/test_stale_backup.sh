#!/usr/bin/env bash
# test_stale_backup.sh - a backup from a member without a quorum, with users.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cluster_use_tls "$dir"
member_flags+=(--heartbeat-interval 30 --election-timeout 250)
cluster_up pawld n1 n2
use_endpoints n1
cluster_enable_auth
unset ETCDCTL_USER # the certificate names the user
until_true quietly ctl put first 1
until_true quietly ctl snapshot save "$dir/fresh"
until_true quietly ctl put last 2
member_stop "$dir" n2

check "the error names the flag" exits_with 5 --stale pawlctl snapshot save "$dir/backup"
check "it leaves no file" test -z "$(find "$dir" -name '*backup*')"
check "only for root" exits_with 1 "permission denied" ctl snapshot save --stale "$dir/backup" \
    --cert "$PAWL_CERTS/app.crt" --key "$PAWL_CERTS/app.key"
check "a password needs a quorum" exits_with 5 "client certificate" \
    ctl snapshot save --stale "$dir/backup" --user root:root --command-timeout 500ms
check "it has the last write" exits_with 0 "2 keys" ctl snapshot save --stale "$dir/backup"
kill -STOP "$(<"$dir/n1.pid")"
ctl snapshot save --stale "$dir/late" --dial-timeout 1s &>"$dir/late.log" &
sleep 3 # longer than a connection attempt
kill -CONT "$(<"$dir/n1.pid")"
check "a backup waits for an unresponsive member" wait $!
check "status has the mark" exits_with 0 "may be stale" ctl snapshot status "$dir/backup"
check "also in JSON" exits_with 0 '"stale":true' ctl snapshot status "$dir/backup" -w json
check "other backups have none" prints_no_line stale ctl snapshot status "$dir/fresh"
check "a restore warns" exits_with 0 "may be stale" \
    "$build/pawld" --restore-from "$dir/backup" --data-dir "$dir/restored"
