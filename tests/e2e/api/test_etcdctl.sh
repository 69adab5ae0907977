#!/usr/bin/env bash
# test_etcdctl.sh - etcdctl as it comes from its package, against every member
# of three.
#
# ETCDCTL says which etcdctl to run: that of Debian (3.4), or the one of
# tests/clients/etcdctl (3.7). Each check compares all that etcdctl printed, or the last
# line of its error, and its exit status. With SECURE=1 etcdctl is root, over mutual TLS.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

etcdctl=${ETCDCTL:-etcdctl}

# ---- checking ----------------------------------------------------------------

endpoint= # of the server for etcd_ctl

etcd_ctl() {
    "$etcdctl" --dial-timeout 100s --command-timeout 100s --endpoints "$endpoint" "$@"
}

etcd_ctl_all() {
    endpoint=$all etcd_ctl "$@" </dev/null
}

# says WANTED ARGUMENT...: the command succeeds with this output.
says() {
    local wanted=$1 got
    shift
    got=$(etcd_ctl "$@" 2>"$dir/stderr" </dev/null) ||
        got+=" (status $?: $(tail -n 1 "$dir/stderr"))"
    check_equal "etcdctl $*" "$wanted" "$got"
}

# rejects WANTED ARGUMENT...: the command fails, with this last line of errors.
rejects() {
    local wanted=$1 got
    shift
    if etcd_ctl "$@" >"$dir/stdout" 2>"$dir/stderr" </dev/null; then
        got="success: $(cat "$dir/stdout")"
    else
        got=$(tail -n 1 "$dir/stderr")
    fi
    check_equal "etcdctl $*" "$wanted" "$got"
}

lines() {
    printf '%s\n' "$@"
}

# json FIELD ARGUMENT...: the first such number in etcdctl's JSON.
json() {
    local field=$1
    shift
    etcd_ctl "$@" -w json </dev/null | grep -oE "\"$field\":-?[0-9]+" |
        head -n 1 | cut -d: -f2
}

# ---- keys ----------------------------------------------------------------------

check_keys() { # PREFIX
    local p=$1 revision
    says OK put "$p/a" one
    revision=$(json revision get "$p/a")
    says "$(lines "$p/a" one)" get "$p/a"
    says one get "$p/a" --print-value-only
    says "$(lines OK "$p/a" one)" put "$p/a" two --prev-kv
    says "$(lines "$p/a" one)" get "$p/a" --rev "$revision"
    says "$(lines "$p/a" two)" get "$p/a" --consistency=s
    says OK put "$p/c" three
    says OK put "$p/b" four
    says "$(lines "$p/a" two "$p/b" four "$p/c" three)" get "$p" --prefix
    says "$(lines "$p/a" two "$p/b" four)" get "$p" --prefix --limit=2
    says "$(lines "$p/a" "" "$p/b" "" "$p/c")" get "$p" --prefix --keys-only
    says "$(lines "$p/a" two "$p/b" four)" get "$p/a" "$p/c"
    says "$(lines "$p/b" four "$p/c" three)" get --from-key "$p/b"
    says "$(lines "$p/c" three "$p/b" four "$p/a" two)" \
        get "$p" --prefix --order=DESCEND
    says "$(lines "$p/b" four "$p/c" three "$p/a" two)" \
        get "$p" --prefix --sort-by=VALUE
    says "$(lines "$p/b" four "$p/c" three "$p/a" two)" \
        get "$p" --prefix --sort-by=CREATE --order=DESCEND
    says "" get "$p/nothing"
    says 0 del "$p/nothing"
    says "$(lines 1 "$p/b" four)" del "$p/b" --prev-kv
    says "$(lines "$p/a" two "$p/c" three)" get "$p" --prefix
    says 2 del "$p" --prefix
    says "" get "$p" --prefix
    rejects "Error: etcdserver: mvcc: required revision is a future revision" \
        get "$p/a" --rev 1000000
    rejects "Error: etcdserver: key is not provided" put "" value
    rejects "Error: etcdserver: key not found" put --ignore-value "$p/nothing"
    rejects "Error: etcdserver: requested lease not found" \
        put "$p/a" value --lease=77
}

check_fields() { # PREFIX
    local p=$1 got
    says OK put "$p/f" 1
    says OK put "$p/f" 2
    got=$(etcd_ctl get "$p/f" -w fields |
        grep -vE '"(ClusterID|MemberID|RaftTerm|.*Revision)"')
    check_equal "get -w fields" "$(lines "\"Key\" : \"$p/f\"" '"Version" : 2' \
        '"Value" : "2"' '"Lease" : 0' '"More" : false' '"Count" : 1')" "$got"
    got=$(($(json mod_revision get "$p/f") - $(json create_revision get "$p/f")))
    check_equal "revisions of a key put twice" 1 "$got"
    check_equal "count beyond the limit" 1 "$(json count get "$p" --prefix --limit 1)"
    says 1 del "$p/f"
}

# Bytes of all kinds go in and come out.
check_values() { # PREFIX
    local p=$1 value=$'zwei\nZeilen \x01\xff "\\'
    says OK put "$p/ключ" "$value"
    says "$value" get "$p/ключ" --print-value-only
    says '\x7a\x77\x65\x69\x0a\x5a\x65\x69\x6c\x65\x6e\x20\x01\xff\x20\x22\x5c' \
        get "$p/ключ" --print-value-only --hex
    head -c 1048576 /dev/zero | tr '\0' v >"$dir/large"
    check_equal "put of 1 MiB" OK "$(etcd_ctl put "$p/large" <"$dir/large")"
    check_equal "get of 1 MiB" "$(md5sum <"$dir/large")" \
        "$(etcd_ctl get "$p/large" --print-value-only | head -c 1048576 | md5sum)"
    head -c 1600000 /dev/zero | tr '\0' v >"$dir/large"
    etcd_ctl put "$p/large" <"$dir/large" >/dev/null 2>"$dir/stderr"
    check_equal "put beyond --max-request-bytes" \
        "Error: etcdserver: request is too large" "$(tail -n 1 "$dir/stderr")"
    says 2 del "$p" --prefix
}

# ---- transactions --------------------------------------------------------------

# etcdctl and pawlctl print the same. The empty lines at the end are added.
txn() { # WANTED INPUT
    local input=$2$'\n\n'
    check_equal "etcdctl txn: $2" "$1" "$(etcd_ctl txn <<<"$input" 2>&1)"
    check_equal "pawlctl txn: $2" "$1" \
        "$(pawlctl --endpoints "$endpoint" txn <<<"$input" 2>&1)"
}

check_txn() { # PREFIX
    local p=$1
    says OK put "$p/a" one
    txn "$(lines SUCCESS "" OK "$p/a" one "" "$p/a" one "" 0)" \
        "$(lines "value(\"$p/a\") = \"one\"" "mod(\"$p/b\") = \"0\"" "" \
            "put $p/a one --prev-kv" "get $p/a" "del $p/b" "" "put $p/b two")"
    txn "$(lines FAILURE "" "$p/a" one)" \
        "$(lines "create(\"$p/a\") = \"0\"" "" "put $p/a two" "" \
            "get $p --prefix")"
    check_equal "two puts of one key" \
        "Error: etcdserver: duplicate key given in txn request" \
        "$(etcd_ctl txn <<<$'\n'"put $p/a 1"$'\n'"put $p/a 2"$'\n\n' 2>&1 |
            tail -n 1)"
    says 1 del "$p" --prefix
}

# ---- leases ----------------------------------------------------------------------

check_leases() { # PREFIX
    local p=$1 id got
    got=$(etcd_ctl lease grant 1000)
    id=$(cut -d' ' -f2 <<<"$got")
    check_equal "lease grant" "lease $id granted with TTL(1000s)" "$got"
    says OK put "$p/l" value --lease="$id"
    says "$(lines "found 1 leases" "$id")" lease list
    got=$(etcd_ctl lease timetolive "$id" --keys)
    check_equal "lease timetolive" \
        "lease $id granted with TTL(1000s), remaining(s), attached keys([$p/l])" \
        "$(sed -E 's/remaining\((9[0-9]{2}|1000)s\)/remaining(s)/' <<<"$got")"
    says "lease $id keepalived with TTL(1000)" lease keep-alive --once "$id"
    says "lease $id revoked" lease revoke "$id"
    says "" get "$p/l"
    says "found 0 leases" lease list
    says "lease $id already expired" lease timetolive "$id"
    rejects "Error: failed to revoke lease (etcdserver: requested lease not found)" \
        lease revoke "$id"
    rejects "Error: etcdserver: requested lease not found" lease keep-alive --once "$id"
}

# While etcdctl holds a lock, pawlctl cannot lead: exit status 75.
check_locks() { # PREFIX
    local p=$1
    cat >"$dir/try" <<END
#!/bin/sh
pawlctl --endpoints "$endpoint" elect --try --quiet "\$1" -- true
echo \$?
END
    chmod +x "$dir/try"
    says 75 lock "$p/lock" "$dir/try" "$p/lock"
    says 0 lock "$p/lock" "$dir/try" "$p/other"
    waits_for_pawlctl lock "$p/queue1" echo
    waits_for_pawlctl elect "$p/queue2" value
}

# waits_for_pawlctl SUBCOMMAND NAME ARGUMENT: etcdctl gets the lock once pawlctl's
# command has ended, which waits until etcdctl is in the queue.
waits_for_pawlctl() {
    local name=$2 waiter
    cat >"$dir/hold" <<END
#!/bin/sh
until [ "\$("$etcdctl" --endpoints "$endpoint" get "$name/" --prefix --keys-only |
    grep -c .)" -eq 2 ]; do sleep 0.1; done
echo released >>"$dir/order"
END
    chmod +x "$dir/hold"
    : >"$dir/order"
    : >"$dir/won"
    pawlctl --endpoints "$endpoint" elect "$name" -- "$dir/hold" &
    until_true key_exists "$name/"
    # etcdctl prints something once it holds the lock or leads.
    timeout -k 5 600 "$etcdctl" --endpoints "$endpoint" "$@" </dev/null \
        >"$dir/won" &
    waiter=$!
    until_true test -s "$dir/won"
    check_equal "etcdctl $1 after pawlctl" released "$(cat "$dir/order")"
    kill "$waiter" 2>/dev/null
    wait "$waiter"
}

key_exists() { # PREFIX
    [ -n "$(etcd_ctl get "$1" --prefix --keys-only </dev/null)" ]
}

key_is_gone() { # KEY [FLAG...]
    local pairs
    pairs=$(etcd_ctl get "$@" </dev/null) && [ -z "$pairs" ]
}

# The put fails if the lease has expired before it.
put_with_short_lease() { # KEY: sets id
    id=$(etcd_ctl lease grant 2 | cut -d' ' -f2)
    quietly etcd_ctl put "$1" value --lease="$id"
}

check_expiry() { # PREFIX
    local id
    check "a key gets a short lease" until_true put_with_short_lease "$1/e"
    check "it expires" until_true key_is_gone "$1/e"
    says "lease $id already expired" lease timetolive "$id"
}

# ---- watches ----------------------------------------------------------------------

# sees WANTED ARGUMENT...: what a watch prints until it is as long as wanted.
sees() {
    local wanted=$1 pid
    shift
    : >"$dir/seen" # else the last watch's output may count
    "$etcdctl" --endpoints "$endpoint" watch "$@" >"$dir/seen" \
        2>"$dir/stderr" </dev/null &
    pid=$!
    until_true has_lines "$(wc -l <<<"$wanted")" "$dir/seen"
    kill "$pid"
    wait "$pid" 2>/dev/null
    check_equal "etcdctl watch $*" "$wanted" "$(cat "$dir/seen")"
}

# The expected output is that of etcd 3.4.23.
check_watches() { # PREFIX
    local first
    etcd_ctl put "$1/a" 1 >/dev/null
    first=$(etcd_ctl get "$1/a" -w json | grep -o '"mod_revision":[0-9]*' | cut -d: -f2)
    etcd_ctl put "$1/b" 2 >/dev/null
    etcd_ctl put "$1/a" 3 >/dev/null
    etcd_ctl del "$1/a" >/dev/null
    sees "$(lines PUT "$1/a" 1 PUT "$1/b" 2 PUT "$1/a" 3 DELETE "$1/a")" \
        "$1/" --prefix --rev "$first"
    sees "$(lines PUT "$1/a" 1 PUT "$1/a" 1 "$1/a" 3 DELETE "$1/a" 3 "$1/a")" \
        "$1/a" --rev "$first" --prev-kv
    # shellcheck disable=SC2016 # for the inner shell
    sees "$(lines PUT "$1/a" 1 PUT "$1/a" 3 DELETE "$1/a" "" \
        '"PUT" "1"' '"PUT" "3"' '"DELETE" ""')" "$1/a" --rev "$first" \
        -- sh -c 'echo "$ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_VALUE"'
}

# ---- members ----------------------------------------------------------------------

check_members() {
    local got
    got=$(etcd_ctl member list | cut -d, -f2- | sort)
    check_equal "member list" "$(
        i=0
        for client in ${all//,/ }; do
            i=$((i + 1))
            peer=$(tr , '\n' <"$dir/members" | sed -n "${i}s/^[^=]*=//p")
            echo " started, m$i, $peer, $scheme://$client, false"
        done
    )" "$got"
    got=$(etcd_ctl endpoint health 2>&1)
    check_equal "endpoint health" \
        "$endpoint is healthy: successfully committed proposal: took" \
        "${got% = *}"
    check_equal "endpoint health --cluster" 3 \
        "$(etcd_ctl endpoint health --cluster 2>&1 | grep -c 'is healthy')"
    check_equal "endpoint status names its member" \
        "$(etcd_ctl member list | grep -F "$scheme://$endpoint," | cut -d, -f1)" \
        "$(etcd_ctl endpoint status | cut -d, -f2 | tr -d ' ')"
}

# A compaction removes old revisions at all members, and cannot be undone.
check_compaction() { # PREFIX
    local p=$1 revision
    says OK put "$p/a" one
    says OK put "$p/a" two
    revision=$(json revision get "$p/a")
    says "compacted revision $revision" compaction "$revision" --physical
    rejects "Error: etcdserver: mvcc: required revision has been compacted" \
        compaction "$revision"
    rejects "Error: etcdserver: mvcc: required revision is a future revision" \
        compaction 1000000
    rejects "Error: etcdserver: mvcc: required revision has been compacted" \
        get "$p/a" --rev $((revision - 1))
    says "$(lines "$p/a" two)" get "$p/a" --rev "$revision"
    check_equal "the same hash at all members" 1 "$(etcd_ctl_all endpoint hashkv \
        --rev "$revision" | cut -d' ' -f2 | sort -u | wc -l)"
    # etcd 3.7.4 loses this value, and ends at the get.
    etcd_ctl txn <<<$'\n'"del ~ --from-key"$'\n'"put ~ one"$'\n\n' >/dev/null
    etcd_ctl txn <<<$'\n'"del ~ --from-key"$'\n'"put ~ two"$'\n\n' >/dev/null
    etcd_ctl compaction "$(json revision get "~")" --physical >/dev/null
    says "$(lines "~" two)" get "~"
    says 1 del "~"
    check_equal defrag "Finished defragmenting etcd member[$endpoint]" \
        "$(etcd_ctl defrag 2>&1 | sed 's/\. took .*//')"
    says "" alarm list
    says "" alarm disarm
}

leader_endpoint() {
    etcd_ctl_all endpoint status -w json 2>/dev/null | jq -r '.[] |
        select(.Status.leader == .Status.header.member_id) | .Endpoint'
}

leads() {
    [ "$(leader_endpoint)" = "$1" ]
}

id_at() {
    "$etcdctl" --endpoints "$1" endpoint status | awk -F', ' '{ print $2 }'
}

# pawlctl checks the file, and would print any fault in it.
check_snapshot() { # FILE
    check_equal "snapshot save" "Snapshot saved at $1" \
        "$(etcd_ctl snapshot save "$1" 2>/dev/null | head -n 1)"
    check_equal "a snapshot that pawl can read" 0 \
        "$(pawlctl snapshot status "$1" >/dev/null; echo $?)"
}

# From the leader to each of the others, and back.
check_move_leader() {
    local first from to targets=()
    first=$(leader_endpoint)
    for to in ${all//,/ }; do
        [ "$to" = "$first" ] || targets+=("$to")
    done
    for to in "${targets[@]}" "$first"; do
        from=$(leader_endpoint)
        check_equal "one leader" 1 "$(wc -w <<<"$from")"
        endpoint=$from
        says "Leadership transferred from $(id_at "$from") to $(id_at "$to")" \
            move-leader "$(id_at "$to")"
        until_true leads "$to"
        says OK put moved "to $to"
        rejects "Error: no leader endpoint given at [$from]" \
            move-leader "$(id_at "$from")"
        endpoint=$all
        rejects "Error: etcdserver: bad leader transferee" move-leader 123
    done
}

# A learner that never starts: its entry in the member list, and its removal.
check_member_changes() {
    local id
    id=$(etcd_ctl member add n9 --learner --peer-urls=http://127.0.0.1:1 |
        sed -n 's/^Member *\([0-9a-f]*\) added .*to cluster.*/\1/p')
    check_equal "member add" "unstarted, , http://127.0.0.1:1, , true" \
        "$(etcd_ctl member list | sed -n "s/^$id, //p")"
    rejects "Error: etcdserver: can only promote a learner member which is \
in sync with leader" member promote "$id"
    rejects "Error: etcdserver: Peer URLs already exists" \
        member add n9 --peer-urls=http://127.0.0.1:1
    etcd_ctl member update "$id" --peer-urls=http://127.0.0.1:2 >/dev/null
    check_equal "member update" "unstarted, , http://127.0.0.1:2, , true" \
        "$(etcd_ctl member list | sed -n "s/^$id, //p")"
    etcd_ctl member remove "$id" >/dev/null
    check "member remove" prints_no_line "^$id" etcd_ctl member list
    rejects "Error: etcdserver: member not found" member remove "$id"
}

# ---- copies and progress -------------------------------------------------------

# A mirror copies what there is, and then each change.
check_mirror() { # PREFIX
    local p=$1 pid secure=()
    # Without a password, the user is the one that the certificate names.
    [ -z "${SECURE:-}" ] || secure=(--dest-cacert "$ETCDCTL_CACERT"
        --dest-cert "$ETCDCTL_CERT" --dest-key "$ETCDCTL_KEY")
    etcd_ctl put "$p/from/a" 1 >/dev/null
    "$etcdctl" --endpoints "$endpoint" make-mirror --prefix "$p/from/" \
        --dest-prefix "$p/to/" "${secure[@]}" "$endpoint" \
        >/dev/null 2>"$dir/stderr" &
    pid=$!
    until_true key_exists "$p/to/a"
    etcd_ctl put "$p/from/b" 2 >/dev/null
    until_true key_exists "$p/to/b"
    says "$(lines "$p/to/a" 1 "$p/to/b" 2)" get "$p/to/" --prefix
    etcd_ctl del "$p/from/a" >/dev/null
    until_true key_is_gone "$p/to/a"
    kill "$pid"
    wait "$pid" 2>/dev/null
}

check_progress() { # PREFIX
    local p=$1 pid
    mkfifo "$dir/requests"
    "$etcdctl" --endpoints "$endpoint" watch -i <"$dir/requests" >"$dir/seen" \
        2>"$dir/stderr" &
    pid=$!
    exec 3>"$dir/requests"
    echo "watch $p --rev $(json revision put "$p" 1)" >&3
    until_true has_lines 3 "$dir/seen"
    echo progress >&3
    until_true grep -q progress "$dir/seen"
    check_equal "watch -i: progress" \
        "$(lines PUT "$p" 1 "progress notify: $(json revision get "$p")")" \
        "$(cat "$dir/seen")"
    kill "$pid"
    wait "$pid" 2>/dev/null
    exec 3>&-
    rm "$dir/requests"
}

# ---- users ---------------------------------------------------------------------

# app may use the keys below /app/. It is a user by its password, with the
# certificate of root, or by its own certificate.
check_permissions() {
    ETCDCTL_USER=app:app may_use_only_app
    ETCDCTL_USER='' ETCDCTL_CERT=$PAWL_CERTS/app.crt \
        ETCDCTL_KEY=$PAWL_CERTS/app.key may_use_only_app
}

may_use_only_app() {
    says OK put /app/a 1
    says "$(lines /app/a 1)" get /app/ --prefix
    rejects "Error: etcdserver: permission denied" put other 1
    rejects "Error: etcdserver: permission denied" get "" --prefix
    rejects "Error: etcdserver: permission denied" user list
}

# ---- failures ------------------------------------------------------------------

# The leader is killed while etcdctl watches, renews a lease, and holds a lock.
check_failover() { # PREFIX
    local p=$1 id i first killed pids wanted=()
    endpoint=$all
    first=$(json revision get "$p")
    id=$(etcd_ctl lease grant 5 | cut -d' ' -f2)
    says OK put "$p-leased" value --lease="$id"
    "$etcdctl" --endpoints "$all" watch "$p/" --prefix --rev "$first" \
        >"$dir/seen" 2>"$dir/watch.stderr" </dev/null &
    pids=$!
    "$etcdctl" --endpoints "$all" lease keep-alive "$id" >"$dir/renewals" \
        2>"$dir/lease.stderr" </dev/null &
    pids+=" $!"
    rm -f "$dir/release"
    # shellcheck disable=SC2016 # for the inner shell
    "$etcdctl" --endpoints "$all" lock "$p-lock" -- sh -c \
        'until [ -e "$0" ]; do sleep 0.05; done' "$dir/release" \
        2>"$dir/lock.stderr" </dev/null &
    pids+=" $!"
    until_true key_exists "$p-lock/"

    for i in {1..20}; do
        if [ "$i" -eq 10 ]; then
            killed=$(until_true leader_name)
            cluster_kill "$dir" "$killed"
            : >"$dir/renewals"
        fi
        check_equal "put $i of 20; the leader is killed before the 10th" OK \
            "$(etcd_ctl_all put "$p/$i" "$i" 2>&1 | tail -n 1)"
        wanted+=(PUT "$p/$i" "$i")
    done
    until_true has_lines ${#wanted[@]} "$dir/seen"
    check_equal "a watch sees each change once while the leader is killed" \
        "$(lines "${wanted[@]}")" "$(cat "$dir/seen")"
    until_true has_lines 4 "$dir/renewals" # more than the lease's time to live
    says "$(lines "$p-leased" value)" get "$p-leased"
    check_equal "a lock is held while the leader is killed" 75 \
        "$(pawlctl --endpoints "$all" elect --try --quiet "$p-lock" \
            -- true; echo $?)"
    touch "$dir/release"
    until_true key_is_gone "$p-lock/" --prefix
    # shellcheck disable=SC2086 # several
    kill $pids 2>/dev/null
    # shellcheck disable=SC2086
    wait $pids 2>/dev/null
    member_restart "$dir" "$killed"
    until_true is_healthy
}

# All members have the same keys and values. They are read at one revision, because the lease of
# check_failover may expire between two reads.
check_agreement() {
    local client revision first=
    revision=$(json revision get kept/1)
    for client in ${all//,/ }; do
        endpoint=$client
        etcd_ctl get "" --prefix -w json --consistency=l --rev "$revision" |
            sed 's/.*"kvs"//' >"$dir/now"
        check "a member returns its keys" grep -q '"mod_revision"' "$dir/now"
        [ -n "$first" ] || cp "$dir/now" "$dir/first"
        first=no
        check_equal "the same keys and revisions" "$(md5sum <"$dir/first")" \
            "$(md5sum <"$dir/now")"
    done
}

# ---- all of it -----------------------------------------------------------------------

[ -z "${SECURE:-}" ] || cluster_use_tls "$dir" || exit
cluster_up pawld m1 m2 m3
all=$PAWLCTL_ENDPOINTS
if [ -n "${SECURE:-}" ]; then
    cluster_enable_auth || exit
    endpoint=$all
    check_permissions
fi
n=0
for endpoint in ${all//,/ }; do
    n=$((n + 1))
    check_keys "z$n/keys"
    check_fields "z$n/fields"
    check_values "z$n/values"
    check_txn "z$n/txn"
    check_leases "z$n/leases"
    check_watches "z$n/watches"
    check_compaction "z$n/compaction"
    check_members
    check_snapshot "$dir/snapshot-$n"
    check_member_changes
    etcd_ctl put "kept/$n" "by $endpoint" >/dev/null
done
check_expiry z/expiry
check_locks z/locks
check_mirror z/mirror
check_progress z/progress
check_failover z/failover
check_move_leader
check_agreement
