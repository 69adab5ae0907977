#!/usr/bin/env bash
# test_attacker.sh - attacks on the client port: wrong certificates, broken and
# unfinished handshakes, forged and replayed tokens. Each is rejected, and a log line has
# the reason. A client beside them writes and watches, and notices nothing.
#
# Clients without a certificate or without TLS: test_tls.sh. Tokens of another cluster or
# of an old password: test_auth.sh.
#
# HANDSHAKES is the number of unfinished handshakes at the same time.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

# ---- a server with users ---------------------------------------------------------
cluster_use_tls "$dir" || exit
cd "$dir" || exit
quietly pawlctl cert ca # another CA
sign foreign ca 1 clientAuth DNS:clients.test
sign good "$PAWL_CERTS/ca" 1 clientAuth DNS:clients.test
sign expired "$PAWL_CERTS/ca" 0 clientAuth DNS:clients.test
sign server-only "$PAWL_CERTS/ca" 1 serverAuth DNS:clients.test
sign other-host "$PAWL_CERTS/ca" 1 clientAuth DNS:other.test
ETCDCTL_CERT=good.crt ETCDCTL_KEY=good.key

member_flags+=(--client-cert-allowed-hostname clients.test --audit-log audit)
cluster_up pawld server
port=${PAWLCTL_ENDPOINTS#*:}
cluster_enable_auth || exit
quietly ctl user add eve:epw

# ---- a client that must notice nothing ---------------------------------------------
pawlctl watch k >"$dir/watched" 2>"$dir/watch.err" &
is_watched() { ctl put k begin >>"$dir/client.log" && grep -q begin "$dir/watched"; }
check "a watch begins" until_true is_watched

write_until_stopped() {
    local n=0
    until [ -e "$dir/stop" ]; do
        n=$((n + 1))
        ctl put k "value-$n" >>"$dir/client.log" || echo "value-$n failed"
        echo "value-$n" >>"$dir/written"
        sleep 0.05
    done
}
write_until_stopped >"$dir/write.err" 2>&1 &
writer=$!

# ---- wrong certificates --------------------------------------------------------------
attack() { # CERTIFICATE ARGUMENT...
    openssl s_client -connect "127.0.0.1:$port" -quiet -cert "$dir/$1.crt" \
        -key "$dir/$1.key" "${@:2}" </dev/null 2>&1
}
# rejected ALERT REASON COMMAND...: the attacker gets the alert, and the log the reason.
rejected() {
    "${@:3}" | grep -qi "alert $1" && until_true logged server "rejected: .*$2"
}
check "a certificate of another CA" rejected "unknown ca" "signed by an unknown CA" attack foreign
check "an expired certificate" rejected "certificate expired" "has expired" attack expired
check "a certificate for servers only" rejected "unsupported certificate" clientAuth \
    attack server-only
check "a certificate for another host" rejected "" "not valid for this host name" attack other-host
check "TLS 1.1" rejected "protocol version" "no TLS version in common" \
    attack good -tls1_1 -cipher 'DEFAULT:@SECLEVEL=0'

renegotiate() { # s_client does it for an R at the start of a line
    { echo R && until_true logged server renegotiation; } |
        openssl s_client -connect "127.0.0.1:$port" -tls1_2 -cert "$dir/good.crt" \
            -key "$dir/good.key" >"$dir/renegotiated" 2>&1
    logged server "rejected: .*renegotiation"
}
check "renegotiation" renegotiate

# ---- broken and unfinished handshakes --------------------------------------------------
hello='\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03' # the rest is missing

# answered BYTES REASON: the server closes the connection, and the log has the reason.
answered() {
    local fd
    exec {fd}<>"/dev/tcp/127.0.0.1/$port"
    printf %b "$1" >&"$fd"
    cat <&"$fd" >"$dir/answer"
    exec {fd}>&-
    until_true logged server "rejected: .*$2"
}
truncated() {
    printf %b "$hello" >"/dev/tcp/127.0.0.1/$port"
    until_true logged server "rejected: connection closed by the peer during the TLS handshake"
}
check "a truncated handshake" truncated
check "a record that is too large" answered '\x16\x03\x01\xff\xff\x01' "TLS: (packet|data) length"
check "a handshake that is too large" answered '\x16\x03\x01\x00\x04\x01\xff\xff\xff' \
    "TLS: excessive message size"

# The handshakes are so many that the good client would notice if they blocked
# each other.
unfinished() {
    local fds=() fd
    ulimit -n "$(ulimit -Hn)"
    for ((i = 0; i < ${HANDSHAKES:-2000}; i++)); do
        exec {fd}<>"/dev/tcp/127.0.0.1/$port" || return
        printf %b "$hello" >&"$fd"
        fds+=("$fd")
    done
    for fd in "${fds[@]}"; do
        mapfile -u "$fd" # until the server closes it
        exec {fd}>&-
    done
    until_true logged server "rejected: the handshake timed out"
} 2>>"$dir/client.log"
check "unfinished handshakes are closed" unfinished
logged_rarely() { # at most once a minute
    until_true logged server "$1" &&
        [ "$(grep -c "$1" "$dir/server.log")" -le $((SECONDS / 60 + 1)) ]
}
check "they leave few lines in the log" logged_rarely "handshake timed out"

# ---- tokens --------------------------------------------------------------------------
base64url() { openssl base64 -A | tr '+/' '-_' | tr -d =; }
ask() { auth_token=$1 post auth/user/get '{"name":"eve"}'; } # she may do that
is_valid() { ask "$1" | grep -q '"header"'; }
is_invalid() { ask "$1" | grep -q '"message":"etcdserver: invalid auth token"'; }

token=$(log_in eve epw)
claims=$(cut -d. -f2 <<<"$token")
check "a genuine token" is_valid "$token"
check "a token without a signature" is_invalid \
    "$(printf '{"alg":"none","typ":"JWT"}' | base64url).$claims."
signed=$(cut -d. -f1 <<<"$token").$claims
check "a token that is signed with another key" is_invalid \
    "$signed.$(printf %s "$signed" | openssl dgst -sha256 -hmac guessed -binary | base64url)"
ctl user delete eve >>"$dir/client.log"
check "a token of a deleted user" is_invalid "$token"
ctl user add eve:epw >>"$dir/client.log"
check "a token of a user who was created again" is_invalid "$token"
check "her new token" is_valid "$(log_in eve epw)"
guess() { prints "authentication failed" post auth/authenticate '{"name":"eve","password":"guessed"}'; }
check "a wrong password" guess
check "another one" guess
check "the log has wrong passwords" logged_rarely "rejected: wrong password for user eve"
check "the log has invalid tokens" logged_rarely "rejected: the auth token is invalid"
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
