#!/usr/bin/env bash
# test_live_quorum.sh - --force-new-cluster is refused exactly if an old peer has a leader, or if
# a rejected handshake hides whether it has one.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

member_flags+=(--heartbeat-interval 20 --election-timeout 300 --bcrypt-cost 4)
cluster_up pawld n1 n2 n3
cluster_enable_auth
quietly ctl put key old
quietly at n1 ctl snapshot save "$dir/backup"
mapfile -t command <"$dir/n1.command"
alone=(--initial-cluster "$(cut -d, -f1 "$dir/members")")
is_refused() { # After status 1, systemd would retry until the leader happens to be unreachable.
    exits_with 4 'cluster: 127.0.0.1:* which has a leader, so' bounded "${command[@]}" --force-new-cluster "$@"
}

# ---- beside a quorum -------------------------------------------------------------------
until_true quietly ctl move-leader n1
member_stop "$dir" n1
check "the flag is refused while the others elect a leader" is_refused
check "also if only the data names them" is_refused "${alone[@]}"
quietly "${command[@]}" "${alone[@]}" --data-dir "$dir/restored" --restore-from "$dir/backup"
check "also for a restored member" is_refused --data-dir "$dir/restored"
check "which has not created its cluster" test ! -e "$dir/restored/member/raft.db"
is_rejected() { # CAUSE FLAG...
    exits_with 4 "running at 127.0.0.1:*$1*Stop that server or block its port" \
        bounded "${command[@]}" --force-new-cluster "${@:2}"
}
openssl rand -hex 32 >"$dir/other-secret"
check "also if the member rejects them, because only it has a secret" \
    is_rejected 'secret mismatch' --cluster-secret-file "$dir/other-secret"
restart n1
check "without the flag, the member rejoins" until_true quietly at n1 ctl put key new

# ---- without a quorum ------------------------------------------------------------------
member_stop "$dir" n1 TERM
kill -STOP "$(<"$dir/n2.pid")"
restart n1 --force-new-cluster
check "a hung peer and one without a leader do not prevent it" until_true at n1 value_is key new
check "the hung peer is logged" logged n1 'has reported no leader: .*(in time|timed? ?out)'
member_stop "$dir" n2
member_stop "$dir" n3 TERM
mapfile -t command <"$dir/n3.command"
check "a second survivor cannot force another cluster, and learns that the IDs differ" \
    exits_with 4 "but this member's cluster is*If it is unrelated" bounded "${command[@]}" --force-new-cluster

# ---- a survivor that rejects the handshake ---------------------------------------------
restart n1 --cluster-secret-file "$dir/other-secret"
until_true at n1 value_is key new
check "a member without the secret is refused" is_rejected 'secret is missing'
openssl rand -hex 32 >"$dir/third-secret"
check "so is one with another secret" is_rejected 'secret mismatch' --cluster-secret-file "$dir/third-secret"
quietly env -C "$dir" pawlctl cert all 127.0.0.1
certificates=(--peer-cert-file "$dir/server.crt" --peer-key-file "$dir/server.key" --peer-trusted-ca-file "$dir/ca.crt")
restart n1 --cluster-secret-file= "${certificates[@]}" --peer-cert-allowed-cn nobody
until_true at n1 value_is key new
check "so is one whose certificate has the right CA, but is not allowed" is_rejected '' "${certificates[@]}"
member_stop "$dir" n1
restart n3 --force-new-cluster
check "once that server is stopped, the flag works" until_true at n3 value_is key new
check "the refused connection is logged" logged n3 'has reported no leader: Connection refused'
