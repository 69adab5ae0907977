#!/usr/bin/env bash
# test_http.sh - HTTP/1.1 with one member: flags, paths, and values of metrics.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

gets() { # STATUS URL ARGUMENT...
    [ "$(curl -sk -m 120 -D "$dir/head" -o "$dir/body" -w '%{http_code}' "${@:2}")" = "$1" ]
}
put_gets() { # STATUS ARGUMENT...: a put of the key "a"
    gets "$1" "$url/v3/kv/put" -d '{"key":"YQ=="}' "${@:2}"
}
allows() { # ORIGIN: in the last response
    [ "$(sed -n 's/^Access-Control-Allow-Origin: \(.*\)\r/\1/p' "$dir/head")" = "$1" ]
}

start() { # FLAG...: a new member in the place of the last one
    cluster_stop "$dir"
    rm -rf "$dir/n1.data"
    member_flags=("$@")
    cluster_up pawld n1
    url=http://$PAWLCTL_ENDPOINTS
    until_true gets 200 "$url/readyz" || exit
}

# ---- origins and hosts -------------------------------------------------------

mapfile -t ports < <(free_ports 3)
named=http://localhost:${ports[0]}
secure=https://127.0.0.1:${ports[1]}
metrics=http://127.0.0.1:${ports[2]}
start --cors http://one.test,https://two.test:8443/ \
    --host-whitelist 127.0.0.1,localhost,::1 --auto-tls \
    --listen-client-http-urls "$named,$secure" --listen-metrics-urls "$metrics"

for origin in http://other.test null https://one.test http://one.tes \
    http://one.test.other.test http://127.0.0.1:1; do
    check "origin $origin is rejected" put_gets 403 -H "Origin: $origin"
done
check "it may not read the response" allows ""
check "metadata does not replace the origin" put_gets 403 \
    -H 'Origin: http://other.test' -H 'Grpc-Metadata-Origin: http://one.test'
for host in other.test localhost.other.test:80 '[::2]:80' ''; do
    check "host '$host' is rejected" put_gets 421 -H "Host: $host"
done
check "metadata does not replace the host" put_gets 421 \
    -H 'Host: other.test' -H 'Grpc-Metadata-Host: localhost'
gets 200 "$url/v3/kv/range" -d '{"key":"YQ=="}'
check "rejected requests have written nothing" grep -q '"revision":"1"' "$dir/body"

for origin in http://one.test https://two.test:8443; do
    check "origin $origin is served" put_gets 200 -H "Origin: $origin"
    check "it may read the response" allows "$origin"
done
for host in localhost LocalHost:80 '[::1]:80'; do
    check "host $host is served" put_gets 200 -H "Host: $host"
done
check "--listen-client-http-urls with a host name serves the JSON API" \
    gets 200 "$named/v3/kv/range" -d '{"key":"YQ=="}'
check "the web UI's own origin is served" gets 200 "$named/version" -H "Origin: $named"
check "the origin of a member is served" gets 200 "$named/version" -H "Origin: $url"
check "with TLS, the same host in clear text is another origin" \
    gets 403 "$secure/version" -H "Origin: ${secure/https/http}"
long=$(printf '%06000d' 0)
check "a very long origin is rejected" \
    gets 403 "$secure/version" -H "Host: $long" -H "Origin: https://$long"
check "with TLS the web UI works at any name" \
    gets 200 "$secure/version" -H 'Host: other.test' -H 'Origin: https://other.test'
check "with TLS any host is served" gets 200 "$secure/version" -H 'Host: other.test'
check "the port for metrics serves any host" \
    gets 200 "$metrics/metrics" -H 'Host: other.test'

start --host-whitelist proxy.test,127.0.0.1
check "the web UI works at a listed name, behind a proxy with TLS" \
    put_gets 200 -H 'Origin: https://proxy.test' -H 'Host: proxy.test'

# ---- without the JSON API ----------------------------------------------------

start --enable-grpc-gateway=false --cors '*'
check "--cors '*' serves all pages" gets 200 "$url/version" -H 'Origin: http://other.test'
check "all may read the response" allows '*'
check "the JSON API is off" put_gets 404
check "its old prefix is off" gets 404 "$url/v3beta/kv/put" -d '{"key":"YQ=="}'
check "the web UI is off" gets 404 "$url/ui/"
check "gRPC is served" test "$(ctl put a 1)" = OK

# ---- the password of a proxy -------------------------------------------------

start --bcrypt-cost 4
cluster_enable_auth || exit
unset ETCDCTL_USER
put_fails() { # STATUS NAME ARGUMENT...
    put_gets "$1" "${@:3}" && grep -q "\"name\":\"$2\"" "$dir/body"
}
gets 200 "$url/v3/auth/authenticate" -d '{"name":"root","password":"root"}'
token=$(jq -r .token "$dir/body")
web_ui=(-H 'Pawl-Web-UI: 1')
check "a client's Basic password is an invalid token, as in etcd" put_fails 401 INVALID_AUTH_TOKEN -u ann:secret
check "that of the web UI is no token" put_fails 400 USER_EMPTY -u ann:secret "${web_ui[@]}"
check "the web UI never gets status 401" put_fails 403 INVALID_AUTH_TOKEN -H 'Grpc-Metadata-Token: x' "${web_ui[@]}"
check "a proxy may add a token for the web UI" put_gets 200 -H "Authorization: $token" "${web_ui[@]}"

# ---- without flags -----------------------------------------------------------

begin=$(date +%s)
start
port=${url##*:}
from_page() { # STATUS ORIGIN HOST: a read, as a browser sends it without a preflight
    gets "$1" "$url/v3/maintenance/status" -d '{}' -H 'Content-Type: text/plain' \
        -H "Origin: $2" -H "Host: $3"
}
check "a program is served by any host name" put_gets 200 -H 'Host: third.test'
check "a probe is served by any host name" gets 200 "$url/readyz" -H 'Host: third.test'
for host in 'a b' a/b user@a 'a"'; do
    check "the malformed host $host is rejected" gets 400 "$url/readyz" -H "Host: $host"
done
for host in '' my_upstream '[fe80::1%25eth0]:2379' %2Frun%2Fpawl.sock; do
    check "a probe with the host '$host' is served" gets 200 "$url/readyz" -H "Host: $host"
done
for origin in http://other.test null http://localhost:1 "http://10.0.0.1:$port" \
    "http://localhost.other.test:$port"; do
    check "a page at $origin is rejected" from_page 403 "$origin" "127.0.0.1:$port"
done
check "so is its preflight" gets 403 "$url/v3/kv/put" -X OPTIONS -H 'Origin: http://other.test'
check "so is its WebSocket" gets 403 "$url/v3/watch" -H 'Origin: http://other.test' \
    -H 'Connection: Upgrade' -H 'Upgrade: websocket'
for host in other.test 127.0.0.1.other.test localhost.other.test; do
    for protocol in http https; do
        check "DNS rebinding of $protocol://$host is rejected" \
            from_page 403 "$protocol://$host:$port" "$host:$port"
    done
done
check "at such a name, the web UI gets its scripts to give advice" \
    gets 200 "$url/ui/main.js" -H 'Origin: http://other.test' -H 'Host: other.test'
check "a GET, which has no Origin, reads no keys" gets 501 "$url/v3/kv/range"
check "it may not be read by another page" allows ""
for host in "127.0.0.1:$port" localhost:8080 10.0.0.1:2379 '[::1]:2379'; do
    check "the web UI works at $host" from_page 200 "http://$host" "$host"
done
check "a page at localhost reaches the client URLs of the members" \
    from_page 200 "http://localhost:$port" "127.0.0.1:$port"

# ---- values of metrics -------------------------------------------------------

call() { gets 200 "$url/v3/$1" -d "$2"; }
keep_calling() {
    curl -sN -o /dev/null "$url/v3/$1" -d "$2" &
}

missing_metrics() { # as patterns for grep
    # shellcheck disable=SC2016 # the backquotes are those of Markdown
    sed -n '/^### Metrics that pawl lacks/,$ { /most of/d; s/(use .*//; p }' docs/reference/etcd-differences.md |
        grep -o '`[a-z_]*_[a-z_*]*`' | tr -d '`' | sed 's/\*/.*/; s/.*/^# TYPE & /'
}
lacks_missing_metrics() {
    gets 200 "$url/metrics" && [ -n "$(missing_metrics)" ] &&
        ! grep -f <(missing_metrics) "$dir/body"
}
check "no metric that docs/reference/etcd-differences.md lists as missing is served" lacks_missing_metrics
check_metric process_start_time_seconds "v >= $begin - 1 && v <= $(date +%s)"
check_metric 'etcd_cluster_version{cluster_version="3.7"}' 'v == 1'
check_metric "pawl_server_version{server_version=\"$(cat VERSION)\"}" 'v == 1'
for key in Yg== Yw== ZA==; do # b, c, d
    call kv/txn '{"success":[{"request_put":{"key":"'$key'"}}]}'
done
call kv/range '{"key":"YQ=="}'
call kv/deleterange '{"key":"YQ==","range_end":"Yw=="}'
check_metric etcd_mvcc_put_total 'v == 4'
check_metric etcd_mvcc_txn_total 'v == 3'
check_metric etcd_mvcc_delete_total 'v == 2'
check_metric etcd_mvcc_range_total 'v == 1'

keep_calling watch '{"create_request":{"key":"YQ=="}} {"create_request":{"key":"Yg=="}}'
check_metric etcd_debugging_mvcc_watcher_total 'v == 2'
check_metric etcd_debugging_mvcc_watch_stream_total 'v == 1'
check_metric etcd_debugging_mvcc_slow_watcher_total 'v == 0'

call lease/grant '{"TTL":1}'
asked=$SECONDS
for lease in 1 2 3; do # for the lock "l"
    call lease/grant '{"TTL":6000,"ID":'$lease'}'
    keep_calling lock/lock '{"name":"bA==","lease":'$lease'}'
    check_metric pawl_locks_held 'v == 1'
    check_metric pawl_locks_waiting "v == $lease - 1"
done
check_metric etcd_debugging_server_lease_expired_total 'v == 1'
check_metric pawl_locks_oldest_wait_seconds 'v >= 1'
waited=$(metric pawl_locks_oldest_wait_seconds | cut -d . -f 1)
check "the wait is in seconds" test "$waited" -le $((SECONDS - asked + 1))

token=$(ctl lock-check l | sed -n 2p)
put_fenced() {
    PAWL_LOCK_KEY=l/1 PAWL_FENCING_TOKEN=$token ctl put --fenced a 1 >/dev/null 2>&1
}
check "the holder writes" put_fenced
check_metric pawl_fenced_writes_rejected_total 'v == 0'
call lease/revoke '{"ID":1}'
call lease/revoke '{"ID":2}'
put_fenced
check_metric pawl_fenced_writes_rejected_total 'v == 1'
check_metric pawl_locks_waiting 'v == 0'
check_metric pawl_locks_oldest_wait_seconds 'v == 0'
# Each of the two puts of pawlctl had a lease as its session.
check_metric etcd_debugging_lease_granted_total 'v == 4 + 2'
check_metric etcd_debugging_lease_revoked_total 'v == 3 + 2'
check_metric etcd_debugging_server_lease_expired_total 'v == 1'

check_metric pawl_last_backup_timestamp_seconds 'v == 0'
ctl snapshot save "$dir/backup.db" >"$dir/backup.log" 2>&1
check_metric pawl_last_backup_timestamp_seconds "v >= $begin && v <= $(date +%s) + 120"

# ---- paths -------------------------------------------------------------------

returns() { gets 200 "$url$1" && grep -qxE "$2" "$dir/body"; }
check /version returns /version \
    '\{"etcdserver":"3.7.[0-9]+","etcdcluster":"3.7.0","storage":"3.7.0"\}'
for name in data_corruption serializable_read linearizable_read non_learner; do
    gets 200 "$url/readyz/$name?verbose"
    check "/readyz/$name runs only that check" \
        test "$(cat "$dir/body")" = "[+]$name ok"$'\nok'
done
check "an unknown check" gets 404 "$url/readyz/nothing"
check /v3beta gets 200 "$url/v3beta/kv/range" -d '{"key":"YQ=="}'
check /v3alpha gets 404 "$url/v3alpha/kv/range" -d '{"key":"YQ=="}'

# The body is incomplete, so the method is counted and does nothing.
reaches() { # PATH METHOD
    curl -s -m 120 "$url/metrics" --next "$url/v3/$1" -d '{' -w '\n' --next "$url/metrics" |
        awk "/^grpc_server_started_total.*method=\"$2\"/ { n += after ? \$2 : -\$2 }
            /unexpected EOF/ { after = 1 } END { exit n != 1 }"
}
paths=(
    kv/range:Range kv/put:Put kv/deleterange:DeleteRange kv/txn:Txn
    kv/compaction:Compact watch:Watch lease/grant:LeaseGrant
    lease/revoke:LeaseRevoke kv/lease/revoke:LeaseRevoke
    lease/keepalive:LeaseKeepAlive lease/timetolive:LeaseTimeToLive
    kv/lease/timetolive:LeaseTimeToLive lease/leases:LeaseLeases
    kv/lease/leases:LeaseLeases cluster/member/add:MemberAdd
    cluster/member/remove:MemberRemove cluster/member/update:MemberUpdate
    cluster/member/list:MemberList cluster/member/promote:MemberPromote
    maintenance/alarm:Alarm maintenance/status:Status
    maintenance/defragment:Defragment maintenance/hash:Hash
    maintenance/hashkv:HashKV maintenance/snapshot:Snapshot
    maintenance/transfer-leadership:MoveLeader maintenance/downgrade:Downgrade
    auth/enable:AuthEnable auth/disable:AuthDisable auth/status:AuthStatus
    auth/authenticate:Authenticate auth/user/add:UserAdd auth/user/get:UserGet
    auth/user/list:UserList auth/user/delete:UserDelete
    auth/user/changepw:UserChangePassword auth/user/grant:UserGrantRole
    auth/user/revoke:UserRevokeRole auth/role/add:RoleAdd auth/role/get:RoleGet
    auth/role/list:RoleList auth/role/delete:RoleDelete
    auth/role/grant:RoleGrantPermission auth/role/revoke:RoleRevokePermission
    lock/lock:Lock lock/unlock:Unlock election/campaign:Campaign
    election/proclaim:Proclaim election/leader:Leader election/observe:Observe
    election/resign:Resign
)
for path in "${paths[@]}"; do
    check "/v3/${path%:*} calls ${path#*:}" reaches "${path%:*}" "${path#*:}"
done

# ---- metrics name a client that exceeds its share ----------------------------

start --client-memory-bytes $((32 << 20)) # 16384 leases for one address
check_metric 'pawl_top_client_connections{client="127.0.0.1"}' 'v >= 1'
curl -s --parallel --interface 127.0.0.2 -d '{"TTL":6000}' \
    "$url/v3/lease/grant?[1-17000]" >/dev/null 2>&1
check_metric 'pawl_client_last_rejected_info{client="127.0.0.2"}' 'v == 1'
