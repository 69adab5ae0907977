#!/usr/bin/env bash
# test_trust.sh - doctor reports members that trust or revoke different certificates, and a peer
# certificate that the members would reject. The order and the form of the files do not matter.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cluster_use_tls "$dir" || exit
cd "$PAWL_CERTS" || exit
new_ca() { # NAME [FLAG...]
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -days 999 \
        -addext basicConstraints=CA:TRUE -keyout "$1.key" -out "$1.crt" "${@:2}"
}
{
    mkdir other && (cd other && pawlctl cert ca) && cp ca.crl empty.crl &&
        pawlctl cert client old && pawlctl cert revoke old.crt && cp ca.crl one.crl &&
        pawlctl cert revoke app.crt && cp ca.crt first.crt && pawlctl cert renew ca.crt &&
        new_ca top && new_ca middle -CA top.crt -CAkey top.key
} >>"$dir/certificates.log" 2>&1 || exit

put() { cat >new && mv new "$1"; } # FILE
# issue MEMBER USAGE [CHAIN]: a peer certificate of the intermediate CA
issue() { sign leaf middle 365 "$2" IP:127.0.0.1 && cat leaf.key leaf.crt "${@:3}" | put "$1.pem"; }

findings_are() { # PATTERN
    ctl doctor -w json >"$dir/doctor.log"
    capture jq -r '[.problems[] | select(.check == "certificate").title] | join("; ")' "$dir/doctor.log" &&
        [[ $printed =~ ^$1$ ]]
}
finds() { check "$1" until_true findings_are "$2"; }
differ() { echo "The $1 on (n3 differ from those on n., n.|n., n. differ from those on n3)"; }

mapfile -t ports < <(free_ports 6)
echo "n1=https://127.0.0.1:${ports[4]},n2=https://127.0.0.1:${ports[5]},n3=https://127.0.0.1:${ports[0]}" >"$dir/members"
for n in 1 2 3; do
    for port in client peer; do
        cat ca.crt other/ca.crt top.crt >"n$n.$port.ca" && cp ca.crl "n$n.$port.crl"
    done
    issue "n$n" serverAuth,clientAuth middle.crt || exit
    member_flags=(--cert-file "$PWD/server.crt" --key-file "$PWD/server.key"
        --trusted-ca-file "$PWD/n$n.client.ca" --client-crl-file "$PWD/n$n.client.crl"
        --peer-trusted-ca-file "$PWD/n$n.peer.ca" --peer-crl-file "$PWD/n$n.peer.crl"
        --peer-cert-file "$PWD/n$n.pem" --peer-key-file "$PWD/n$n.pem" --peer-cert-allowed-cn member)
    member_start "$dir" pawld "n$n" "https://127.0.0.1:${ports[n]}" "https://127.0.0.1:${ports[(n + 3) % 6]}"
done
use_endpoints "127.0.0.1:${ports[1]},127.0.0.1:${ports[2]},127.0.0.1:${ports[3]}"
until_true is_healthy || exit
finds "equal files" ''

# Each quiet state follows one with a finding, so it shows that the new file was read.
for port in client peer; do
    put n3.$port.crl <one.crl
    finds "$port: an older list" "$(differ "revoked $port certificates")"
    openssl crl -in ca.crl -outform DER | put n3.$port.crl
    finds "$port: the same list in DER" ''
    put n3.$port.crl <empty.crl
    finds "$port: an empty list" "$(differ "revoked $port certificates")"
    cat ca.crt one.crl other/ca.crt other/ca.crl ca.crl top.crt | put n3.$port.ca
    finds "$port: overlapping lists in the file of the CAs" ''
    put n3.$port.crl <ca.crl
    cat ca.crt top.crt | put n3.$port.ca
    finds "$port: a missing CA" "$(differ "trusted $port CAs")"
    { cat top.crt other/ca.crt other/ca.crt && openssl x509 -text -in first.crt; } | put n3.$port.ca
    finds "$port: another order, a duplicate, and the CA before its renewal" ''
done

rejected() { # SITUATION REASON
    finds "$1" "The peer certificate of n3 fails its own checks: .*/n3.pem $2.*"
    check "$1: the log" until_true logged n3 "will reject new connections.*$2"
    issue n3 serverAuth,clientAuth middle.crt
    finds "$1: it is corrected" ''
}
issue n3 serverAuth,clientAuth
rejected "no intermediate CA" 'is signed by an unknown CA'
for usage in serverAuth clientAuth; do
    issue n3 $usage middle.crt
    rejected "only $usage" 'has the wrong extended key usage'
done
cat server.key server.crt | put n3.pem
rejected "another name" 'has a common name that is not allowed'

sign outgoing ca 365 clientAuth IP:127.0.0.1
issue n3 serverAuth
finds "a fault before the restart" '.*unknown CA'
issue n3 serverAuth middle.crt
restart n3 --peer-client-cert-file "$PWD/outgoing.crt" --peer-client-key-file "$PWD/outgoing.key"
until_true is_healthy
finds "a separate certificate for each direction" ''
sign outgoing ca 365 serverAuth IP:127.0.0.1
finds "the outgoing one lacks clientAuth" '.*/outgoing.crt has the wrong extended key usage.*'
