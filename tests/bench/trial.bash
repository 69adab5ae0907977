# shellcheck shell=bash disable=SC2034 # the scripts that source this file use its variables
# trial.bash - a cluster of pawl or etcd for one trial of `failover` or of the fault sweep.
#
# The caller sets `dir` to a new directory. end_cluster, which also runs at exit, removes it.

# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash

declare -A programs=([pawl]=${B:-build/release}/pawld [etcd]=${ETCD:-etcd})
names=(n1 n2 n3)
dir=

end_cluster() {
    local name
    [ -n "$dir" ] || return 0
    for name in "${names[@]}"; do
        [ ! -e "$dir/$name.pid" ] || member_stop "$dir" "$name"
    done
    rm -rf "$dir"
    dir=
}
trap end_cluster EXIT
trap 'exit 130' INT TERM

post() { # NAME PATH BODY SECONDS
    curl -sf --noproxy '*' -m "$4" "http://$(<"$dir/$1.endpoint")/v3/$2" -d "$3"
}

put() { # NAME SECONDS
    post "$1" kv/put '{"key": "aw=="}' "$2" >/dev/null
}

leads() { # NAME
    [ "$(post "$1" maintenance/status '{}' 5 | jq '.leader == .header.member_id')" = true ]
}

# Starts the members, and waits until each accepts writes.
start_cluster() { # PROGRAM
    local name
    cluster_start "$dir" "$1" "${names[@]}"
    for name in "${names[@]}"; do
        until_true put "$name" 5
    done
}

# Sets `leader` and `followers`. Fails unless exactly one member leads.
find_roles() {
    local name
    followers=()
    for name in "${names[@]}"; do
        if leads "$name"; then leader=$name; else followers+=("$name"); fi
    done
    [ ${#followers[@]} -eq 2 ]
}
