#!/usr/bin/env bash
# test_small_third.sh - "Two machines and a small third one" of docs/deploy/two-sites.md.
# shellcheck disable=SC2016 # the commands in quotes run on the machines
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/machines.bash

boot laptop n1 n2 n3

set_up() { guide deploy/two-sites.md 'Set it up' "$1"; }

reports() { # MACHINE NAME VALUE
    on laptop "curl -s -m 60 --cacert pawl/ca.crt --cert pawl/root.crt --key pawl/root.key \
        https://$(address_of "$1"):2379/metrics | awk '\$1 == \"$2\" && \$2 == $3' | grep ."
}
leads() { reports "$1" etcd_server_is_leader 1; }
large_one_leads() { leads n1 || leads n2; }
quota_is() { reports "$1" pawl_data_memory_quota_bytes $(($2 << 20)); } # MACHINE MIB

# The clients use only the two large machines.
client='pawlctl --endpoints https://10.0.0.1:2379,https://10.0.0.2:2379'
writes() { until_true on laptop "$client put key $1"; }
reads() { until_true prints_on "^$1\$" laptop "$client get key"; }

check "certificates" create_certificates
for name in n1 n2 n3; do
    check "$name: installation" configure "$name"
done
check "n3 starts" on n3 "$(set_up 1)"
start n1
start n2
check "users" turn_on_users
check "the table has three members" on laptop "$(set_up 3) | grep -c https | grep -x 3"
check "a large machine leads" until_true large_one_leads
check "the memory of n3 limits the data at n1" until_true quota_is n1 68

# ---- n3 is down -----------------------------------------------------------------
crash n3
for name in n1 n2; do
    check "$name gets the quota of n3" on "$name" "$(set_up 2); systemctl restart pawld"
done
check "the quota counts while n3 is down" until_true quota_is n1 68
check "writes go on without n3" writes without-n3
on n3 'systemctl start pawld'

# ---- only n3 has the newest write -----------------------------------------------
crash n2
check "writes go on without n2" writes without-n2
crash n1
on n2 'systemctl start pawld'
check "the write that n2 missed is not lost" reads without-n2
check "n3 transfers the leadership to n2" until_true leads n2
check "writes go on without n1" writes without-n1

on n1 'echo PAWL_LEADER_PRIORITY=2 >>/etc/pawl/pawld.env; systemctl start pawld'
check "n1 leads if it has the highest priority" until_true leads n1

# ---- the table of sizes ---------------------------------------------------------
# n3 runs alone, so that it applies only its own quota.
crash n1
crash n2
rows=0
while read -r memory quota; do
    rows=$((rows + 1))
    on n3 "systemctl set-property pawld MemoryMax=${memory}M; systemctl restart pawld"
    check "$memory MiB give a quota of $quota MiB" until_true quota_is n3 "$quota"
done < <(awk -v total="$(awk '/^MemTotal/ { print $2 / 1024 }' /proc/meminfo)" '
    /^\| [0-9]+ MiB \| [0-9]+ MiB/ && $2 <= total { print $2, $5 }' docs/deploy/two-sites.md)
check "the guide has that table" test "$rows" -gt 0
