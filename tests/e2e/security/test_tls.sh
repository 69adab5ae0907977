#!/usr/bin/env bash
# test_tls.sh - a member whose client port uses TLS: etcdctl, pawlctl and curl, rejected
# clients, and new certificates without a restart.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cluster_use_tls "$dir" || exit
cd "$PAWL_CERTS" || exit
mkdir other-ca
(pawlctl cert client alice && pawlctl cert server 127.0.0.1 --out peer &&
    set_validity server ca "-335 days" "30 days" && set_validity peer ca "-356 days" "9 days" &&
    cd other-ca && pawlctl cert all 127.0.0.1 && pawlctl cert client alice) \
    >"$dir/created.log" || exit
ETCDCTL_CERT=alice.crt ETCDCTL_KEY=alice.key

clear_url=http://127.0.0.2:$(free_ports 1)
member_flags+=(--listen-metrics-urls "$clear_url" --peer-cert-file "$PWD/peer.crt"
    --peer-key-file "$PWD/peer.key" --peer-trusted-ca-file "$PWD/ca.crt")
cluster_up pawld server
url=https://$PAWLCTL_ENDPOINTS
use_endpoints "$url"

etcd_ctl() { etcdctl --endpoints "$url" --dial-timeout 100s --command-timeout 100s "$@"; }
as_root() { ETCDCTL_CERT=root.crt ETCDCTL_KEY=root.key "$@"; }
bare_ctl() { env -u ETCDCTL_CACERT -u ETCDCTL_CERT -u ETCDCTL_KEY pawlctl "$@"; }

check "the member starts" until_true prints '"health":"true"' http /health
check "etcdctl writes" prints OK etcd_ctl put k v1
check "pawlctl reads" prints v1 ctl get k
check "pawlctl locks" prints locked ctl lock l -- echo locked
check "pawlctl queries the status of the endpoint" prints "$url" ctl endpoint status
check "pawlctl top, with metrics" prints "locks: 0 held" ctl top --once
check "curl gets metrics" prints etcd_server_has_leader http /metrics

# has_expiry PORT FILE: the metric has the expiry time of that certificate.
has_expiry() {
    local ends
    ends=$(openssl x509 -noout -enddate -in "$PWD/$2" | cut -d= -f2)
    prints "{port=\"$1\",file=\"$PWD/$2\"} $(date -d "$ends" +%s)" http /metrics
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
check "curl gets the web UI" prints '<html' http /ui/
check "curl over HTTP/1.1" prints '"health":"true"' http /health --http1.1
check "the other port is in clear text" prints '"health":"true"' curl -sS "$clear_url/health"

# ---- rejected clients
rejection=$(bare_ctl --cacert ca.crt get k 2>&1)
check "without a certificate" prints "requires a client certificate" echo "$rejection"
check "its log line" until_true logged server "the client did not send a certificate"
openssl s_client -connect "$(sed 's|.*//||' "$dir/members")" -quiet </dev/null &>/dev/null
check "the peer port has its own line, and its own rate limit" until_true logged server \
    "a connection from [0-9.:]+ to the peer port was rejected: .* did not send a certificate"
check "it names the flags" prints "Set --cert and --key" echo "$rejection"
check "with the key of another certificate" prints "alice.key: the private key does not match" \
    bare_ctl --cert alice.crt --key other-ca/alice.key get k
check "with the certificate of another CA" prints "does not trust the CA" \
    bare_ctl --cacert ca.crt --cert other-ca/alice.crt --key other-ca/alice.key get k
check "with another CA for the server" prints "--cacert" \
    bare_ctl --cacert other-ca/ca.crt get k
check "in clear text" prints "this port requires TLS" curl -sS "http://${url#https://}/health"
check "pawlctl in clear text" prints "try https://" \
    bare_ctl --endpoints "http://${url#https://}" get k
check "TLS on a port without it" prints "does not use TLS" \
    bare_ctl --endpoints "https://${clear_url#http://}" --cacert ca.crt get k

peer=$(ctl member list -w json | jq -r '.members[0].peerURLs[0]')
for scheme in http https; do
    check "pawlctl recognises the peer port with $scheme://" fails_with "this is a peer port" \
        bare_ctl --endpoints "$scheme://${peer#*://}" get k
done
check "it does so even if the peer port would accept its certificate" fails_with "this is a peer port" \
    bare_ctl --endpoints "https://${peer#*://}" --cacert ca.crt --cert peer.crt --key peer.key get k
check "curl gets the same hint" prints "this is a peer port" curl -sS "http://${peer#*://}/health"

# ---- new certificates, while a client is connected
serial() {
    openssl s_client -connect "${url#https://}" </dev/null 2>/dev/null |
        openssl x509 -noout -serial
}
pawlctl watch k >"$dir/watch.log" 2>&1 &
is_watched() { prints OK etcd_ctl put k begun && grep -q begun "$dir/watch.log"; }
check "a watch begins" until_true is_watched
old=$(serial)
cp server.crt server.old
head -c 300 server.old >server.crt # half-written
check "a file that is incomplete is logged" until_true logged server "still using the previous ones"
check "it is not used" test "$(serial)" = "$old"
cp server.old server.crt
pawlctl cert renew server.crt >"$dir/renewed.log" 2>&1
has_new_serial() { capture serial && [ "$printed" != "$old" ]; }
check "new connections get the new certificate" until_true has_new_serial
check "the metric has its expiry" has_expiry client server.crt
check "a new client works" prints OK etcd_ctl put k v2
check "the watch goes on" until_true grep -q v2 "$dir/watch.log"

# ---- the common name of a certificate is the user
for command in "user add root --no-password" "user grant-role root root" \
    "user add alice --no-password" "role add app" "user grant-role alice app" \
    "role grant-permission app readwrite app/a app/b" "auth enable"; do
    # shellcheck disable=SC2086 # words
    as_root ctl $command >>"$dir/users.log" || cat "$dir/users.log"
done
check "a user without a password writes where it may" prints OK etcd_ctl put app/a v
check "it reads nothing else" prints "permission denied" etcd_ctl get k
with_headers() { as_root post kv/range '{"key":"aw=="}' "${@/#/-H}"; } # HEADER...
# Otherwise any web page could write as the user whose certificate a browser has.
check "the JSON API does not take the user from a certificate" \
    prints "user name is empty" with_headers
check "the error names the header that a program must send" prints "Pawl-Client" with_headers
check "it takes the user for a program" prints '"kvs"' with_headers "Pawl-Client: curl"
check "and for its own web UI" prints '"kvs"' with_headers "Sec-Fetch-Site: same-origin"
check "but not for a page of another site" prints "user name is empty" \
    with_headers "Pawl-Client: page" "Sec-Fetch-Site: same-site"
check "nor for a page in a browser that sends only Origin" prints "user name is empty" \
    with_headers "Pawl-Client: page" "Origin: $url"
check "nor for a script that imitates the browser's header" prints "user name is empty" \
    with_headers "Grpc-Metadata-Sec-Fetch-Site: same-origin" "Origin: $url"
check "root reads all" prints v2 as_root ctl get k
