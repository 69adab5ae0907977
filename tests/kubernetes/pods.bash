# shellcheck shell=bash disable=SC2154 # dir and build are those of test_begin
# pods.bash - runs the static pods of several nodes, which the one real kubelet of `node` cannot.
# For a test that has network and mount namespaces of its own, and has called test_begin.
#
# $dir/NAME.json is the pod, and $dir/NAME.volumes/ has a directory or a link for each
# of its volumes. The process has the pod's command, user and mounts. It is
# process 1 of a root that it cannot write, and has no capabilities.
#
#     pods_begin               creates the network 10.244.0.0/24; the test has 10.244.0.1
#     pod_start NAME ADDRESS   starts it in a new network namespace
#     pod_crash NAME           as if its node lost power: no connection is closed
#     pod_probe NAME PROBE     does its readinessProbe, or another one, succeed?
#     pods_end                 kills all

declare -A pod_address pod_job

pods_begin() {
    ip link set lo up
    ip link add pods type bridge
    ip address add 10.244.0.1/24 dev pods
    ip link set pods up
    # The libraries are those of this machine, and not those of the image.
    mkdir -p "$dir"/root/{dev,etc,proc,usr/bin,usr/lib,usr/lib64}
    ln -s usr/lib usr/lib64 "$dir/root"
    cp "$build/pawld" "$(command -v setpriv)" "$dir/root/usr/bin"
    chmod -R a+rX "$dir/root"
}

pod_functions='
    def container: .spec.containers[0];
    def security: .spec.securityContext + container.securityContext;'

pod_query() { # NAME FILTER
    jq -r "$pod_functions $2" "$dir/$1.json"
}

# In the namespaces of the pod.
pod_enter() { # DIR NAME ADDRESS
    local dir=$1 name=$2 root=$1/root path volume words
    until ip link show eth0 &>/dev/null; do sleep 0.01; done
    ip link set lo up
    ip address add "$3/24" dev eth0
    ip link set eth0 up

    mount --bind "$root" "$root"
    for path in /dev /proc /usr/lib /usr/lib64; do
        [ ! -d $path ] || mount --rbind $path "$root$path"
    done
    while read -r volume path; do
        (umask 022 && mkdir -p "$root$path")
        mount --bind "$dir/$name.volumes/$volume" "$root$path"
    done < <(pod_query "$name" 'container.volumeMounts[]? | "\(.name) \(.mountPath)"')
    mount -o remount,bind,ro "$root"

    mapfile -t words < <(pod_query "$name" '
        "/usr/sbin/chroot", "'"$root"'",
        "/usr/bin/setpriv", "--no-new-privs", "--bounding-set=-all", "--clear-groups",
        (security | "--reuid=\(.runAsUser // 65532)", "--regid=\(.runAsGroup // 65532)"),
        container.command[]')
    exec env -i PAWLD_IMAGE_VOLUME=/var/lib/pawl "${words[@]}" # as the image sets it
}

pod_start() {
    local name=$1 job
    unshare --net --mount --pid --fork --kill-child --mount-proc \
        bash -ec '. tests/kubernetes/pods.bash; pod_enter "$@"' - "$dir" "$name" "$2" \
        >>"$dir/$name.log" 2>&1 </dev/null &
    job=$!
    pod_job[$name]=$job
    pod_address[$name]=$2
    until_true pod_process "$name" >/dev/null
    ip link add "v$job" master pods up type veth peer eth0 netns "$job"
    ip neighbour flush dev pods # the address may have been that of another pod
}

pod_process() {
    pgrep -P "${pod_job[$1]}"
}

pod_crash() {
    local job=${pod_job[$1]}
    ip link delete "v$job"
    kill -9 "$(pod_process "$1")"
    unset "pod_job[$1]"
    wait "$job" 2>/dev/null
}

pod_probe() {
    local url
    # shellcheck disable=SC2016 # for jq
    url=$(pod_query "$1" 'container | .ports as $ports | .'"$2"'.httpGet | .port as $port
        | "http://\(.host // "'"${pod_address[$1]}"'"):\($ports[]
            | select(.name == $port).containerPort)\(.path)"')
    sleep 0.2
    # A probe with a host is one of a pod in the network of its node.
    if [[ $url == http://127.* ]]; then
        nsenter --net --target "${pod_job[$1]}" curl -fs -m 5 -o /dev/null "$url"
    else
        curl -fs -m 5 -o /dev/null "$url"
    fi
}

pods_end() {
    local name
    for name in "${!pod_job[@]}"; do
        pod_crash "$name" 2>/dev/null
    done
}
