#!/usr/bin/env bash
# test_unix_sockets.sh - client URLs with unix:// and unixs://: the clients, the file
# of the socket, and members that advertise the same socket.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cd "$dir" || exit
mapfile -t ports < <(free_ports 5)
peer1=http://127.0.0.1:${ports[0]} peer2=http://127.0.0.1:${ports[1]}
tcp1=127.0.0.1:${ports[2]} tcp2=127.0.0.1:${ports[3]}
echo "n1=$peer1,n2=$peer2" >members
pawlctl cert all 127.0.0.1 >created.log 2>&1 || exit

through() { curl -sS -m 60 --unix-socket "$1" "http://localhost$2" "${@:3}"; } # SOCKET PATH

# ---- clients ---------------------------------------------------------------------------
umask 007
member_flags=(--heartbeat-interval 30 --election-timeout 250 --audit-log log
    --cert-file server.crt --key-file server.key)
member_start "$dir" pawld n1 \
    "unix://a:2379,unix://$dir/absolute,unixs://localhost:0,unixs://other,http://$tcp1" "$peer1"
member_start "$dir" pawld n2 "unix://b,http://$tcp2" "$peer2"
check "pawlctl writes through a socket" until_true quietly at unix://a:2379 pawlctl put k v
for url in "unix://$dir/absolute" "unix:$dir/absolute" unix:absolute unix://./b; do
    check "pawlctl reads through $url" until_true prints_line '^v$' pawlctl --endpoints "$url" get k
done
check "etcdctl reads" until_true prints_line '^v$' etcdctl --endpoints unix://a:2379 get k
check "curl reads" until_true prints_line '"dg=="' through absolute /v3/kv/range -d '{"key":"aw=="}'
check "a lock is held through a socket" until_true quietly at unix://b pawlctl lock name -- true
check "unixs:// uses TLS" until_true quietly at unixs://localhost:0 pawlctl --cacert ca.crt get k
check "the certificate must have the name of the file" \
    prints_line "is not valid for this host name" pawlctl --endpoints unixs://other --cacert ca.crt \
    --command-timeout 1s endpoint status
check "the log warns of that" grep -q "is not valid for the advertised URL unixs://other" n1.log
check "the audit log names the client" until_true grep -q '"client":"unix"' n1.log

# ---- web pages -------------------------------------------------------------------------
check "the port in the name of a socket is not a trusted origin" \
    prints_line "not allowed by --cors" curl -sS "http://$tcp1/v3/kv/range" -d '{"key":"aw=="}' \
    -H 'Origin: http://localhost:2379'
check "the web UI links to the members" \
    until_true prints_line "clientUrls.*$tcp2" curl -sS "http://$tcp1/ui/flags.js"
check "but not to their sockets" prints_no_line "clientUrls.*unix" curl -sS "http://$tcp1/ui/flags.js"

# ---- the file --------------------------------------------------------------------------
another() {
    timeout 120 pawld --data-dir other.data --listen-client-urls "$1" \
        --listen-peer-urls "http://127.0.0.1:${ports[4]}"
}
check "its mode follows the umask" test "$(stat -c %a b)" = 770
check "a second pawld does not take a socket" prints_line "unix://b: Address already in use" \
    another unix://b
check "the first one still has it" until_true quietly at unix://b pawlctl get k
echo content >file
check "another kind of file is not replaced" prints_line "unix://file: File exists" another unix://file
check "it is intact" grep -q content file
restart n2
check "a socket that a crash has left is replaced" until_true quietly at unix://b pawlctl get k

# ---- advertised sockets ----------------------------------------------------------------
check "--cluster prefers URLs with a host" \
    until_true prints_line "$tcp2" pawlctl --endpoints unix://a:2379 endpoint health --cluster
restart n1 --advertise-client-urls unix://b
restart n2 --advertise-client-urls unix://b
check "--cluster warns if members advertise the same socket" \
    until_true prints_line "several members advertise unix://b" \
    pawlctl --endpoints unix://b endpoint health --cluster
check "top does not show the status of one member for another" \
    until_true prints_line '^n1  *unknown' pawlctl --endpoints unix://b top --once
check "doctor works through a socket" until_true quietly at unix://b pawlctl doctor

member_stop "$dir" n2 TERM
check "a stop removes the socket" until_true test ! -e b
