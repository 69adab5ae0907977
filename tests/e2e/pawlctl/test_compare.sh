#!/usr/bin/env bash
# test_compare.sh - `pawlctl compare` and `freeze`, between an etcd and a pawld with TLS
# and users. Both get the same requests, then different ones.
#
# ETCD names another etcd.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

send() { quietly at "$1" ctl "${@:2}"; } # ENDPOINT ARGUMENT...
both() { send "$etcd" "$@" && send "$pawl" "$@"; }

grant() { # ENDPOINT ID TTL; pawlctl cannot choose the id
    quietly at "$1" post lease/grant "{\"ID\":$2,\"TTL\":$3}"
}

# compares STATUS FIRST SECOND: its output is standard input
compares() {
    ctl compare "$2" "$3" >"$dir/output" 2>"$dir/compare.log"
    [ $? -eq "$1" ] && diff - "$dir/output" || ! cat "$dir/compare.log"
}

cluster_use_tls "$dir"
member_flags+=(--heartbeat-interval 30 --election-timeout 250)
mkdir "$dir/etcd" "$dir/pawl"
cluster_start "$dir/etcd" "${ETCD:-etcd}" n1
etcd=$(cat "$dir/etcd/endpoints")
until_true send "$etcd" endpoint health || exit
cluster_start "$dir/pawl" pawld n1
pawl=$(cat "$dir/pawl/endpoints")
until_true send "$pawl" endpoint health || exit

# ---- the same -----------------------------------------------------------------
check "empty stores" compares 0 "$etcd" "$pawl" \
    <<<"The stores are the same: revision 1, 0 keys, 0 leases, 0 users, 0 roles"
for store in "$etcd" "$pawl"; do
    grant "$store" 1 600
    grant "$store" 2 600
    { echo; printf 'put k%s v\n' {100..199}; echo; echo; } | send "$store" txn # three pages
done
grant "$etcd" 3 600
grant "$pawl" 3 700
grant "$pawl" -1 600
check "leases differ" compares 4 "$etcd" "$pawl" <<'END'
lease 0000000000000003: TTL 600 s, 0 keys in the first store; TTL 700 s, 0 keys in the second
lease ffffffffffffffff: only in the second store
The stores differ: 2 differences
END
both lease revoke 3
send "$pawl" lease revoke ffffffffffffffff
both put leased v --lease 1
at "$etcd" cluster_enable_auth
unset ETCDCTL_USER
at "$pawl" cluster_enable_auth

rejects() { fails_with 'corrupt cluster' at "$1" ctl "${@:2}"; } # ENDPOINT ARGUMENT...
is_frozen() { rejects "$1" put k v && rejects "$1" lease grant 5 && rejects "$1" del k100; }
same="The stores are the same: revision 3, 101 keys, 2 leases, 2 users, 1 roles"
check "equal stores" compares 0 "$pawl" "$etcd" <<<"$same"
check "freeze" both freeze
check "etcd is frozen" is_frozen "$etcd"
check "pawl is frozen" is_frozen "$pawl"
check "frozen stores, so it needs no write" compares 0 "$etcd" "$pawl" <<<"$same"
both alarm disarm

# ---- different ----------------------------------------------------------------
in_turn() { # COMMAND for etcd, COMMAND for pawl
    # shellcheck disable=SC2086 # words
    send "$etcd" $1 && send "$pawl" $2
}
in_turn "put k115 a" "put k115 b" # the last key of a page
in_turn "put leased v --lease 1" "put leased v --lease 2"
in_turn "del k116" "del k199"
in_turn "put k120 v" "put k121 v"
in_turn "put k121 v" "put k120 v"
in_turn "put k130 v" "del k130"
both put k130 v
in_turn "put k140 v" "del k150"
both put k140 v
in_turn "user grant-role root app" "user add eve:eve"
in_turn "role grant-permission app read a" "role grant-permission app write a"
send "$pawl" put z v
check "each kind of difference" compares 4 "$etcd" "$pawl" <<'END'
revision: 12 in the first store, 13 in the second
key k115: the values differ
key k116: only in the second store
key k120: mod revision 7 in the first store, 8 in the second
key k121: mod revision 8 in the first store, 7 in the second
key k130: create revision 2 in the first store, 10 in the second
key k140: version 3 in the first store, 2 in the second
key k150: only in the first store
key k199: only in the first store
key leased: lease 1 in the first store, 2 in the second
key z: only in the second store
lease 0000000000000001: TTL 600 s, 1 keys leased in the first store; TTL 600 s, 0 keys in the second
lease 0000000000000002: TTL 600 s, 0 keys in the first store; TTL 600 s, 1 keys leased in the second
user eve: only in the second store
user root: 2 roles app root in the first store; 1 roles root in the second
role app: 2 permissions readwrite[/app/, /app0) read[a, ) in the first store; 2 permissions readwrite[/app/, /app0) write[a, ) in the second
The stores differ: 16 differences
END
counts() { # FIRST SECOND
    ctl compare "$1" "$2" >"$dir/output" 2>"$dir/compare.log"
    grep -qx '... and 91 more differences in keys' "$dir/output" && grep -q 'differ: 107 ' "$dir/output"
}
send "$pawl" del k --prefix
check "many keys are missing in the second store" counts "$etcd" "$pawl"
check "or in the first" counts "$pawl" "$etcd"

# ---- no result ----------------------------------------------------------------
notices_a_change() {
    ctl compare "$etcd" "$pawl" >"$dir/output" 2>"$dir/compare.log"
    [ $? -eq 1 ] && grep -q 'keys of the second store changed' "$dir/compare.log" &&
        ! grep -q '^The stores' "$dir/output"
}
while [ ! -e "$dir/stop" ] && send "$pawl" put k v; do :; done &
check "a store that changes gives no result" until_true notices_a_change
touch "$dir/stop"
wait
both put lz v --lease 2
both put la v --lease 2
check "the keys of a lease are listed in order" prints '3 keys la leased lz in the second' ctl compare "$etcd" "$pawl"
export ETCDCTL_USER=app:app
check "nor does a user that may not read all" compares 1 "$etcd" "$pawl" </dev/null
