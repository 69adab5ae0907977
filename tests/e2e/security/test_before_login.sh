#!/usr/bin/env bash
# test_before_login.sh - what a client may send before it has authenticated. Each limit is tested
# from both sides.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cd "$dir" || exit
metrics=127.0.0.1:$(free_ports 1)
member_flags=(--bcrypt-cost 4 --listen-metrics-urls "http://$metrics")
require "a member starts" cluster_up pawld n1

# ---- TLS -------------------------------------------------------------------------------
# The peer port accepts a certificate from any issuer, and answers HTTP/1.1 with an error.
peer=$(sed 's|.*//||' members)
create() { # NAME KEY_OPTION...
    quietly openssl req -x509 -nodes -subj /CN=x -keyout "$1.key" -out "$1.crt" -newkey "${@:2}"
}
connect() { # NAME FLAG...
    openssl s_client -quiet -connect "$peer" -cert "$1.crt" -key "$1.key" "${@:2}" <<<"GET /"
}
is_accepted() { prints "HTTP/1.1 400" connect "$@"; }
is_rejected() { fails_with alert connect "${@:2}" && until_true logged n1 "$1"; } # REGEX NAME FLAG...

create plain ed25519
for group in X25519 P-256 P-384 P-521; do
    check "the key exchange $group is accepted" is_accepted plain -groups "$group"
done
check "a finite-field key exchange is rejected" fails_with alert connect plain -groups ffdhe2048

# Prints the type of the server's first record: 22 for a ServerHello, and 21 for an alert.
offer_groups() { # N
    PYTHONPATH=$sources/tests/hostile python3 -B - "${peer#*:}" "$1" <<'END'
import socket, sys, inputs
with socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as server:
    server.sendall(inputs.long_hello(int(sys.argv[2]), 0).data)
    print(server.recv(1)[0])
END
}
check "a client may offer 256 key exchanges" prints_exactly 22 offer_groups 256
check "257 are rejected" prints_exactly 21 offer_groups 257
check "the log says why" until_true logged n1 "too many key exchanges"

for _ in {1..15}; do cat plain.crt; done >chain.crt
check "a chain of 16 certificates is accepted" is_accepted plain -cert_chain chain.crt
cat plain.crt >>chain.crt
check "one of 17 is rejected" is_rejected "more than 16 certificates" plain -cert_chain chain.crt

create named ec -pkeyopt ec_paramgen_curve:P-521
create explicit ec -pkeyopt ec_paramgen_curve:P-521 -pkeyopt ec_param_enc:explicit
check "a named curve is accepted" is_accepted named
check "explicit curve parameters are rejected anywhere in the chain" \
    is_rejected "only named curves" plain -cert_chain explicit.crt

create crl ed25519 -addext crlDistributionPoints=URI:http://ca.example/crl
check "an ordinary CRL distribution point is accepted" is_accepted crl
create relative ed25519 -addext crlDistributionPoints=DER:3010300ea00ca10a300806035504030c0178
check "one with a relative name is rejected" is_rejected "with a relative name" relative
create long ed25519 -addext "nsComment=$(printf '%032000d' 0)"
check "a certificate of almost 32 KiB is accepted" is_accepted long
cat named.crt named.crt >chain.crt
check "a larger chain is rejected" is_rejected "excessive message size" long -cert_chain chain.crt

# Keys with five primes are much faster to generate.
create large rsa:8192 -pkeyopt rsa_keygen_primes:5 -pkeyopt rsa_keygen_pubexp:0x7fffffff
create huge rsa:8200 -pkeyopt rsa_keygen_primes:5
create slow rsa:2048 -pkeyopt rsa_keygen_pubexp:0x80000001
check "a key of 8192 bits with an exponent of 31 bits is accepted" is_accepted large
check "a larger key is rejected" is_rejected "more than 8192 bits" huge
check "a larger exponent is rejected" fails_with alert connect slow

# ---- the metrics port ------------------------------------------------------------------
check "the metrics port serves a client that offers an upgrade to HTTP/2" \
    prints '"health":"true"' curl -s --http2 "http://$metrics/health"
check "it does not speak HTTP/2" \
    fails_with "does not speak HTTP/2" pawlctl --endpoints "$metrics" get k
check "a client that expects TLS there is told so" \
    fails_with "does not use TLS on this port" pawlctl --endpoints "https://$metrics" get k

# ---- large messages --------------------------------------------------------------------
value=$(printf '%020000d' 0)
put='{"key":"aw==","value":"'$value'"}'
check "without authentication, a first request may be large" prints revision post kv/put "$put"
require "authentication is enabled" quietly eval 'ctl user add root:pw && ctl auth enable'
check "a large request without a token gets the usual error" \
    prints "user name is empty" post kv/put "$put"
check "so it does over gRPC" fails_with "user name is empty" etcdctl --endpoints "$(endpoint n1)" \
    --command-timeout 100s put k "$value"
auth_token=a.b.c
check "a client with an invalid token is told to log in again, before its request is parsed" \
    prints "invalid auth token" post kv/put "${put/aw==/?}"
auth_token=$(log_in root pw)
check "with a valid token, a first request may be large" prints revision post kv/put "$put"

# ---- cipher suites of TLS 1.2 ----------------------------------------------------------
create rsa rsa:2048
secure=127.0.0.1:$(free_ports 1)
offer_suites() { openssl s_client -connect "$secure" -tls1_2 -cipher "$1" </dev/null; }
negotiates() { until_true prints "Cipher is $1" offer_suites "$1"; }

restart n1 --listen-client-urls "https://$secure" --cert-file "$dir/rsa.crt" --key-file "$dir/rsa.key"
check "a suite with forward secrecy is accepted" negotiates ECDHE-RSA-AES128-SHA
check "by default, no other suite is" fails_with alert offer_suites 'ALL:!kECDHE:!kDHE'
printf '%s\n' openssl_conf=a '[a]' ssl_conf=b '[b]' system_default=c '[c]' CipherString=AESGCM >strict.cnf
OPENSSL_CONF=$dir/strict.cnf restart n1
check "a suite that openssl.cnf allows is accepted" negotiates ECDHE-RSA-AES128-GCM-SHA256
if prints libssl ldd "$build/pawld"; then
    check "one that it excludes is rejected" fails_with alert offer_suites ECDHE-RSA-AES128-SHA
else
    check "a static pawld does not read that file" negotiates ECDHE-RSA-AES128-SHA
fi
restart n1 --cipher-suites TLS_RSA_WITH_AES_128_CBC_SHA
check "--cipher-suites can enable the RSA key exchange" negotiates AES128-SHA
