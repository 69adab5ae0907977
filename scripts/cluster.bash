# shellcheck shell=bash
# cluster.bash - shell functions that run a cluster on the loopback interface.
#
# The files of a cluster are in one directory: NAME.data, NAME.log, NAME.pid and
# NAME.endpoint of each server, and `endpoints`, all client addresses separated by commas.
# It works for pawld and for etcd, since both have the same flags.
#
#     cluster_start DIR PROGRAM NAME...    start all; does not wait
#     member_restart DIR NAME              start it again with the same flags
#     replica_start DIR PROGRAM PAWLCTL NAME [FLAG [PAWLD_FLAG...]]
#                                          add a read replica, with FLAG in
#                                          place of --learner, and start it
#     cluster_pids DIR                     process ids separated by commas
#     cluster_kill DIR NAME [SIGNAL]       kill -9, or send that signal
#     member_stop DIR NAME [SIGNAL]        the same, and wait until it has exited
#     member_has_ended DIR NAME            is its process gone?
#     cluster_stop DIR                     stop all, wait until they have exited
#     until_true COMMAND...                retry the command until it succeeds; false
#                                          after two minutes, or WAIT_TIMEOUT_S seconds
#
# Tests source tests/lib.bash, which extends this file.

# free_ports N prints N ports that are not in use now. All scripts of a user take them in turn
# from one sequence, from 20000 to 29999. With random ports, a script that runs in parallel could
# take the port of a server that is not running at the moment.
free_ports() {
    local count=$1 file=/tmp/pawl-last-port-$UID port
    # Another user may have created the file. Each call then starts at a random port.
    (set -o noclobber && : >"$file") 2>/dev/null || true
    [[ -O $file && ! -L $file ]] || file=/dev/null
    {
        flock 9
        read -r port <&9 && [[ $port =~ ^2[0-9]{4}$ ]] || port=$((20000 + RANDOM % 10000))
        while [ "$count" -gt 0 ]; do
            port=$((20000 + (port + 1) % 10000))
            if ! (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
                echo "$port"
                count=$((count - 1))
            fi
        done
        echo "$port" >"$file"
    } 9<>"$file"
}

scheme=http # of the client URLs
member_flags=()
member_hosts=() # for cluster_start: the address of each member, if it is not 127.0.0.1
cluster_state=new # for member_start: "existing" after a member add

cluster_start() {
    local dir=$1 program=$2 name host i=0 ports members=() clients=()
    shift 2
    mapfile -t ports < <(free_ports $((2 * $#)))
    for name in "$@"; do
        host=${member_hosts[i / 2]:-127.0.0.1}
        clients+=("$host:${ports[i]}")
        members+=("$name=http://$host:${ports[i + 1]}")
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
    echo "${4#*://}" >"$dir/$name.endpoint"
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

# runs_here DIR PID: succeeds if PID still belongs to a server in DIR.
runs_here() {
    local words
    mapfile -d '' words 2>/dev/null <"/proc/$2/cmdline" && [[ ${words[*]} == *"$1/"* ]]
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

# The delay between retries grows up to delay_ms_max, which is below 1000. By default they stay
# short, because benchmarks measure these waits.
until_true() {
    local end=$((SECONDS + ${WAIT_TIMEOUT_S:-120})) delay_ms=20 delay_s
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || { echo "timed out: $*" >&2; return 1; }
        printf -v delay_s 0.%03d "$delay_ms"
        sleep "$delay_s"
        [ "$delay_ms" -ge "${delay_ms_max:-20}" ] || delay_ms=$((delay_ms + 20))
    done
}
