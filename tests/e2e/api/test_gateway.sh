#!/usr/bin/env bash
# test_gateway.sh - curl and etcd's JSON API on the client port; health checks of
# a member with and without a quorum.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

# request PATH ARGUMENT...: body and status. Ids and terms are left out.
request() {
    at "$server" http "$@" -w ' %{http_code}' |
        sed -E 's/"(cluster_id|member_id|raft_term)":"[0-9]+",?//g; s/,\}/}/g'
}

responds() { check_equal "$1" "$2" "$(request "${@:3}")"; } # NAME WANTED PATH ARGUMENT...

metrics=127.0.0.1:$(free_ports 1)
cat >"$dir/pawld" <<END
#!/bin/sh
case "\$*" in
*"--name m1 "*) set -- --listen-metrics-urls "http://$metrics" "\$@" ;;
esac
exec pawld "\$@"
END
chmod +x "$dir/pawld"
cluster_up "$dir/pawld" m1 m2 m3
IFS=, read -ra servers <"$dir/endpoints"
server=${servers[0]}
check "a member with a quorum is ready" until_true prints_exactly $'ok\n 200' request /readyz

# ---- requests ----------------------------------------------------------------

# "Zm9v" is "foo", "YmFy" is "bar".
responds put '{"header":{"revision":"2"}} 200' \
    /v3/kv/put -d '{"key":"Zm9v","value":"YmFy"}'
kv='{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}'
responds range '{"header":{"revision":"2"},"kvs":['"$kv"'],"count":"1"} 200' \
    /v3/kv/range -d '{"key":"Zm9v"}'
responds txn '{"header":{"revision":"2"},"succeeded":true,"responses":[{"response_range":{"header":{"revision":"2"},"kvs":['"$kv"'],"count":"1"}}]} 200' \
    /v3/kv/txn -d '{"compare":[{"key":"Zm9v","target":"VALUE","value":"YmFy"}],"success":[{"requestRange":{"key":"Zm9v"}}]}'
check "a write of pawl's own service fails without its metadata" \
    grep -q '"code":3.* 400$' <<<"$(request /v3/pawl/kv/put -d '{"key":"Zm9v"}')"
check "a session is opened" \
    grep -q '"session":"' <<<"$(request /v3/pawl/session/open -d '{"TTL":"600"}')"
responds "an error" '{"error":"etcdserver: key is not provided","name":"EMPTY_KEY","retry":false,"code":3,"message":"etcdserver: key is not provided"} 400' \
    /v3/kv/put -d '{}'
check "the error of a stream has a name" grep -q '"name":"CLUSTER_ID_MISMATCH","retry":false' \
    <<<"$(request /v3/watch -H 'pawl-cluster-id: 1' -d '{"create_request":{"key":"Zm9v"}}')"
responds "malformed JSON" '{"error":"unexpected EOF","code":3,"message":"unexpected EOF"} 400' \
    /v3/kv/put -d '{"key":"Zm9v"'
responds "another method" '{"error":"Method Not Allowed","code":12,"message":"Method Not Allowed"} 501' \
    /v3/kv/put
responds "an unknown path of the API" '{"error":"Not Found","code":5,"message":"Not Found"} 404' \
    /v3/nothing -d '{}'
responds "an unknown path" $'404 page not found\n 404' /nothing
responds "an unknown lease" \
    '{"error":"etcdserver: requested lease not found","name":"LEASE_NOT_FOUND","retry":false,"code":5,"message":"etcdserver: requested lease not found"} 404' \
    /v3/lease/revoke -d '{"ID":"5"}'

server=$metrics
responds "health on the port for metrics" '{"health":"true","reason":""} 200' \
    /health
check_equal "it does not serve keys" 501 \
    "$(request /v3/kv/range -d '{"key":"Zm9v"}' | tail -c 3)"
server=${servers[0]}

# ---- the web UI --------------------------------------------------------------

# fields PATH ARGUMENT...: the status, and the values of some headers.
fields() {
    http "$@" -D - -o /dev/null | tr -d '\r' |
        sed -nE 's/^HTTP.1.1 ([0-9]+).*/\1/p; s/^(Location|Content-Type|Content-Length): /\1: /p'
}

check_equal "/ leads to the web UI" $'302\nContent-Type: text/plain; charset=utf-8\nLocation: ui/\nContent-Length: 8' \
    "$(fields /)"
check_equal "the web UI" 200 "$(fields /ui/ | head -n 1)"
check "the web UI learns that no certificate names a user" prints 'certificateUser = "";' request /ui/flags.js
responds "a file that the web UI does not have" $'404 page not found\n 404' /ui/nothing
tag=$(curl -sI "http://$server/ui/main.js" | tr -d '\r' | sed -n 's/^ETag: //p')
check_equal "a known file is not sent again" $'304\nContent-Type: text/javascript; charset=utf-8' \
    "$(fields /ui/main.js -H "If-None-Match: W/$tag")"
check "the web UI may connect only to its own origin" \
    prints_line "^Content-Security-Policy: .*connect-src 'self'.$" curl -sI "http://$server/ui/"
check "it learns the addresses of all members" \
    until_true prints_line 'clientUrls = \[("http://127.0.0.1:[0-9]+",){3}\];' request /ui/flags.js

# ---- streams -----------------------------------------------------------------

curl -sN "http://$server/v3/watch" -d '{"create_request":{"key":"Zm9v"}}' \
    >"$dir/watch" &
check "a watch is created at once" until_true has_lines 1 "$dir/watch"
check_equal "its first line" 1 "$(grep -c '^{"result":{.*"created":true}}$' "$dir/watch")"
request /v3/kv/put -d '{"key":"Zm9v","value":"eA=="}' >/dev/null
check "the watch sends a change at once" until_true has_lines 2 "$dir/watch"
check_equal "the change" 1 "$(grep -c '"events":\[{"kv":{"key":"Zm9v",.*"value":"eA=="}}\]' "$dir/watch")"

request /v3/lease/grant -d '{"TTL":"600","ID":"7"}' >/dev/null
mkfifo "$dir/requests"
curl -sN -X POST -T . "http://$server/v3/lease/keepalive" \
    <"$dir/requests" >"$dir/leases" 2>/dev/null &
keepalives=$!
exec 3>"$dir/requests"
echo '{"ID":"7"}' >&3
check "the first keepalive is answered while the request is open" \
    until_true has_lines 1 "$dir/leases"
echo '{"ID":"7"} {"ID":"8"}' >&3
check "two keepalives in one chunk are answered" until_true has_lines 3 "$dir/leases"
exec 3>&-
wait "$keepalives"
check_equal "the response ends with the request" 0 $?
check_equal "keepalives" $'600\n600' \
    "$(grep -o '"TTL":"[0-9]*"' "$dir/leases" | tr -dc '0-9\n')"

# ---- metrics -----------------------------------------------------------------

# promtool objects to the names of etcd, and to nothing else.
request /metrics | sed '$d' >"$dir/metrics"
check_equal "promtool reads the metrics" \
    "etcd_debugging_mvcc_keys_total
etcd_debugging_mvcc_slow_watcher_total
etcd_debugging_mvcc_watch_stream_total
etcd_debugging_mvcc_watcher_total
etcd_server_health_failures
etcd_server_health_success
etcd_server_proposals_applied_total
etcd_server_proposals_committed_total" \
    "$(promtool check metrics <"$dir/metrics" 2>&1 | cut -d ' ' -f 1)"
check "a leader is known" metric_is etcd_server_has_leader 1
started='grpc_server_started_total{grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_type="unary"}'
before=$(metric "$started")
request /v3/kv/put -d '{"key":"bQ=="}' >/dev/null
check "a put is counted" metric_is "$started" $((before + 1))
handling=${started/started_total/handling_seconds_count}
check "its time is counted" metric_is "$handling" $((before + 1))
handling=${started/started_total/handling_seconds_sum}
check_equal "its time is not zero" 1 "$(metric "$handling" | awk '{ print ($1 > 0) }')"
check_equal "alert rules" SUCCESS "$(promtool test rules tests/e2e/monitoring/alerts_test.yml |
    grep -o 'SUCCESS\|FAILED')"

# Names that no member serves; a dashboard would show an empty panel for them.
for server in "${servers[@]}"; do # only the leader has some
    request /metrics
done | grep -o '^[a-z_]*' | sort -u >"$dir/names"
# Without TLS, these are only declared.
request /metrics | grep -o 'pawl_tls_certificate_[a-z_]*' | sort -uo "$dir/names" - "$dir/names"
check_equal "alert rules and dashboard use existing metrics" "" \
    "$(cat examples/alerts.yml examples/grafana.json |
        grep -oE '\b(etcd|pawl|grpc_server|process)_[a-z_]+' | sort -u |
        comm -23 - "$dir/names")"
check_equal "the reference has all metrics" "" \
    "$(sed -E 's/_(bucket|count|sum)$//' "$dir/names" | sort -u |
        comm -23 - <(cut -s -d'`' -f2 docs/reference/metrics.md | sort -u) | grep .)"
server=${servers[0]}

# ---- pawlctl top -------------------------------------------------------------

top_shows() { # ROLES: the first word of each, sorted
    pawlctl --endpoints "$server" top >"$dir/top"
    [ "$(awk '/^m[1-3] / { print $2 }' "$dir/top" | sort | xargs)" = "$1" ]
}
check "top finds all members by one" until_true top_shows "follower follower leader"
check_equal "top has the locks" 1 "$(grep -c '^locks: 0 held, 0 waiting$' "$dir/top")"
check_equal "top has lag, free space and requests" 2 \
    "$(grep -cE '^m[1-3] +follower +[0-9]+ms( +[0-9.]+ .?B){2} +[0-9]+ ' "$dir/top")"

# ---- a large response --------------------------------------------------------

zeros=$(head -c 1000000 /dev/zero | base64 -w 0)
for i in 0 1 2 3 4 5 6 7 8 9; do
    echo "{\"key\":\"$(printf 'big%d' "$i" | base64)\",\"value\":\"$zeros\"}" |
        request /v3/kv/put -d @- >/dev/null
done
check_equal "ten megabytes" 10 "$(request /v3/kv/range \
    -d '{"key":"Ymln","range_end":"Ymlo"}' | grep -o '"value":"A*' |
    awk 'length($0) > 1333333' | wc -l)"

# ---- an alarm ----------------------------------------------------------------

set_alarm() { # ACTION: prints the alarms of the response, or its error
    request /v3/maintenance/alarm -d "{\"action\":\"$1\",\"memberID\":7,\"alarm\":2}" |
        sed -zE 's/.*("alarms".*]).*/\1/; s/.* 200$//'
}
active='"alarms":[{"memberID":"7","alarm":"CORRUPT"}]'
for action in ACTIVATE ACTIVATE GET; do
    check_equal "$action returns the alarm" "$active" "$(set_alarm "$action")"
done
responds "it is not healthy" $'{"health":"false","reason":"ALARM CORRUPT"}\n 503' /health
[[ $(request /readyz) == *'[-]data_corruption failed: alarm activated: CORRUPT'* ]]
check_equal "it is not ready with the alarm" 0 $?
[[ $(request /v3/maintenance/status -d '{}') == *'"memberID:7 alarm:CORRUPT "'* ]]
check_equal "its status has the alarm" 0 $?
check_equal "a put is not applied" not-applied "$(request /v3/kv/put -i -d '{"key":"aw=="}' |
    sed -n 's/^grpc-metadata-pawl-outcome: \([a-z-]*\).*/\1/p')"
check_equal "DEACTIVATE returns the alarm" "$active" "$(set_alarm DEACTIVATE)"
check_equal "then it is gone" "" "$(set_alarm DEACTIVATE)"

# ---- without a quorum --------------------------------------------------------

responds health '{"health":"true","reason":""} 200' /health
cluster_kill "$dir" m2
cluster_kill "$dir" m3
is_unhealthy() {
    [[ $(request /health) == '{"health":"false",'*$'\n 503' ]]
}
check "a member without a quorum is not healthy" until_true is_unhealthy
check "top lists the members that are down" until_true top_shows "down down no"
unsent() { request /metrics | awk '/^etcd_network_peer_sent_failures_total/ { n += $2 } END { print n }'; }
has_more_unsent() { [ "$(unsent)" -gt "$1" ]; }
check "messages to them count as failures" until_true has_more_unsent "$(unsent)"
check "a client may give up a readiness check" until_true exits_with 28 '' at "$server" http /readyz -m 0.2
[[ $(request /readyz) == *'[-]linearizable_read failed: '*' 503' ]]
check_equal "it is not ready" 0 $?
responds "it is alive" $'[+]serializable_read ok\nok\n 200' '/livez?verbose'
responds "excluded checks are left out" $'ok\n 200' \
    '/readyz?exclude=linearizable_read'
