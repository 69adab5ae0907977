#!/usr/bin/env bash
# test_security_flags.sh - the flags and signals that no other test gives to a real
# pawld: --cluster-secret-file, --auto-tls, --peer-auto-tls, JWT with key files, SIGHUP.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cd "$dir" || exit
{
    openssl rand -hex 32 >secret && openssl rand -hex 32 >other-secret &&
        openssl ecparam -genkey -name prime256v1 -noout -out jwt.key &&
        openssl ec -in jwt.key -pubout -out jwt.pub &&
        openssl req -x509 -key jwt.key -subj /CN=tokens -out jwt.crt
} >created.log 2>&1 || exit

# ---- the secret ------------------------------------------------------------------------
member_flags=(--cluster-secret-file secret --peer-auto-tls --bcrypt-cost 4
    --heartbeat-interval 30 --election-timeout 250
    --auth-token "jwt,sign-method=ES256,pub-key=jwt.pub,priv-key=jwt.key,ttl=1h")
cluster_start "$dir" pawld n1 n2
check "members with the secret form a cluster" until_true quietly at n1 pawlctl put k v
restart n2 --cluster-secret-file other-secret
check "a member with another secret is rejected" until_true logged n2 "rejected: "
restart n2 --cluster-secret-file secret --audit-log audit \
    --auth-token jwt,sign-method=ES256,pub-key=jwt.crt
check "with the secret it is back" until_true quietly at n2 pawlctl put k v

# ---- SIGHUP ----------------------------------------------------------------------------
mv audit audit.old
kill -HUP "$(cat n1.pid)" "$(cat n2.pid)"
check "SIGHUP opens the audit log again" until_true test -e audit
check "a member without an audit log ignores it" until_true quietly at n1 pawlctl put k v
check "the new file gets the lines" until_true quietly at n2 pawlctl put rotated v
check "it has them" until_true grep -q '"key":"rotated"' audit

# ---- JWT -------------------------------------------------------------------------------
reads() { auth_token=$1 prints "$2" at n2 post kv/range '{"key":"aw=="}'; } # TOKEN TEXT
enable_auth() { # a step may have been applied by an attempt that timed out
    quietly pawlctl user add root:pw
    quietly pawlctl auth enable
    token=$(log_in root pw)
}
check "a login returns a token" until_true at n1 enable_auth
check "it is signed as the flag says" \
    grep -q ES256 <(base64 -d <<<"${token%%.*}==" 2>/dev/null)
check "another member accepts it, with the key of a certificate" until_true reads "$token" '"kvs"'
check "but not without its signature" until_true reads "${token%.*}." "invalid auth token"

# ---- certificates that a member creates ------------------------------------------------
mapfile -t ports < <(free_ports 3)
long=$(printf 'n%070d' 3)
echo "$long=http://127.0.0.1:${ports[1]}" >members
member_flags=(--auto-tls --peer-auto-tls --listen-metrics-urls "https://localhost:${ports[2]}")
member_start "$dir" pawld "$long" "https://127.0.0.1:${ports[0]}" "http://127.0.0.1:${ports[1]}"
save_certificate() {
    openssl s_client -connect "127.0.0.1:${ports[0]}" </dev/null 2>/dev/null |
        openssl x509 -out auto.crt 2>/dev/null
}
check "--auto-tls works with a name of more than 64 bytes" until_true save_certificate
check "its certificate has the host of the metrics" \
    until_true curl -sf -o /dev/null --cacert auto.crt "https://localhost:${ports[2]}/health"
check "the error names the flag that needs another one" \
    grep -q -- "--peer-crl-file requires --peer-cert-file" \
    <(pawld --data-dir unused --peer-crl-file crl 2>&1)
