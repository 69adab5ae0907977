#!/usr/bin/env bash
# Tests which credentials may read a key, with which flags, over gRPC and JSON. The table in
# credentials.txt has the results of pawld and of etcd 3.7. Those of etcd are verified if
# ETCD names that program, as it does in `make check-differential`.
# shellcheck source=tests/lib.bash
. tests/lib.bash
test_begin
cd "$dir" || exit
export OPENSSL_CONF=/dev/null # the settings of a host can hide what pawld accepts

tls="--cert-file server.crt --key-file server.key"
mtls="$tls --trusted-ca-file ca.crt"
declare -A setups=(
    [plain]=""
    [tls]=$tls
    [auto]="--auto-tls"
    [ca]=$mtls
    [ca-off]="$mtls --client-cert-auth=false"
    [cn]="$mtls --client-cert-auth"
    [cn-crl]="$mtls --client-cert-auth --client-crl-file crl.der"
    [cn-host]="$mtls --client-cert-auth --client-cert-allowed-hostname a.test"
    [jwt]="--auth-token jwt,sign-method=RS256,priv-key=jwt.key,pub-key=jwt.pub"
)

# ---- credentials -----------------------------------------------------------------------

# issue NAME SUBJECT [EXTENSION...] creates NAME.crt, with its chain, and NAME.key. The
# variables ca, days, digest and key replace the defaults.
issue() {
    openssl req -newkey "${key:-ec:curve.pem}" -nodes -subj "$2" -keyout "$1.key" |
        openssl x509 -req -CA "${ca:-ca}.crt" -CAkey "${ca:-ca}.key" -days "${days:-1}" \
            "-${digest:-sha256}" -out "$1.crt" \
            -extfile <(printf '%s\n' subjectAltName=DNS:a.test,IP:127.0.0.1 "${@:3}") &&
        if [ -n "${ca:-}" ]; then cat "$ca.crt" >>"$1.crt"; fi
}

create_keys() {
    local name
    openssl ecparam -name prime256v1 -out curve.pem || return
    for name in ca other-ca; do
        openssl req -x509 -newkey ec:curve.pem -nodes -subj /CN=ca -addext basicConstraints=CA:true \
            -keyout $name.key -out $name.crt || return
    done
    issue server /O=pawl &&
        issue root /CN=root &&
        issue nameless /O=root &&
        issue unknown /CN=ROOT &&
        issue root-first /CN=root/CN=other &&
        issue root-last /CN=other/CN=root &&
        issue other-host /CN=root subjectAltName=DNS:b.test &&
        issue for-servers /CN=root extendedKeyUsage=serverAuth &&
        issue critical /CN=root 1.2.3.4=critical,ASN1:NULL &&
        days=-1 issue expired /CN=root &&
        digest=sha224 issue sha224 /CN=root &&
        key=ed448 issue ed448 /CN=root &&
        ca=other-ca issue untrusted /CN=root &&
        ca=unknown issue by-client /CN=root &&
        issue sub-ca /CN=sub basicConstraints=CA:true &&
        ca=sub-ca issue by-sub-ca /CN=root &&
        issue web-ca /CN=web basicConstraints=CA:true extendedKeyUsage=serverAuth &&
        ca=web-ca issue by-web-ca /CN=root &&
        issue b-ca /CN=b basicConstraints=CA:true 'nameConstraints=permitted;DNS:b.test' &&
        ca=b-ca issue by-b-ca /CN=root &&
        issue revoked /CN=root &&
        pawlctl cert revoke revoked.crt &&
        openssl crl -in ca.crl -outform DER -out crl.der &&
        openssl genrsa -out jwt.key && openssl rsa -in jwt.key -pubout -out jwt.pub
} >certificates.log 2>&1

base64url() { basenc --base64url -w 0 | tr -d =; }

jwt() { # HEADER CLAIMS
    local claims=${2//ROOT/\"username\":\"root\",\"revision\":REV} text
    claims=${claims//REV/$auth_revision}
    claims=${claims//PAST/$((EPOCHSECONDS - 3600))}
    claims=${claims//FUTURE/$((EPOCHSECONDS + 3600))}
    text=$(printf %s "$1" | base64url).$(printf %s "$claims" | base64url)
    echo "$text.$(printf %s "$text" | openssl dgst -sha256 -sign jwt.key | base64url)"
}

# ---- requests --------------------------------------------------------------------------

# send PATH CURL_FLAG... posts its input with $certificate, and prints the response.
send() {
    local flags=(-sk -m 120 --data-binary @-)
    [ "$certificate" = - ] || flags+=(--cert "$certificate.crt" --key "$certificate.key")
    curl "${flags[@]}" "$scheme://$address/$1" "${@:2}"
}

# grpc METHOD FIELD1 FIELD2 CURL_FLAG... sends a message of two short strings.
grpc() {
    perl -e 's/\\u0000/\0/ for @ARGV; print pack("x N/a", pack("(C C/a)2", 10, shift, 18, shift))' "$2" "$3" |
        send "etcdserverpb.$1" "$alpn" --http2-prior-knowledge -H 'Content-Type: application/grpc' "${@:4}"
}

json() { send "v3/$1" --http1.1 "${@:3}" <<<"$2"; } # PATH BODY CURL_FLAG...

grpc_read() { grpc KV/Range k '' "$@" | grep -qa secret; }
json_read() { json kv/range '{"key":"aw=="}' "$@" | grep -q c2VjcmV0; }
json_login() { json auth/authenticate "{\"name\":\"$1\",\"password\":\"$2\"}" | grep '"token"'; }

grpc_login() { # USER PASSWORD: prints the token, which follows the response header
    grpc Auth/Authenticate "$1" "$2" | perl -0777 -ne 'print((unpack "x6 C/a x w a*")[2]) if length' | grep .
}

accepts() { # PROTOCOL CREDENTIAL
    local rest=${2#* }
    case $2 in
    -) "$1_read" ;;
    login*) "$1_login" "${rest%:*}" "${rest#*:}" >/dev/null ;;
    claims*) "$1_read" -H "Authorization: $(jwt '{"alg":"RS256"}' "$rest")" ;;
    jose*) "$1_read" -H "Authorization: $(jwt "$rest" '{ROOT}')" ;;
    *) "$1_read" -H "${2//TOKEN/$token}" ;;
    esac
}

accepted_by() { # CREDENTIAL: prints the result as the table has it
    local result=
    accepts grpc "$1" && result+=g
    accepts json "$1" && result+=j
    echo "${result:--}"
}

# ---- the table -------------------------------------------------------------------------

rows() { sed -E '/^(#|$)/d; s/ *\| */|/g' "$sources/tests/e2e/differential/credentials.txt"; }

admin() {
    local flags=()
    [ "$scheme" = http ] || flags=(--insecure-skip-tls-verify --cert root.crt --key root.key)
    ctl --endpoints "$scheme://$address" "${flags[@]}" "$@"
}

start_server() { # COLUMN PROGRAM SETUP: sets address, alpn, auth_revision and token
    local certificate=root
    read -ra member_flags <<<"${setups[$3]} --bcrypt-cost 4 --auth-token-ttl 3600"
    [[ $3 == @(plain|jwt) ]] && scheme=http || scheme=https
    # Unlike a gRPC client, curl also offers HTTP/1.1, which pawld would choose.
    [ "$1" = pawld ] && alpn=--no-alpn || alpn=--alpn
    cluster_start "$dir" "$2" "$1-$3"
    address=$(endpoint "$1-$3")
    until_true quietly admin put k secret &&
        quietly admin user add root:pw &&
        quietly admin user grant-role root root &&
        quietly admin user add nopw --no-password &&
        quietly grpc Auth/UserAdd empty '' &&
        quietly admin auth enable &&
        auth_revision=$(admin auth status -w json | jq -er .authRevision) &&
        token=$(grpc_login root pw)
}

check_setup() { # COLUMN PROGRAM SETUP
    local pattern certificate credential pawld etcd
    require "$1 starts with the setup $3" start_server "$@"
    while IFS='|' read -r pattern certificate credential pawld etcd _; do
        [[ $3 == @(${pattern// /|}) ]] || continue
        check_equal "$1, setup $3, certificate $certificate, $credential" "${!1}" "$(accepted_by "$credential")"
    done < <(rows)
    member_stop "$dir" "$1-$3"
}

require "the certificates and keys are created" create_keys
for setup in "${!setups[@]}"; do
    check_setup pawld pawld "$setup"
    [ -z "${ETCD:-}" ] || check_setup etcd "$ETCD" "$setup"
done

while IFS='|' read -r _ certificate credential pawld etcd difference; do
    [[ $pawld == - || $etcd == *"$pawld"* ]] ||
        check "the guide says that pawl accepts more: $certificate, $credential" \
            grep -qF "| ${difference:-no row is named} |" "$sources/docs/reference/etcd-differences.md"
done < <(rows)

hint='rejected: .* --client-cert-auth'
check "a member that ignores certificates logs the missing flag" logged pawld-ca "$hint"
check "other members do not" prints_no_line "$hint" cat pawld-{plain,tls,cn}.log

require "pawld starts again" restart pawld-ca
scheme=https address=$(endpoint pawld-ca) certificate=root alpn=--no-alpn
check "the hint is not in the error message, which etcd's clients compare" \
    until_true prints $'grpc-message: etcdserver: user name is empty\r' grpc KV/Range k '' -i
check "the web UI does not take the certificate for a user" \
    prints 'certificateUser = ""' send ui/flags.js -G -H 'Sec-Fetch-Site: same-origin' </dev/null
