#!/usr/bin/env bash
# test_http.sh - the flags for HTTP/1.1, with one member.
#
# B says where pawld was built (build/release).
set -u
cd "$(dirname "$0")/../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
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
ctl() { "$build/pawlctl" --endpoints "$url" --command-timeout 120s "$@"; }

start() { # FLAG...: a new member in the place of the last one
    cluster_stop "$dir"
    rm -rf "$dir/n1.data"
    member_flags=("$@")
    cluster_start "$dir" "$build/pawld" n1
    url=http://$(cat "$dir/endpoints")
    until_true gets 200 "$url/readyz" || exit
    until_true cluster_is_listed "$dir" "$build/pawlctl" || exit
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
    check "origin $origin is refused" put_gets 403 -H "Origin: $origin"
done
check "it may not read the response" allows ""
check "metadata does not replace the origin" put_gets 403 \
    -H 'Origin: http://other.test' -H 'Grpc-Metadata-Origin: http://one.test'
for host in other.test localhost.other.test:80 '[::2]:80' ''; do
    check "host '$host' is refused" put_gets 421 -H "Host: $host"
done
check "metadata does not replace the host" put_gets 421 \
    -H 'Host: other.test' -H 'Grpc-Metadata-Host: localhost'
gets 200 "$url/v3/kv/range" -d '{"key":"YQ=="}'
check "refused requests have written nothing" grep -q '"revision":"1"' "$dir/body"

for origin in http://one.test https://two.test:8443; do
    check "origin $origin is served" put_gets 200 -H "Origin: $origin"
    check "it may read the response" allows "$origin"
done
for host in localhost LocalHost:80 '[::1]:80'; do
    check "host $host is served" put_gets 200 -H "Host: $host"
done
check "--listen-client-http-urls with a host name serves the JSON API" \
    gets 200 "$named/v3/kv/range" -d '{"key":"YQ=="}'
check "the page's own origin is served" gets 200 "$named/version" -H "Origin: $named"
check "the origin of a member is served" gets 200 "$named/version" -H "Origin: $url"
check "with TLS, the same host in clear text is another origin" \
    gets 403 "$secure/version" -H "Origin: ${secure/https/http}"
long=$(printf '%06000d' 0)
check "a very long origin is refused" \
    gets 403 "$secure/version" -H "Host: $long" -H "Origin: https://$long"
check "with TLS any host is served" gets 200 "$secure/version" -H 'Host: other.test'
check "the port for metrics serves any host" \
    gets 200 "$metrics/metrics" -H 'Host: other.test'

# ---- without the JSON API ----------------------------------------------------

start --enable-grpc-gateway=false
check "the JSON API is off" put_gets 404
check "its old prefix is off" gets 404 "$url/v3beta/kv/put" -d '{"key":"YQ=="}'
check "the page is off" gets 404 "$url/ui/"
check "gRPC is served" test "$(ctl put a 1)" = OK

# ---- without flags -----------------------------------------------------------

start
check "all origins and hosts are served" \
    put_gets 200 -H 'Origin: http://other.test' -H 'Host: third.test'
check "all may read the response" allows '*'
