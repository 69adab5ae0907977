# shellcheck shell=bash disable=SC2154 # dir is that of test_begin
# kubelet.bash - runs the pods that Kubernetes' own controllers create in the namespace pawl,
# and reports their status. For tests to source after kubernetes.bash and pods.bash.
#
#     kubelet_begin     starts the controllers and the kubelet, after apiserver_start
#     kubelet_end       stops the pods
#     claim_path CLAIM  prints the directory that is the volume of a claim
#
# No pod is bound to a node, so the API server deletes a pod at once. The kubelet stops its
# process before it starts the next pod. A container whose image has the tag "missing" does
# not start.

kubelet_begin() {
    printf '%s\n' kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false \
        --secure-port=0 --controllers=statefulset,job,garbagecollector,pvc-protection,disruption \
        >"$dir/controllers.command"
    member_restart "$dir" controllers
    kubelet_watch < <(api 'pods?watch=1' --no-buffer | jq -r --unbuffered \
        'select(.type != "MODIFIED") | "\(.type) \(.object.metadata.name) \(.object | tojson)"') \
        &>"$dir/kubelet.log" &
    kubelet=$!
}

kubelet_end() {
    cluster_kill "$dir" apiserver # this ends the watch
    wait "$kubelet"
}

claim_path() {
    echo "$dir/claims/$(api "persistentvolumeclaims/$1" | jq -r .metadata.uid)"
}

kubelet_watch() {
    local -A runner
    local type name pod n=0
    while read -r type name pod; do
        if [ "$type" = ADDED ]; then
            n=$((n + 1))
            rm -f "$dir/$name.deleted"
            run_pod "$name" "$pod" "10.244.0.$((10 + n % 240))" </dev/null &
            runner[$name]=$!
        else
            touch "$dir/$name.deleted"
            wait "${runner[$name]}"
            unset "runner[$name]"
        fi
    done
    for name in "${!runner[@]}"; do
        touch "$dir/$name.deleted"
    done
    wait "${runner[@]}"
}

# ---- one pod: these functions share name, pod and address of run_pod -------------------

is_deleted() {
    [ -e "$dir/$name.deleted" ]
}

# The uid makes sure that a later pod with the same name does not get this status.
report() { # PHASE READY
    jq --arg phase "$1" --arg status "$2" '{metadata: {uid: .metadata.uid}, status: {$phase,
        conditions: [{type: "Ready", $status, lastTransitionTime: (now | todate)}]}}' <<<"$pod" |
        api "pods/$name/status" -X PATCH -H 'Content-Type: application/merge-patch+json' -d @- \
            -o /dev/null
}

make_volumes() {
    local volumes=$dir/$name.volumes group volume kind source mode path
    group=$(jq .spec.securityContext.fsGroup <<<"$pod")
    rm -rf "$volumes"
    mkdir "$volumes"
    while read -r volume kind source mode; do
        until api "$kind/$source" -o /dev/null; do
            ! is_deleted && sleep 0.2 || return
        done
        if [ "$kind" = secrets ]; then
            write_secret "$volumes/$volume" "$source" "$mode" "$group"
        else
            path=$(claim_path "$source")
            install -d -m 2775 -g "$group" "$path"
            install -d -m 700 "$path/lost+found"
            ln -s "$path" "$volumes/$volume"
        fi
    done < <(jq -r '.spec.volumes[]? | "\(.name) " + if .secret
        then "secrets \(.secret.secretName) \(.secret.defaultMode)"
        else "persistentvolumeclaims \(.persistentVolumeClaim.claimName)" end' <<<"$pod")
}

# Returns the exit status of the container. The probe is not repeated once it has succeeded.
run_container() { # CONTAINER
    local job is_waiting=false
    jq --argjson container "$1" '.spec.containers = [$container]' <<<"$pod" |
        add_configmaps >"$dir/$name.json"
    [[ $1 != *readinessProbe* ]] || is_waiting=true
    pod_start "$name" "$address"
    job=${pod_job[$name]}
    while [ -e "/proc/$job" ]; do
        if is_deleted; then
            pkill -P "$job" # repeated, because process 1 ignores it until it has a handler
        elif $is_waiting && pod_probe "$name" readinessProbe; then
            report Running True
            is_waiting=false
        fi
        sleep 0.2
    done
    wait "$job"
    set -- $?
    ip link delete "v$job" 2>/dev/null # the next container has the same address
    return "$1"
}

run_containers() {
    local containers container policy
    policy=$(jq -r .spec.restartPolicy <<<"$pod")
    mapfile -t containers < <(jq -c '.spec | .initContainers[]?, .containers[0]' <<<"$pod")
    for container in "${containers[@]}"; do
        until run_container "$container"; do
            [ "$policy" != Never ] && report Running False && sleep 1 && ! is_deleted || return
        done
        ! is_deleted || return
    done
}

run_pod() {
    local name=$1 pod=$2 address=$3 host
    [[ $pod != *':missing"'* ]] && make_volumes || return
    host=$(jq -r '.spec | select(.subdomain) | "\(.hostname).\(.subdomain)"' <<<"$pod")
    [ -z "$host" ] || dns_set "$host" "$address"
    if run_containers; then
        is_deleted || report Succeeded False
    else
        is_deleted || report Failed False
    fi
    [ -z "$host" ] || dns_set "$host"
}
