#!/usr/bin/env bash
# test_first_week.sh - no alert fires in the first week of a healthy cluster, which has daily backups,
# two rolling restarts, and a certificate that lasts a day. first_week.py has the schedule.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/alerts.bash
test_begin

members=(n1 n2 n3 n4 n5)
cluster_use_tls "$dir" || exit
set_validity "$PAWL_CERTS/server" "$PAWL_CERTS/ca" now "1 day" || exit
member_flags+=(--election-timeout 5000) # the leader stays the same on a busy machine
cluster_up pawld "${members[@]}"

# Each of the five members has a leader, and the leader reports the lag of the other four.
is_complete() {
    scrape "${members[@]}" >"$dir/series"
    [ "$(grep -cE '^(etcd_server_has_leader\{.* 1$|pawl_member_lag_seconds)' "$dir/series")" = 9 ]
}
require "all members are scraped" until_true is_complete
cluster_stop "$dir"

start=$EPOCHSECONDS
write_rules "$start"
python3 tests/e2e/monitoring/first_week.py "$dir/alerts.yml" "$start" <"$dir/series" >"$dir/week.json" || exit
check "no alert fires in the first week" capture promtool test rules "$dir/week.json"
