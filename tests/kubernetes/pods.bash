# shellcheck shell=bash disable=SC2154 # dir and build are those of test_begin
# pods.bash - runs pawld or pawlctl as a kubelet would run the container of a pod. For tests
# that have network and mount namespaces of their own, and have called test_begin.
#
# $dir/NAME.json is the pod, and $dir/NAME.volumes/ has a directory or a link for each
# of its volumes. The process has the pod's command, variables, user and mounts. It is
# process 1 of a root that it cannot write, and has no capabilities.
#
#     pods_begin               creates the network 10.244.0.0/24; the test has 10.244.0.1
#     pod_start NAME ADDRESS   starts it in a new network namespace
#     pod_stop NAME            sends SIGTERM; succeeds if it exits with status 0
#     pod_crash NAME           as if its node lost power: no connection is closed
#     pod_probe NAME PROBE     does its readinessProbe, or another one, succeed?
#     pods_end                 kills all
#
# For pods in the Kubernetes namespace pawl:
#
#     dns_begin                starts a DNS server for the pods and the test; its pid is $dns
#     dns_set NAME [ADDRESS]   changes or removes the address of NAME.pawl.svc
#     write_secret DIR SECRET MODE GROUP   writes or updates the volume of a Secret
#     add_configmaps           copies a pod from its input, with the ConfigMaps that exist now

declare -A pod_address pod_job

pods_begin() {
    ip link set lo up
    ip link add pods type bridge
    ip address add 10.244.0.1/24 dev pods
    ip link set pods up
    # The libraries are those of this machine, and not those of the image.
    mkdir -p "$dir"/root/{dev,etc,proc,usr/bin,usr/lib,usr/lib64}
    ln -s usr/lib usr/lib64 "$dir/root"
    cp "$build/pawld" "$build/pawlctl" "$(command -v setpriv)" "$dir/root/usr/bin"
    chmod -R a+rX "$dir/root"
}

# Each prints lines. $(NAME) refers to an earlier variable, as in Kubernetes.
# shellcheck disable=SC2016 # for jq
pod_functions='
    def container: .spec.containers[0];
    def expand($known): gsub("\\$\\$|\\$\\((?<name>\\w+)\\)";
        if .name then $known[.name] else "$" end);
    def source($pod): if .fieldRef then .fieldRef.fieldPath | split(".")
        else .configMapKeyRef | ["configmaps", .name, .key] end | . as $path | $pod | getpath($path);
    def variables: . as $pod | reduce (container.env // [])[] as $v ({};
        . as $known | .[$v.name] = if $v.value then $v.value | expand($known)
            else $v.valueFrom | source($pod) end);
    def command: variables as $known | container
        | (.command // ["/usr/bin/pawld"]) + (.args // []) | .[] | expand($known);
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
        (variables | to_entries[] | "\(.key)=\(.value)"), "/usr/sbin/chroot", "'"$root"'",
        "/usr/bin/setpriv", "--no-new-privs", "--bounding-set=-all", "--clear-groups",
        (security | "--reuid=\(.runAsUser // 65532)", "--regid=\(.runAsGroup // 65532)"),
        command')
    exec env -i ETCD_DATA_DIR=/var/lib/pawl "${words[@]}" # as the image sets it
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

pod_stop() {
    local job=${pod_job[$1]}
    kill "$(pod_process "$1")"
    unset "pod_job[$1]"
    wait "$job"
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

dns_begin() {
    : >"$dir/zone"
    printf '%s\n' 'nameserver 10.244.0.1' 'options ndots:5' \
        'search pawl.svc.cluster.local svc.cluster.local cluster.local' >"$dir/root/etc/resolv.conf"
    chmod a+r "$dir/root/etc/resolv.conf"
    mount --bind "$dir/root/etc/resolv.conf" /etc/resolv.conf || return
    setpriv --pdeathsig KILL perl tests/e2e/members/dns_server.pl "$dir/zone" 10.244.0.1 &
    # shellcheck disable=SC2034 # for the tests
    dns=$!
}

dns_set() {
    {
        flock 9
        sed -i "/^$1\.pawl\./d" "$dir/zone"
        [ $# = 1 ] || echo "$1.pawl.svc.cluster.local A $2" >>"$dir/zone"
    } 9>"$dir/zone.lock"
}

# As the kubelet does it: the files are links, and one rename changes all of them.
write_secret() {
    local volume=$1 version key data
    install -d "$volume"
    version=$(mktemp -d "$volume/..XXXXXX")
    chmod 755 "$version"
    while read -r key data; do
        base64 -d <<<"$data" | install -m "$(printf %o "$3")" -g "$4" /dev/stdin "$version/$key"
        [ -L "$volume/$key" ] || ln -s "..data/$key" "$volume/$key"
    done < <(api "secrets/$2" | jq -r '.data | to_entries[] | "\(.key) \(.value)"')
    ln -s "${version##*/}" "$volume/..new"
    mv -T "$volume/..new" "$volume/..data"
}

add_configmaps() {
    jq --slurpfile maps <(api configmaps) \
        '.configmaps = ($maps[0].items | map({key: .metadata.name, value: .data}) | from_entries)'
}

# document_block HEADING [N]: the first, or the Nth, block after it in docs/kubernetes.md.
document_block() {
    awk -v heading="$1" -v n="${2:-1}" '$0 ~ "^#+ " heading { found = 1 }
        found && /^```/ { fences++; next }
        fences == 2 * n - 1' docs/kubernetes.md
}

# follow_the_document HEADING [N]: runs that block in $dir/user.
follow_the_document() {
    local commands
    commands=$(document_block "$@")
    [ -n "$commands" ] && (cd "$dir/user" && bash -eo pipefail -c "$commands")
}

fails() {
    ! "$@"
}
