#!/usr/bin/env bash
# test_distance.sh - three members with the default timeouts, and a round trip of 700 ms
# between them. The simulator has the same distance, but neither TLS nor HTTP/2.
set -o pipefail
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

# Of member i: the client port is i, the peer port 3 + i, and the relay's port for that
# 6 + i. The last one leads to the client port of member 0.
mapfile -t ports < <(free_ports 10)
routes=("${ports[9]}:${ports[0]}")
initial_cluster=
for i in 0 1 2; do
    routes+=("${ports[6 + i]}:${ports[3 + i]}")
    initial_cluster+=${initial_cluster:+,}n$i=http://127.0.0.1:${ports[6 + i]}
done
setpriv --pdeathsig KILL perl tests/e2e/faults/relay.pl 700 "$dir" "${routes[@]}" &
for i in 0 1 2; do
    server_start "n$i" pawld --name "n$i" --data-dir "$dir/n$i.data" \
        --listen-client-urls "http://127.0.0.1:${ports[i]}" \
        --listen-peer-urls "http://127.0.0.1:${ports[3 + i]}" \
        --initial-advertise-peer-urls "http://127.0.0.1:${ports[6 + i]}" \
        --initial-cluster "$initial_cluster" --max-request-bytes 4000000
done

via() { # PORT_INDEX ARGUMENT...
    quietly at "127.0.0.1:${ports[$1]}" pawlctl --dial-timeout 10s --command-timeout 20s "${@:2}"
}

# On a follower, a read and the check of a waiter's lease take two round trips.
all_read_and_lock() {
    local i pids=() status=0
    for i in 0 1 2; do
        via "$i" get k &
        pids+=($!)
        via "$i" lock --ttl 60 --timeout 20s "lock$i" -- true &
        pids+=($!)
    done
    for i in "${pids[@]}"; do
        wait "$i" || status=1
    done
    return $status
}

# The headers of TLS and HTTP/2 add a little to a window of 1 MiB.
had_more_than_a_mib_under_way() { # FILE...
    awk '$1 > 1200 { found = 1 } END { exit !found }' "$@"
}

large_put_is_sent_at_once() {
    head -c 3000000 /dev/urandom | via 0 put large &&
        had_more_than_a_mib_under_way "$dir"/{"${ports[6]}","${ports[7]}","${ports[8]}"}.to
}

backup_is_sent_at_once() {
    via 9 snapshot save "$dir/backup" && had_more_than_a_mib_under_way "$dir/${ports[9]}.from"
}

check "A20: distant members create a cluster" until_true via 0 put k v
check "each member serves reads and grants locks" until_true all_read_and_lock
check "members have more than 1 MiB under way" until_true large_put_is_sent_at_once
check "a backup has more than 1 MiB under way" until_true backup_is_sent_at_once
