#!/usr/bin/env bash
# test_monitoring.sh - a cluster with a fault does not look healthy, and a healthy
# one does not look faulty: log lines, metrics with etcd's names, and the links
# between members.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

call() { quietly post "$@" -f; }

# metrics CONDITION: awk's condition is true. sum(PATTERN) adds all matching series.
metrics() {
    http /metrics | awk '
        function sum(pattern, name, n) {
            for (name in value) if (name ~ pattern) n += value[name]
            return n + 0
        }
        !/^#/ { value[$1] = $2 }
        END { exit !(NR > 0 && ('"$1"')) }'
}

preload slowdisk resolver
export PAWL_DISK_RESERVE_BYTES=1048576

# ---- waiting for a lock is neither slow nor a failure ----------------------------

member_flags=(--quota-memory-bytes 20000000 --warning-apply-duration 1ms)
cluster_up "$dir/member" one
for lease in 1 2 3 4; do
    call lease/grant '{"TTL":6000,"ID":'$lease'}'
done
call lock/lock '{"name":"bA==","lease":1}'

# All of these wait for "l", for two seconds or more.
call lock/lock '{"name":"bA==","lease":2}' &
holder=$!
until_true metrics 'sum("^pawl_locks_waiting") == 1'
call election/campaign '{"name":"bA==","lease":3}' -H 'Grpc-Timeout: 2S'
call pawl/lock/acquire '{"name":"bA==","lease":4}' -H 'Grpc-Timeout: 2S'
call lease/revoke '{"ID":1}'
check "the waiter gets the lock" wait "$holder"
for method in Lock Campaign Acquire; do
    check "$method: the wait is not in the time of the request" metrics \
        "sum(\"handling_seconds_count.*method=.$method\\\"\") > 0 && \
        sum(\"handling_seconds_sum.*method=.$method\\\"\") < 1.9"
done
check "a wait that is given up counts as canceled" \
    metrics 'sum("handled_total.*(Campaign|Acquire).*Canceled") == 2'
check "no request counts as failed" metrics 'sum("handled_total.*(Unknown|FailedPrecondition|'\
'ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded)") == 0'
check "no wait is logged as slow" test "$(grep -cE 'slow request.*took (19|[2-9][0-9])[0-9]{2}' "$dir/one.log")" = 0

# ---- the rule for a full store, at the memory quota ------------------------------

fill='100 * sum("^etcd_mvcc_db_total_size_in_bytes") / sum("^etcd_server_quota_backend_bytes")'
check "an empty store is not full" metrics "$fill < 50"
quietly http "/health?serializable=true"
check_metric etcd_server_health_success 'v == 1'
check_metric etcd_server_health_failures 'v == 0'
head -c 1000000 /dev/zero >"$dir/value"
# The value of a lock key counts for the memory quota, although it is long.
call lease/grant '{"TTL":6000,"ID":9}'
put_big() { quietly ctl put "big/$1/9" --lease 9 <"$dir/value"; }
for i in {1..25}; do
    put_big "$i" || break
    [ "$i" -ne 16 ] || check "80 % of the quota are not full" metrics "$fill > 70 && $fill < 90"
done
check "the store is full when puts are rejected" metrics "$fill > 95"
quietly http "/health"
check_metric etcd_server_health_failures 'v == 1'

reads_slowly() { # a range of 20 MB, which takes more than a millisecond
    quietly ctl get big/ --prefix && logged one 'slow apply: reading keys at revision'
}
restart one # an earlier line of this kind would delay the next one
check "a slow range is logged" until_true reads_slowly
check_metric etcd_server_slow_apply_total 'v > 0'
quietly ctl del big/ --prefix
quietly ctl compaction "$(revision)"
check "the store is not full after a delete" until_true metrics "$fill < 50"

# ---- a slow disk ----------------------------------------------------------------

restart one
until_true is_healthy
: >"$dir/one.log"
begin=$SECONDS
delay_syncs one 1100
put_slowly() { call kv/put '{"key":"YQ=="}'; }
# A slow sync of the start, whose line was just removed, suppresses the lines of the
# next 10 s. So the puts go on until there is one.
logs_slow_put() { logged one "$1" || { put_slowly && false; }; } # PATTERN
for i in 1 2 3; do
    put_slowly
done
for file in raft.db state.db; do
    check "a slow sync of $file is logged" \
        until_true logs_slow_put "slow disk: writing and syncing $file took [0-9]{4,} ms"
done
check "a slow request is logged" until_true logs_slow_put \
    'slow request: /etcdserverpb.KV/Put from 127.0.0.1:.* took [0-9]{4,} ms and returned OK'
for kind in 'slow request' 'syncing raft.db'; do
    check "'$kind' is logged at most every 10 s" \
        test "$(grep -c "$kind" "$dir/one.log")" -le $((1 + (SECONDS - begin + 1) / 10))
done
delay_syncs one 0
check "the count of the suppressed warnings follows without another one" \
    until_true logged one 'suppressed [0-9]+ similar warning.s., such as: slow disk'

# ---- --quota-backend-bytes, and a read replica with little memory -----------------

restart one --quota-backend-bytes=13500000
for i in {1..13}; do
    put_big "$i"
done
check "the store is full at --quota-backend-bytes" until_true metrics "$fill > 95"
quietly ctl del big/1 --prefix # 5 of them
quietly ctl compaction "$(revision)"
check "free pages in state.db do not count" until_true metrics "$fill < 80"
replica_start "$dir" pawld pawlctl small --learner --quota-memory-bytes=9000000
use_endpoints small
check "the store of the replica is nearly full" until_true metrics \
    "sum(\"^etcd_mvcc_db_total_size_in_bytes\") > 0 && $fill > 85"
cluster_stop "$dir"

# ---- three members; the others find n2 by a host name ----------------------------

mapfile -t ports < <(free_ports 6)
for secret in right wrong; do
    head -c 32 /dev/urandom | base64 >"$dir/$secret"
done
peers=("" "127.0.0.1:${ports[3]}" "n2.test:${ports[4]}" "127.0.0.1:${ports[5]}")
echo "n1=http://${peers[1]},n2=http://${peers[2]},n3=http://${peers[3]}" >"$dir/members"
all=127.0.0.1:${ports[0]},127.0.0.1:${ports[1]},127.0.0.1:${ports[2]}
for i in 1 2 3; do
    member_flags=(--cluster-secret-file "$dir/right" --heartbeat-interval 50
        --listen-peer-urls "http://127.0.0.1:${ports[i + 2]}")
    member_start "$dir" "$dir/member" "n$i" "http://127.0.0.1:${ports[i - 1]}" "http://${peers[i]}"
done
use_endpoints n3
until_true quietly at "$all" cluster_is_listed || exit

lead() { quietly at "$all" pawlctl move-leader "$1"; }
doctor() { # FILTER: jq's filter is true for the list of problems
    ctl doctor -w json --command-timeout 1s >"$dir/doctor.log"
    jq -e ".problems | $1" "$dir/doctor.log" >/dev/null
}
links_are() { doctor "[.[] | select(.check == \"link\") | .title] | sort == [$1]"; }
both_ends='"The link from n1 to n2 is broken", "The link from n2 to n1 is broken"'

pauses_leader() {
    lead n3 && cluster_kill "$dir" n3 STOP && sleep 0.3 && cluster_kill "$dir" n3 CONT &&
        metric_meets etcd_server_heartbeat_send_failures_total 'v >= 2'
}
check "the heartbeats of a paused leader are late" until_true pauses_leader
check "and that is logged" until_true logged n3 'slow leader: its event loop was delayed for'

printf 127.0.0.2 >"$dir/n1.dns"
restart n1
until_true lead n3
check "doctor names a link between followers, from both ends" until_true links_are "$both_ends"
check "and the reason" until_true doctor 'any(.advice | test("n1 reports: .*refused"))'
until_true lead n2
check "doctor names a link of the leader, from both ends" until_true links_are "$both_ends"
printf 127.0.0.1 >"$dir/n1.dns"
check "a link that works again is not reported" until_true doctor 'all(.severity == "note")'

# ---- a wrong or missing cluster secret ------------------------------------------

names_secret() { # TEXT FLAG...: what n1 reports after a restart with these flags
    restart n1 "${@:2}"
    member_stop "$dir" n2 && : >"$dir/n2.log" && member_restart "$dir" n2
    check "$1: in the log of that member" until_true logged n1 "rejected: .*cluster secret $1"
    check "$1: in the log of another member" until_true logged n2 'rejected: cluster secret mismatch'
    check "$1: by doctor" until_true doctor \
        "any(.check == \"secret\" and (.title | test(\"to n1: .*secret mismatch\"))) and
        any(.check == \"quorum\" and (.title | test(\"secret $1\"))) and all(.check != \"link\")"
}
names_secret mismatch --cluster-secret-file "$dir/wrong"
names_secret 'is missing' --cluster-secret-file ''

use_endpoints n1
call kv/range '{"key":"YQ=="}' -H 'Grpc-Timeout: 500m'
check_metric etcd_server_has_leader 'v == 0'
check_metric etcd_server_slow_read_indexes_total 'v > 0'

fails_read_index() { # the leader loses its quorum while a read waits for it
    lead n3 || return
    cluster_kill "$dir" n2 STOP
    call kv/range '{"key":"YQ=="}' -H 'Grpc-Timeout: 3S'
    cluster_kill "$dir" n2 CONT
    metric_meets etcd_server_read_indexes_failed_total 'v > 0'
}
use_endpoints n3
check "a read index fails when the leader steps down" until_true fails_read_index
