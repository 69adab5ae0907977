#!/usr/bin/env bash
# test_certificates.sh - the certificates of `pawlctl cert` work with etcd's server and
# etcdctl, whose TLS is that of Go, and with curl, whose is OpenSSL's.
#
# ETCD says which etcd to run.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

etcd=${ETCD:-etcd}

mapfile -t ports < <(free_ports 2)
url=https://127.0.0.1:${ports[0]}
peer_url=https://127.0.0.1:${ports[1]}
mkdir "$dir/other-ca"
(cd "$dir" && pawlctl cert all 127.0.0.1 &&
    pawlctl cert client alice && cd other-ca && pawlctl cert all 127.0.0.1) \
    >"$dir/created.log" || exit

check "openssl accepts them" openssl verify -x509_strict -purpose sslserver \
    -CAfile "$dir/ca.crt" "$dir/server.crt" >"$dir/verified"

server_start server "$etcd" --data-dir "$dir/data" \
    --listen-client-urls "$url" --advertise-client-urls "$url" \
    --listen-peer-urls "$peer_url" --initial-advertise-peer-urls "$peer_url" \
    --initial-cluster "default=$peer_url" \
    --cert-file "$dir/server.crt" --key-file "$dir/server.key" \
    --trusted-ca-file "$dir/ca.crt" --client-cert-auth \
    --peer-cert-file "$dir/server.crt" --peer-key-file "$dir/server.key" \
    --peer-trusted-ca-file "$dir/ca.crt" --peer-client-cert-auth

as_user() { # USER ARGUMENT...
    etcdctl --endpoints "$url" --cacert "$dir/ca.crt" --cert "$dir/$1.crt" --key "$dir/$1.key" "${@:2}"
}

put() { # USER
    [ "$(as_user "$1" put k v 2>>"$dir/client.log")" = OK ]
}

check "etcdctl writes with the certificate of root" until_true put root
check "etcdctl writes with the certificate of a user" put alice
other_ca_is_rejected() {
    ! put other-ca/root && grep -q "signed by unknown authority" "$dir/server.log"
}
check "a certificate of another CA is rejected" other_ca_is_rejected
check "curl accepts the server" curl -sf --cacert "$dir/ca.crt" \
    --cert "$dir/root.crt" --key "$dir/root.key" -o "$dir/health" "$url/health"

# The server reads the renewed file for its next connection, or still uses the
# old certificate, which is valid too.
(cd "$dir" && pawlctl cert renew server.crt root.crt) >>"$dir/created.log"
check "renewed certificates work" put root

# The common name is the user.
{
    as_user root user add root --new-user-password x
    as_user root user add alice --new-user-password x
    as_user root user grant-role root root
    as_user root auth enable
} >>"$dir/client.log" 2>&1
check "root may do everything" put root
check "alice has no permission" fails_with "permission denied" as_user alice put k v

# ---- unusable files -----------------------------------------------------------
cd "$dir/other-ca" || exit
check "a missing certificate is named" fails_with 'none.crt: No such file' pawlctl cert renew none.crt
for name in ca server; do
    openssl pkey -in $name.key -aes128 -passout pass:secret -out encrypted && mv encrypted $name.key
done
check "pawlctl asks for no passphrase" prints_no_line 'pass phrase' fails pawlctl cert client bob <<<secret
check "pawld asks for no passphrase" prints_no_line 'pass phrase' fails pawld --data-dir unused \
    --listen-client-urls "$url" --cert-file server.crt --key-file server.key <<<secret

# Ed25519 cannot sign a SHA-256 digest.
openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -addext basicConstraints=CA:true \
    -keyout ca.key -out ca.crt 2>>"$dir/created.log"
check "an error of OpenSSL is reported" fails_with 'cannot create a certificate: ' pawlctl cert client bob
