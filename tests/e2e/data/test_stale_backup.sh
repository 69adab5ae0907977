#!/usr/bin/env bash
# test_stale_backup.sh - a backup from a member without a quorum, with users.
#
# B says where pawld was built (build/release).
set -u
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

ctl() { "$build/pawlctl" --endpoints "$n1" "$@"; }
quietly() { "$@" &>/dev/null; }

# prints STATUS TEXT COMMAND...
prints() {
    local output status
    output=$("${@:3}" 2>&1)
    status=$?
    [[ $status == "$1" && $output == *"$2"* ]] || ! echo "status $status: $output"
}

cluster_use_tls "$dir" "$build/pawlctl"
member_flags+=(--heartbeat-interval 30 --election-timeout 250)
cluster_start "$dir" "$build/pawld" n1 n2
n1=https://$(cut -d, -f1 "$dir/endpoints")
until_true quietly ctl endpoint health
cluster_enable_auth "$build/pawlctl" "$n1" >/dev/null
unset ETCDCTL_USER # the certificate names the user
until_true quietly ctl put first 1
until_true quietly ctl snapshot save "$dir/fresh"
until_true quietly ctl put last 2
cluster_kill "$dir" n2

check "the error names the flag" prints 5 --stale ctl snapshot save "$dir/backup"
check "only for root" prints 1 "permission denied" ctl snapshot save --stale "$dir/backup" \
    --cert "$PAWL_CERTS/app.crt" --key "$PAWL_CERTS/app.key"
check "a password needs a quorum" prints 5 "client certificate" \
    ctl snapshot save --stale "$dir/backup" --user root:root --command-timeout 500ms
check "it has the last write" prints 0 "2 keys" ctl snapshot save --stale "$dir/backup"
check "status has the mark" prints 0 "may be stale" ctl snapshot status "$dir/backup"
check "also in JSON" prints 0 '"stale":true' ctl snapshot status "$dir/backup" -w json
check "other backups have none" test "$(ctl snapshot status "$dir/fresh" | grep -c stale)" = 0
check "a restore warns" prints 0 "may be stale" \
    "$build/pawld" --restore-from "$dir/backup" --data-dir "$dir/restored"
