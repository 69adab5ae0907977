# shellcheck shell=bash
# cluster.bash - servers on loopback, for scripts to source.
#
# The files of a cluster are in one directory: NAME.data, NAME.log, NAME.pid of each
# server, and `endpoints`, the client addresses separated by commas. It works for
# pawld and for etcd, since both have the same flags.
#
#     cluster_start DIR PROGRAM NAME...    start all; does not wait
#     cluster_is_listed DIR PAWLCTL        do all members have client URLs?
#     member_restart DIR NAME              start it again with the same flags
#     replica_start DIR PROGRAM PAWLCTL NAME [FLAG [PAWLD_FLAG...]]
#                                          add a read replica, with FLAG in
#                                          place of --learner, and start it; its
#                                          client address is in NAME.endpoint
#     cluster_pids DIR                     process ids separated by commas
#     cluster_kill DIR NAME [SIGNAL]       kill -9, or send that signal
#     member_stop DIR NAME [SIGNAL]        the same, and wait until it has ended
#     member_has_ended DIR NAME            is its process gone?
#     cluster_stop DIR                     stop all, wait until they have ended
#
# A cluster with mutual TLS, users and roles:
#
#     cluster_use_tls DIR PAWLCTL          before cluster_start: creates certificates;
#                                          etcdctl and pawlctl use them from now on
#     cluster_enable_auth PAWLCTL ENDPOINTS   once it is healthy: creates the users
#                                          root and app
#
# For tests, which call test_begin first:
#
#     test_begin                           sets dir, build, passed and failed; at the
#                                          end of the script it calls clean_up, if the
#                                          script has that, stops the servers in dir and
#                                          prints the counts
#     check NAME COMMAND...                a test: does the command succeed?
#     until_true COMMAND...                wait until it does; false after two minutes

# free_ports N prints N ports that are not in use now.
free_ports() {
    local count=$1 port taken=" "
    while [ "$count" -gt 0 ]; do
        port=$((20000 + RANDOM % 10000))
        if [[ $taken != *" $port "* ]] &&
            ! (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
            echo "$port"
            taken+="$port "
            count=$((count - 1))
        fi
    done
}

scheme=http # of the client URLs
member_flags=()
cluster_state=new # for member_start: "existing" after a member add

# PAWL_CERTS is the directory of the certificates: ca.crt, and for the users root and
# app USER.crt and USER.key.
cluster_use_tls() {
    export PAWL_CERTS=$1/certificates
    mkdir "$PAWL_CERTS"
    (cd "$PAWL_CERTS" && "$2" cert all 127.0.0.1 && "$2" cert client app) \
        >"$1/certificates.log" || return
    scheme=https
    member_flags=(--cert-file "$PAWL_CERTS/server.crt"
        --key-file "$PAWL_CERTS/server.key"
        --trusted-ca-file "$PAWL_CERTS/ca.crt" --client-cert-auth
        --bcrypt-cost 4) # otherwise logins take most of the time of a test
    unset ETCDCTL_USER # there are no users yet
    export ETCDCTL_CACERT=$PAWL_CERTS/ca.crt
    export ETCDCTL_CERT=$PAWL_CERTS/root.crt ETCDCTL_KEY=$PAWL_CERTS/root.key
}

# A user's password is its name. app may read and write the keys below /app/.
cluster_enable_auth() {
    local line
    while read -r line; do
        # shellcheck disable=SC2086 # words
        "$1" --endpoints "$2" $line </dev/null || return
    done <<'END'
user add root:root
user grant-role root root
user add app:app
role add app
role grant-permission app readwrite /app/ --prefix
user grant-role app app
auth enable
END
    export ETCDCTL_USER=root:root
}

cluster_start() {
    local dir=$1 program=$2 name i=0 ports members=() clients=()
    shift 2
    mapfile -t ports < <(free_ports $((2 * $#)))
    for name in "$@"; do
        clients+=("127.0.0.1:${ports[i]}")
        members+=("$name=http://127.0.0.1:${ports[i + 1]}")
        i=$((i + 2))
    done
    (
        IFS=,
        echo "${clients[*]}" >"$dir/endpoints"
        echo "${members[*]}" >"$dir/members"
    )
    i=0
    for name in "$@"; do
        member_start "$dir" "$program" "$name" \
            "$scheme://${clients[i]}" "${members[i]#*=}"
        i=$((i + 1))
    done
}

# A member serves requests before the member list has its client URLs. Until then,
# `pawlctl --cluster` leaves out that member.
cluster_is_listed() {
    local endpoints list url
    endpoints=$(cat "$1/endpoints")
    list=$("$2" --endpoints "$endpoints" member list) || return
    for url in ${endpoints//,/ }; do
        [[ $list == *"$url"* ]] || return
    done
}

# member_start DIR PROGRAM NAME CLIENT_URL PEER_URL
member_start() {
    local dir=$1 program=$2 name=$3
    printf '%s\n' "$program" --name "$name" --data-dir "$dir/$name.data" \
        --listen-client-urls "$4" --advertise-client-urls "$4" \
        --listen-peer-urls "$5" --initial-advertise-peer-urls "$5" \
        --initial-cluster "$(cat "$dir/members")" \
        --initial-cluster-state "$cluster_state" \
        --initial-cluster-token "${dir##*/}" \
        "${member_flags[@]}" \
        >"$dir/$name.command"
    member_restart "$dir" "$name"
}

member_restart() {
    local command
    mapfile -t command <"$1/$2.command"
    setsid "${command[@]}" >>"$1/$2.log" 2>&1 </dev/null &
    echo $! >"$1/$2.pid"
    disown # otherwise the shell prints a message when the server is killed
}

replica_start() {
    local dir=$1 name=$4 ports peer member_flags
    mapfile -t ports < <(free_ports 2)
    peer=http://127.0.0.1:${ports[1]}
    "$3" --endpoints "$(cat "$dir/endpoints")" member add "$name" \
        --peer-urls "$peer" "${5:---learner}" >/dev/null || return
    echo "127.0.0.1:${ports[0]}" >"$dir/$name.endpoint"
    member_flags=(--initial-cluster "$(cat "$dir/members"),$name=$peer"
        --initial-cluster-state existing --read-replica "${@:6}")
    member_start "$dir" "$2" "$name" "http://127.0.0.1:${ports[0]}" "$peer"
}

cluster_pids() {
    local file pids=()
    for file in "$1"/*.pid; do
        pids+=("$(cat "$file")")
    done
    (
        IFS=,
        echo "${pids[*]}"
    )
}

# runs_here DIR PID: does PID still belong to a server of DIR?
runs_here() {
    tr '\0' '\n' 2>/dev/null <"/proc/$2/cmdline" | grep -qF "$1/"
}

cluster_kill() {
    local pid
    pid=$(cat "$1/$2.pid")
    if runs_here "$1" "$pid"; then
        kill -s "${3:-KILL}" "$pid"
    fi
}

# This function cannot use runs_here(), which is also false before the program is
# executed, and while an exiting process still holds its ports.
member_has_ended() {
    [ ! -e "/proc/$(cat "$1/$2.pid")" ]
}

member_stop() {
    cluster_kill "$@"
    until_true member_has_ended "$1" "$2" && rm "$1/$2.pid"
}

cluster_stop() {
    local file pid deadline=$((SECONDS + 10)) signal=TERM
    for file in "$1"/*.pid; do
        [ -e "$file" ] || continue
        pid=$(cat "$file")
        while runs_here "$1" "$pid"; do
            [ "$SECONDS" -lt "$deadline" ] || signal=KILL
            kill -s "$signal" "$pid" 2>/dev/null || true
            sleep 0.05
        done
        rm -f "$file"
    done
}

# ---- tests -------------------------------------------------------------------

test_begin() {
    # shellcheck disable=SC2034 # for the tests
    build=$(realpath "${B:-build/release}")
    dir=$(mktemp -d "${TMPDIR:-/tmp}/pawl-e2e-XXXXXX")
    passed=0
    failed=0
    trap test_end EXIT
}

test_end() {
    local status=$?
    if declare -F clean_up >/dev/null; then
        clean_up
    fi
    if [ "$failed" -gt 0 ]; then
        tail -n 20 "$dir"/*.log
        status=1
    fi
    cluster_stop "$dir"
    rm -rf "$dir"
    echo "$passed passed, $failed failed"
    exit "$status"
}

check() {
    local name=$1
    shift
    if "$@"; then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
        echo "FAILED: $name"
    fi
}

until_true() {
    local end=$((SECONDS + ${PATIENCE_S:-120}))
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || return 1
        sleep 0.02
    done
}
