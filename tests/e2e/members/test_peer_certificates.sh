#!/usr/bin/env bash
# test_peer_certificates.sh - three members with --peer-cert-file. Each attack on the peer
# port is rejected and logged, and a renewed certificate needs no restart.
#
# Attackers that complete the handshake: test_outsiders.c.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cd "$dir" || exit
mkdir other-ca
{
    pawlctl cert all 127.0.0.1 && pawlctl cert client member &&
        sign expired ca 0 serverAuth,clientAuth IP:127.0.0.1 &&
        sign server-only ca 1 serverAuth IP:127.0.0.1 &&
        (cd other-ca && pawlctl cert all 127.0.0.1)
} >created.log 2>&1 || exit

member_flags=(--peer-cert-file server.crt --peer-key-file server.key
    --peer-trusted-ca-file ca.crt)
cluster_start "$dir" pawld n1 n2 n3
port=$(sed 's/,.*//; s/.*://' members) # of n1

writes() { until_true quietly at "$1" pawlctl put k v; }
all_write() { writes n1 && writes n2 && writes n3; }
check "members with certificates form a cluster" all_write

# ---- attacks ---------------------------------------------------------------------------
rejected() { # REASON [CERTIFICATE]
    openssl s_client -connect "127.0.0.1:$port" -quiet ${2:+-cert "$2.crt" -key "$2.key"} \
        </dev/null 2>&1 | grep -aq alert && until_true logged n1 "peer port was rejected: .*$1"
}
broken() { # REASON BYTES
    printf %b "$2" >"/dev/tcp/127.0.0.1/$port" && until_true logged n1 "peer port was rejected: .*$1"
}
check "no certificate" rejected "did not send a certificate"
check "a certificate of another CA" rejected "unknown CA" other-ca/server
check "an expired certificate" rejected "has expired" expired
check "the certificate of a client" rejected "only valid for clients" root
check "clear text" broken "does not use TLS" 'PRI * HTTP/2.0'
check "a truncated handshake" broken "during the TLS handshake" '\x16\x03\x01\x02\x00\x01'
check "a handshake that is too large" broken "excessive message size" \
    '\x16\x03\x01\x00\x04\x01\xff\xff\xff'
check "the members still work" all_write
check "the log calls no address on the peer port a client" fails logged n1 'client [0-9]'

# ---- renewal ---------------------------------------------------------------------------
cluster_stop "$dir"
member_restart "$dir" n1
member_restart "$dir" n2
restart n3 --peer-cert-file expired.crt --peer-key-file expired.key
check "a member with an expired certificate is rejected" until_true logged n2 "peer port was rejected: .*has expired"
pawlctl cert renew expired.crt >>created.log
check "it is back after the renewal" all_write

# ---- a second certificate for outgoing connections -------------------------------------
cluster_stop "$dir"
two=(--peer-cert-file server-only.crt --peer-key-file server-only.key
    --peer-client-cert-file member.crt --peer-client-key-file member.key)
restart n1 "${two[@]}" --peer-cert-allowed-cn member
restart n2 "${two[@]}"
restart n3 "${two[@]}"
check "members with two certificates work, with allowed names or without" all_write
check "a certificate with another name" rejected "common name that is not allowed" root

# ---- allowed host names, and revocation ------------------------------------------------
revoke() { # CERTIFICATE
    touch index
    printf '[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\n' >ca.cnf
    openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key -revoke "$1" &&
        openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key -gencrl -crldays 1 -out list
}
{ sign revoked ca 1 serverAuth,clientAuth IP:127.0.0.1 && revoke revoked.crt; } >>created.log 2>&1
cluster_stop "$dir"
for name in n1 n2 n3; do
    restart "$name" --peer-cert-allowed-cn= --peer-cert-allowed-hostname 127.0.0.1 \
        --peer-client-cert-file= --peer-client-key-file= --peer-cert-file server.crt \
        --peer-key-file server.key --peer-crl-file list
done
check "members with an allowed host name work" all_write
check "a certificate without that host name" rejected "not valid for this host name" root
check "a revoked certificate" rejected "has been revoked" revoked

# ---- two certificates, and the CA of clients -------------------------------------------
cluster_stop "$dir"
restart n1 "${two[@]}" --peer-cert-allowed-hostname= --trusted-ca-file ca.crt --auto-tls \
    --listen-client-urls https://127.0.0.1:0
check "the certificate of a client is still rejected" \
    until_true rejected "only valid for clients" root
