#!/usr/bin/env bash
# test_certificate_changes.sh - the commands of docs/operate/certificates.md, on three members that are
# never restarted, while a client writes: add a host, renew, revoke, replace the CA.
#
# The machine 10.0.X.N is the address 127.0.X.N, and a directory for its /etc/pawl.
# Clients and members have the same CA here, so each step changes both ports.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

PATH=$dir/bin:$PATH

on_loopback() { sed 's/10\.0\./127.0./g'; }
block() { guide operate/certificates.md "$@" | on_loopback; } # HEADING N

# run COMMANDS: in the directory of the CA, with the function send
run() {
    env -C "$dir/ca" bash -ec "$(block 'Before you begin'); $1" >>"$dir/commands.log"
}

follow() { # HEADING N
    run "$(block "$@")"
}

reloads() { grep -c 'new connections will use them' "$dir/n$1.log"; } # N
has_reloaded() { [ "$(reloads "$1")" -gt "$2" ]; } # N COUNT
# change HEADING N: follow the commands, and wait until the members use the new file.
change() {
    local n before=()
    for n in 1 2 3; do before[n]=$(reloads "$n"); done
    follow "$@" || return
    for n in 1 2 3; do until_true has_reloaded "$n" "${before[n]}" || return; done
}

mkdir -p "$dir"/{bin,ca,127.0.0.{1,2,3},127.0.1.1}
cat >"$dir/bin/ssh" <<END
#!/bin/bash
exec sh -c "\${2//\/etc\/pawl/$dir/\$1}"
END
chmod +x "$dir/bin/ssh"
run "$(guide deploy/tls.md 'Set up mTLS' | on_loopback)" || exit
run 'pawlctl cert client app && pawlctl cert client backup' || exit
cp "$dir"/ca/{ca.crt,app.crt,app.key} "$dir/127.0.1.1"
cp -r "$dir/ca" "$dir/old"

# n1 also advertises the address that the certificate will get later.
mapfile -t ports < <(free_ports 2)
url() { echo "https://127.0.0.$1:${ports[${2:-0}]}"; }
echo "n1=$(url 1 1),n2=$(url 2 1),n3=$(url 3 1)" >"$dir/members"
for n in 1 2 3; do
    etc=$dir/127.0.0.$n
    cp "$dir"/ca/{ca.crt,ca.crl,server.crt,server.key,backup.crt} "$etc"
    peer=$([ "$n" -eq 3 ] && echo peer || echo server)
    member_flags=(--cert-file "$etc/server.crt" --key-file "$etc/server.key"
        --trusted-ca-file "$etc/ca.crt" --client-crl-file "$etc/ca.crl"
        --peer-cert-file "$etc/$peer.crt" --peer-key-file "$etc/$peer.key"
        --peer-trusted-ca-file "$etc/ca.crt" --peer-crl-file "$etc/ca.crl")
    if [ "$n" -eq 3 ]; then # its own key for members, so that it can be revoked alone
        run "pawlctl cert server 127.0.0.3 --out peer && cp peer.* $etc"
    fi
    member_start "$dir" pawld "n$n" "$(url "$n")$([ "$n" -ne 1 ] || echo ",$(url 4)")" "$(url "$n" 1)"
done
export PAWLCTL_CACERT=$dir/127.0.1.1/ca.crt PAWLCTL_CERT=$dir/127.0.1.1/app.crt
export PAWLCTL_KEY=$dir/127.0.1.1/app.key
use_endpoints "$(url 1),$(url 2),$(url 3)"

until_true is_healthy || exit

# Write continuously, with a new connection for each write. The watch keeps its
# connection.
write_on() {
    local i=0
    until [ -e "$dir/stop" ]; do
        i=$((i + 1))
        pawlctl --command-timeout 100s put count "$i" >/dev/null || return
        echo "$i" >>"$dir/written"
        sleep 0.05
    done
}
has_seen() { grep -qx "$1" "$dir/watch.log"; } # VALUE
# A write that begins after this call is applied, and the watch gets it.
writes_go_on() {
    until_true has_seen $(($(wc -l <"$dir/written") + 2))
}
touch "$dir/written"
write_on 2>"$dir/writer.log" &
writer=$!
pawlctl watch count --rev 1 >"$dir/watch.log" 2>&1 &

# ---- add a host ---------------------------------------------------------------
check "a member warns of a client URL that its certificate lacks" \
    until_true logged n1 "in --cert-file is not valid for the advertised URL $(url 4)"
check "clients reject it there" \
    fails_with 'not valid for this host name or address' at "$(url 4)" ctl endpoint health
check "add a host" change 'Add a host' 1
check "clients accept it now" at "$(url 4)" is_healthy
check "writes go on" writes_go_on
check "there is no other warning" test "$(cat "$dir"/n?.log | grep -c 'is not valid for the advertised URL')" -eq 1

# ---- renew --------------------------------------------------------------------
cp "$dir/ca/server.crt" "$dir/before.crt"
check "renew" change 'Renew certificates' 1
check "a member has the new file" exits_with 1 differ cmp "$dir/before.crt" "$dir/127.0.0.1/server.crt"
check "writes go on" writes_go_on

chmod 400 "$dir/127.0.1.1/app.key" && run 'send app.key 127.0.1.1'
check "a key that is sent stays private" prints_exactly 400 stat -c %a "$PAWLCTL_KEY"

# ---- revoke a client ----------------------------------------------------------
# A watch of curl ends with its connection. It has the certificate from before a renewal.
# curl_watch USER DIRECTORY: creates the file closed-USER at its end
curl_watch() {
    {
        curl -sN --cacert "$PAWLCTL_CACERT" --cert "$2/$1.crt" --key "$2/$1.key" \
            -d '{"create_request":{"key":"eA=="}}' "$(url 2)/v3/watch" >"$dir/curl-$1.log"
        touch "$dir/closed-$1"
    } &
    until_true logged "curl-$1" created
}
old_client_reads() { # USER
    pawlctl --cert "$dir/old/$1.crt" --key "$dir/old/$1.key" --command-timeout 1s get count
}
# A timeout shows neither that the client is served, nor that it is rejected.
old_client_gets_response() { capture old_client_reads "$1" || [[ $printed == *'our certificate'* || $printed == *'does not trust'* ]]; }
old_client_is_rejected() { # USER REASON
    until_true old_client_gets_response "$1" && [[ $printed == *"$2"* ]]
}
curl_watch alice "$dir/old"
curl_watch root "$dir/old"
run 'pawlctl cert renew alice.crt'
check "revoke" change 'Revoke a certificate' 1
check "the open connection is closed" until_true test -e "$dir/closed-alice"
check "the log has the reason" until_true logged n2 'client certificate has been revoked'
check "new connections are rejected" old_client_is_rejected alice 'as revoked'
check "writes go on" writes_go_on
check "the connection of another client stays" test ! -e "$dir/closed-root"
check "openssl accepts the list" grep -q 'certificate revoked' <(cd "$dir/ca" &&
    openssl verify -x509_strict -crl_check -CAfile ca.crt -CRLfile ca.crl alice.crt 2>&1)

# ---- replace the CA -----------------------------------------------------------
check "trust both CAs" change 'Replace the CA' 1
check "writes go on" writes_go_on
check "sign with the new CA" change 'Renew certificates' 1
run 'pawlctl cert renew peer.crt && send peer.crt 127.0.0.3'
check "writes go on" writes_go_on
check "the old CA still counts" until_true quietly old_client_reads root
check "its revocations too" old_client_is_rejected alice 'as revoked'
check "its connections stay" test ! -e "$dir/closed-root"
check "drop the old CA" change 'Replace the CA' 3
check "its connections are closed" until_true test -e "$dir/closed-root"
check "its certificates are rejected" old_client_is_rejected root 'does not trust the CA'
check "writes go on" writes_go_on
check "all members serve" until_true is_healthy
check "etcdctl accepts the new certificates" until_true env ETCDCTL_API=3 etcdctl \
    --endpoints "$(url 1)" --cacert "$PAWLCTL_CACERT" --cert "$PAWLCTL_CERT" \
    --key "$PAWLCTL_KEY" put etcdctl works >"$dir/etcdctl.log"

# ---- revoke a member ----------------------------------------------------------
# connections_to_n3 N: so many of the others are connected to it
connections_to_n3() {
    local id
    id=$(printf %x "$(pawlctl member list -w json | jq -r '.members[] | select(.name == "n3").ID')")
    [ "$(curl -s --cacert "$PAWLCTL_CACERT" --cert "$PAWLCTL_CERT" --key "$PAWLCTL_KEY" \
        "$(url 1)/metrics" "$(url 2)/metrics" | grep -c "Remote=\"$id\"} 1")" -eq "$1" ]
}
until_true connections_to_n3 2
run 'pawlctl cert revoke peer.crt && send ca.crl 127.0.0.1 127.0.0.2'
check "the others close their connections to a revoked member" until_true connections_to_n3 0
check "it serves no reads" until_true fails at "$(url 3)" is_healthy
check "writes go on" writes_go_on
run "rm peer.* && pawlctl cert server wrong.example.org --out peer && cp peer.* $dir/127.0.0.3"
check "after a reload, a member warns of a peer URL that its certificate lacks" \
    until_true logged n3 "in --peer-cert-file is not valid for the advertised URL $(url 3 1)"
run 'pawlctl cert add-host peer.crt 127.0.0.3 && send peer.crt 127.0.0.3'
check "with a new certificate it serves again" until_true is_healthy

# ---- an initial member that the others would reject ---------------------------
echo "n5=$(url 5 1),n6=$(url 6 1)" >"$dir/members"
member_start "$dir" pawld n5 "$(url 5)" "$(url 5 1)"
check "a member warns while it waits for the others" \
    until_true logged n5 "in --peer-cert-file is not valid for the advertised URL $(url 5 1)"

# ---- the writes ---------------------------------------------------------------
touch "$dir/stop"
check "no write has failed" wait "$writer"
until_true has_seen "$(tail -n 1 "$dir/written")"
check "each was applied once" diff "$dir/written" <(grep -xE '[0-9]+' "$dir/watch.log")
