#!/usr/bin/env bash
# test_attacker.sh - attacks on the client port: wrong certificates, broken and
# unfinished handshakes, forged and replayed tokens. Each is refused, and a log line has
# the reason. A client beside them writes and watches, and notices nothing.
#
# Clients without a certificate or without TLS: test_tls.sh. Tokens of another cluster or
# of an old password: test_auth.sh.
#
# B says where pawld and pawlctl were built (build/release). HANDSHAKES is the number of
# unfinished handshakes at the same time.
set -u
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

PATH=$build:$PATH
server= # process ids
watcher=
writer=
clean_up() {
    # shellcheck disable=SC2086 # some may be empty
    kill $watcher $writer $server && wait $server
} 2>/dev/null

# ---- a server with users ---------------------------------------------------------
mapfile -t ports < <(free_ports 2)
port=${ports[0]}
url=https://127.0.0.1:$port
mkdir "$dir/stranger"
(cd "$dir" && pawlctl cert all 127.0.0.1 && cd stranger && pawlctl cert ca) \
    >"$dir/created.log" || exit

# sign NAME CA DAYS PURPOSE HOST: a certificate for a client. Without days it has expired.
sign() {
    openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" \
        -keyout "$dir/$1.key" -out "$dir/$1.csr" &&
        openssl x509 -req -in "$dir/$1.csr" -CA "$2.crt" -CAkey "$2.key" -CAcreateserial \
            -days "$3" -extfile <(printf 'extendedKeyUsage=%s\nsubjectAltName=DNS:%s\n' \
                "$4" "$5") -out "$dir/$1.crt"
} 2>>"$dir/created.log"
sign good "$dir/ca" 1 clientAuth clients.test
sign foreign "$dir/stranger/ca" 1 clientAuth clients.test
sign expired "$dir/ca" 0 clientAuth clients.test
sign server-only "$dir/ca" 1 serverAuth clients.test
sign other-host "$dir/ca" 1 clientAuth other.test

setpriv --pdeathsig KILL pawld --data-dir "$dir/data" --bcrypt-cost 4 \
    --listen-client-urls "$url" --listen-peer-urls "http://127.0.0.1:${ports[1]}" \
    --cert-file "$dir/server.crt" --key-file "$dir/server.key" \
    --trusted-ca-file "$dir/ca.crt" --client-cert-auth \
    --client-cert-allowed-hostname clients.test --audit-log "$dir/audit" \
    >"$dir/server.log" 2>&1 &
server=$!

good() {
    pawlctl --endpoints "$url" --cacert "$dir/ca.crt" --cert "$dir/good.crt" \
        --key "$dir/good.key" "$@"
}
logged() { grep -q -- "$1" "$dir/server.log"; }

until_true good put k start >"$dir/client.log" 2>&1 || exit
{
    good user add root:rpw
    good user add eve:epw
    good auth enable
} >>"$dir/client.log" 2>&1
export PAWLCTL_USER=root PAWLCTL_PASSWORD=rpw

# ---- a client that must notice nothing ---------------------------------------------
# The subshell becomes pawlctl, so that a signal to $watcher ends it.
(pawlctl() { exec pawlctl "$@"; } && good watch k) >"$dir/watched" 2>"$dir/watch.err" &
watcher=$!
is_watched() { good put k begin >>"$dir/client.log" && grep -q begin "$dir/watched"; }
check "a watch begins" until_true is_watched

write_until_stopped() {
    local n=0
    until [ -e "$dir/stop" ]; do
        n=$((n + 1))
        good put k "value-$n" >>"$dir/client.log" || echo "value-$n failed"
        echo "value-$n" >>"$dir/written"
    done
}
write_until_stopped >"$dir/write.err" 2>&1 &
writer=$!

# ---- wrong certificates --------------------------------------------------------------
attack() { # CERTIFICATE ARGUMENT...
    openssl s_client -connect "127.0.0.1:$port" -quiet -cert "$dir/$1.crt" \
        -key "$dir/$1.key" "${@:2}" </dev/null 2>&1
}
# refused ALERT REASON COMMAND...: the attacker gets the alert, and the log the reason.
refused() {
    "${@:3}" | grep -qi "alert $1" && until_true logged "rejected: .*$2"
}
check "a certificate of another CA" refused "unknown ca" "signed by an unknown CA" attack foreign
check "an expired certificate" refused "certificate expired" "has expired" attack expired
check "a certificate for servers only" refused "unsupported certificate" clientAuth \
    attack server-only
check "a certificate for another host" refused "" "not for this name" attack other-host
check "TLS 1.1" refused "protocol version" "no version of TLS in common" \
    attack good -tls1_1 -cipher 'DEFAULT:@SECLEVEL=0'

renegotiate() { # s_client does it for an R at the start of a line
    { echo R && until_true logged renegotiate; } |
        openssl s_client -connect "127.0.0.1:$port" -tls1_2 -cert "$dir/good.crt" \
            -key "$dir/good.key" >"$dir/renegotiated" 2>&1
    logged "rejected: .*renegotiate"
}
check "renegotiation" renegotiate

# ---- broken and unfinished handshakes --------------------------------------------------
hello='\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03' # the rest is missing

# answered BYTES REASON: the server closes the connection, and the log has the reason.
answered() {
    local fd
    exec {fd}<>"/dev/tcp/127.0.0.1/$port"
    # shellcheck disable=SC2059 # it has escapes
    printf "$1" >&"$fd"
    cat <&"$fd" >"$dir/answer"
    exec {fd}>&-
    until_true logged "rejected: .*$2"
}
truncated() {
    local fd
    exec {fd}<>"/dev/tcp/127.0.0.1/$port"
    # shellcheck disable=SC2059
    printf "$hello" >&"$fd"
    exec {fd}>&-
    until_true logged "rejected: closed by the peer during the TLS handshake"
}
check "a truncated handshake" truncated
check "a record that is too large" answered '\x16\x03\x01\xff\xff\x01' "TLS: packet length"
check "a handshake that is too large" answered '\x16\x03\x01\x00\x04\x01\xff\xff\xff' \
    "TLS: excessive message size"

# The handshakes are so many that the good client would notice if they blocked
# each other.
unfinished() {
    local fds=() fd
    ulimit -n "$(ulimit -Hn)"
    for ((i = 0; i < ${HANDSHAKES:-2000}; i++)); do
        exec {fd}<>"/dev/tcp/127.0.0.1/$port" || return
        # shellcheck disable=SC2059
        printf "$hello" >&"$fd"
        fds+=("$fd")
    done
    for fd in "${fds[@]}"; do
        cat <&"$fd" >"$dir/answer" # until the server closes it
        exec {fd}>&-
    done
    until_true logged "rejected: the handshake timed out"
} 2>>"$dir/client.log"
check "unfinished handshakes are closed" unfinished
logged_rarely() { # at most once a minute
    until_true logged "$1" &&
        [ "$(grep -c "$1" "$dir/server.log")" -le $((SECONDS / 60 + 1)) ]
}
check "they leave few lines in the log" logged_rarely "handshake timed out"

# ---- tokens --------------------------------------------------------------------------
post() { # PATH BODY TOKEN
    curl -sS --cacert "$dir/ca.crt" --cert "$dir/good.crt" --key "$dir/good.key" \
        -H "Authorization: $3" -d "$2" "$url/v3/$1"
}
log_in() {
    post auth/authenticate '{"name":"eve","password":"epw"}' '' |
        sed -n 's/.*"token":"\([^"]*\)".*/\1/p'
}
base64url() { openssl base64 -A | tr '+/' '-_' | tr -d =; }
ask() { post auth/user/get '{"name":"eve"}' "$1"; } # she may do that
is_valid() { ask "$1" | grep -q '"header"'; }
is_invalid() { ask "$1" | grep -q '"message":"etcdserver: invalid auth token"'; }

token=$(log_in)
claims=$(cut -d. -f2 <<<"$token")
check "a genuine token" is_valid "$token"
check "a token without a signature" is_invalid \
    "$(printf '{"alg":"none","typ":"JWT"}' | base64url).$claims."
signed=$(cut -d. -f1 <<<"$token").$claims
check "a token that is signed with another key" is_invalid \
    "$signed.$(printf %s "$signed" | openssl dgst -sha256 -hmac guessed -binary | base64url)"
good user delete eve >>"$dir/client.log"
check "a token of a deleted user" is_invalid "$token"
good user add eve:epw >>"$dir/client.log"
check "a token of a user who was created again" is_invalid "$token"
check "her new token" is_valid "$(log_in)"
guess() {
    post auth/authenticate '{"name":"eve","password":"guessed"}' '' |
        grep -q "authentication failed"
}
check "a wrong password" guess
check "another one" guess
check "the log has wrong passwords" logged_rarely "rejected: wrong password for user eve"
check "the log has invalid tokens" logged_rarely "rejected: its token is invalid"
check "the audit log has these requests" until_true \
    grep -q '"client":"127.0.0.1:.*UserGet.*invalid auth token' "$dir/audit"

# ---- the good client -------------------------------------------------------------------
touch "$dir/stop"
wait "$writer"
last=$(tail -n 1 "$dir/written")
check "the watch has the last write" until_true grep -qx "$last" "$dir/watched"
check "no write failed" test ! -s "$dir/write.err"
check "the watch had no error" test ! -s "$dir/watch.err"
check "the watch has each write once" cmp "$dir/written" \
    <(grep -x 'value-[0-9]*' "$dir/watched")
