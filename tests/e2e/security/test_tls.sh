#!/usr/bin/env bash
# test_tls.sh - a member whose client port uses TLS: etcdctl, pawlctl and curl, rejected
# clients, and new certificates without a restart.
#
# B says where pawld and pawlctl were built (build/release).
set -u
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

PATH=$build:$PATH
server= # process id
watcher=

clean_up() {
    # shellcheck disable=SC2086 # either may be empty
    kill $watcher $server
    wait
} 2>/dev/null

mapfile -t ports < <(free_ports 3)
url=https://127.0.0.1:${ports[0]}
clear_url=http://127.0.0.1:${ports[1]}
mkdir "$dir/stranger"
(cd "$dir" && pawlctl cert all 127.0.0.1 && pawlctl cert client alice &&
    pawlctl cert server 127.0.0.1 --out peer &&
    pawlctl cert renew --days 30 server.crt && pawlctl cert renew --days 9 peer.crt &&
    cd stranger && pawlctl cert all 127.0.0.1 && pawlctl cert client alice) \
    >"$dir/created.log" || exit

setpriv --pdeathsig KILL pawld --data-dir "$dir/data" \
    --listen-client-urls "$url" --listen-metrics-urls "$clear_url" \
    --listen-peer-urls "http://127.0.0.1:${ports[2]}" \
    --cert-file "$dir/server.crt" --key-file "$dir/server.key" \
    --trusted-ca-file "$dir/ca.crt" --client-cert-auth \
    --peer-cert-file "$dir/peer.crt" --peer-key-file "$dir/peer.key" \
    --peer-trusted-ca-file "$dir/ca.crt" \
    >"$dir/server.log" 2>&1 &
server=$!

ca=$dir/ca.crt
export ETCDCTL_API=3

etcd_ctl() {
    etcdctl --endpoints "$url" --cacert "$ca" --cert "$dir/alice.crt" \
        --key "$dir/alice.key" "$@"
}
pawl_ctl() {
    pawlctl --endpoints "$url" --cacert "$ca" --cert "$dir/alice.crt" \
        --key "$dir/alice.key" "$@" 2>&1
}
page() { # PATH
    curl -sS --cacert "$ca" --cert "$dir/alice.crt" --key "$dir/alice.key" "$url$1"
}
has() { # TEXT COMMAND...
    local text=$1
    shift
    "$@" 2>&1 | grep -qF -- "$text"
}
logged() { grep -qF -- "$1" "$dir/server.log"; }

check "the member starts" until_true has '"health":"true"' page /health
check "etcdctl writes" has OK etcd_ctl put k v1
check "pawlctl reads" has v1 pawl_ctl get k
check "pawlctl locks" has locked pawl_ctl lock l echo locked
check "pawlctl queries the status of the endpoint" has "$url" pawl_ctl endpoint status
check "pawlctl top, with metrics" has "locks: 0 held" pawl_ctl top --once
check "curl gets metrics" has etcd_server_has_leader page /metrics

# has_expiry PORT FILE: the metric has the expiry time of that certificate.
has_expiry() {
    local ends
    ends=$(openssl x509 -noout -enddate -in "$dir/$2" | cut -d= -f2)
    has "{port=\"$1\",file=\"$dir/$2\"} $(date -d "$ends" +%s)" page /metrics
}
# warned FILE DAYS: the log warns of an expiry in DAYS days, or in one day less
# if a second has passed since the certificate was created.
warned() {
    grep -qE "/$1: the certificate expires in ($2|$(($2 - 1))) days" "$dir/server.log"
}
check "a metric has the expiry of the certificate" has_expiry client server.crt
check "and that of the one for members" has_expiry peer peer.crt
check "and that of the CA" has_expiry client ca.crt
check "a warning in the log" until_true warned server.crt 30
check "and for members" until_true warned peer.crt 9
check "none for the CA" test "$(grep -c "the certificate expires" "$dir/server.log")" = 2
check "curl gets the page for operators" has '<html' page /ui/
check "curl over HTTP/1.1" has '"health":"true"' \
    curl -sS --http1.1 --cacert "$ca" --cert "$dir/alice.crt" --key "$dir/alice.key" \
    "$url/health"
check "the other port is in clear text" has '"health":"true"' curl -sS "$clear_url/health"

# ---- rejected clients
refusal=$(pawlctl --endpoints "$url" --cacert "$ca" get k 2>&1)
check "without a certificate" has "requires a client certificate" echo "$refusal"
check "its log line" until_true logged "the client has sent no certificate"
check "it names the flags" has "Set --cert and --key" echo "$refusal"
check "with the key of another certificate" has "alice.key: this key does not belong" \
    pawlctl --endpoints "$url" --cert "$dir/alice.crt" --key "$dir/stranger/alice.key" get k
check "with the certificate of another CA" has "does not trust the CA" \
    pawlctl --endpoints "$url" --cacert "$ca" --cert "$dir/stranger/alice.crt" \
    --key "$dir/stranger/alice.key" get k
check "with another CA for the server" has "--cacert" \
    pawlctl --endpoints "$url" --cacert "$dir/stranger/ca.crt" get k
check "in clear text" has "This port needs TLS" curl -sS "http://${url#https://}/health"
check "pawlctl in clear text" has "its URL may begin with https://" \
    pawlctl --endpoints "http://${url#https://}" get k
check "TLS on a port without it" has "does not use TLS" \
    pawlctl --endpoints "https://${clear_url#http://}" --cacert "$ca" get k

# ---- new certificates, while a client is connected
serial() {
    openssl s_client -connect "${url#https://}" </dev/null 2>/dev/null |
        openssl x509 -noout -serial
}
pawlctl --endpoints "$url" --cacert "$ca" --cert "$dir/alice.crt" \
    --key "$dir/alice.key" watch k >"$dir/watch.log" 2>&1 &
watcher=$!
is_watched() { has OK etcd_ctl put k begun && grep -q begun "$dir/watch.log"; }
check "a watch begins" until_true is_watched
old=$(serial)
cp "$dir/server.crt" "$dir/server.old"
head -c 300 "$dir/server.old" >"$dir/server.crt" # half-written
check "a file that is incomplete is logged" until_true logged "new connections use the previous ones"
check "it is not used" test "$(serial)" = "$old"
cp "$dir/server.old" "$dir/server.crt"
(cd "$dir" && pawlctl cert renew server.crt) >"$dir/renewed.log" 2>&1
has_new_serial() { [ "$(serial)" != "$old" ]; }
check "new connections get the new certificate" until_true has_new_serial
check "the metric has its expiry" has_expiry client server.crt
check "a new client works" has OK etcd_ctl put k v2
check "the watch goes on" until_true grep -q v2 "$dir/watch.log"

# ---- the common name of a certificate is the user
root_ctl() {
    pawlctl --endpoints "$url" --cacert "$ca" --cert "$dir/root.crt" \
        --key "$dir/root.key" "$@" 2>&1
}
for command in "user add root --no-password" "user grant-role root root" \
    "user add alice --no-password" "role add app" "user grant-role alice app" \
    "role grant-permission app readwrite app/a app/b" "auth enable"; do
    # shellcheck disable=SC2086 # words
    root_ctl $command >>"$dir/users.log" || cat "$dir/users.log"
done
check "a user without a password writes where it may" has OK etcd_ctl put app/a v
check "it reads nothing else" has "permission denied" etcd_ctl get k
# Otherwise any web page could write as the user whose certificate a browser has.
check "the JSON API does not take the user from a certificate" \
    has "user name is empty" \
    curl -sS --cacert "$ca" --cert "$dir/root.crt" --key "$dir/root.key" \
    -d '{"key":"aw=="}' "$url/v3/kv/range"
with_headers() { # HEADER...
    curl -sS --cacert "$ca" --cert "$dir/root.crt" --key "$dir/root.key" \
        "${@/#/-H}" -d '{"key":"aw=="}' "$url/v3/kv/range"
}
check "the error names the header that a program must send" has "Pawl-Client" with_headers
check "it takes the user for a program" has '"kvs"' with_headers "Pawl-Client: curl"
check "and for its own page" has '"kvs"' with_headers "Sec-Fetch-Site: same-origin"
check "but not for a page of another site" has "user name is empty" \
    with_headers "Pawl-Client: page" "Sec-Fetch-Site: same-site"
check "nor for a page in a browser that sends only Origin" has "user name is empty" \
    with_headers "Pawl-Client: page" "Origin: $url"
check "nor for a script that imitates the browser's header" has "user name is empty" \
    with_headers "Grpc-Metadata-Sec-Fetch-Site: same-origin" "Origin: $url"
check "root reads all" has v2 root_ctl get k
