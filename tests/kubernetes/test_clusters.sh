#!/usr/bin/env bash
# test_clusters.sh - what docs/deploy/scaling.md says about several clusters: behind one API
# server of Kubernetes, and behind etcd's grpc-proxy. ETCD is the program with the proxy.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
. tests/kubernetes/kubernetes.bash
kubernetes_fetch || exit
test_begin

urls() { # CLUSTER SEPARATOR
    sed "s|^|http://|; s|,|$2http://|g" "$dir/$1/endpoints"
}

has_key() { # CLUSTER KEY
    [ "$(at "$1" pawlctl get "$2" --keys-only)" = "$2" ]
}

is_only_in() { # CLUSTER OTHER KEY
    has_key "$1" "$3" && at "$2" pawlctl get "$3" >/dev/null && ! has_key "$2" "$3"
}

create_event() {
    kubectl create -f - <<END
{"apiVersion": "v1", "kind": "Event", "metadata": {"name": "$1"},
 "involvedObject": {"namespace": "default"}}
END
}

mkdir "$dir"/{main,events}
cluster_start "$dir/main" pawld m1 m2 m3
cluster_start "$dir/events" pawld e1 e2 e3

# ---- --etcd-servers-overrides --------------------------------------------------------

apiserver_start "$dir" --etcd-servers="$(urls main ,)" \
    --etcd-servers-overrides="/events#$(urls events ';'),coordination.k8s.io/leases#$(urls events ';')" ||
    exit
kubectl create configmap first
create_event first
kubectl create -f - <<<'{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
    "metadata": {"name": "first"}}'
check "a ConfigMap is in the main cluster" is_only_in main events /registry/configmaps/default/first
check "an Event is in the other one" is_only_in events main /registry/events/default/first
check "a Lease is there too" is_only_in events main /registry/leases/default/first

kubectl get events --watch -o name >"$dir/events.txt" &
until_true grep -q first "$dir/events.txt"
for name in e1 e2 e3; do
    cluster_kill "$dir/events" $name
done
check "without that cluster, other objects can be written" kubectl create configmap second
for name in e1 e2 e3; do
    member_restart "$dir/events" $name
done
until_true create_event second
check "when it is back, a watch goes on" until_true grep -q second "$dir/events.txt"
cluster_kill "$dir" apiserver

# ---- grpc-proxy ----------------------------------------------------------------------

proxy_start() { # NAME CLUSTER FLAG...
    mkdir "$dir/$1"
    echo "127.0.0.1:$(free_ports 1)" >"$dir/$1/endpoints"
    printf '%s\n' "${ETCD:-etcd}" grpc-proxy start --endpoints "$(cat "$dir/$2/endpoints")" \
        --listen-addr "$(cat "$dir/$1/endpoints")" --data-dir "$dir/$1" "${@:3}" >"$dir/$1.command"
    member_restart "$dir" "$1"
    until_true at "$1" pawlctl get k 2>/dev/null
}

count_watches() { # CLUSTER
    local endpoint
    for endpoint in $(tr , ' ' <"$dir/$1/endpoints"); do
        curl -s "http://$endpoint/metrics"
    done | awk '$1 == "etcd_debugging_mvcc_watcher_total" { n += $2 } END { print n }'
}

all_watchers_see() { # VALUE
    at proxy pawlctl put watched "$1" &>/dev/null &&
        [ "$(grep -lx "$1" "$dir"/watch-*.txt | wc -l)" = 9 ]
}

watches_are_joined() {
    at proxy pawlctl put watched again >/dev/null && [ "$(count_watches main)" -le $((own_watches + 1)) ]
}

proxy_start proxy main
proxy_start tenant events --namespace tenant/
at proxy pawlctl put k v
at tenant pawlctl put k v
check "a proxy writes to its cluster" is_only_in main events k
check "one with a namespace writes below it" is_only_in events main tenant/k
check "etcd's locks work through it" \
    env ETCDCTL_API=3 etcdctl --endpoints "$(cat "$dir/proxy/endpoints")" lock l true
check "a fenced write is not sent without its token" fails_with "nothing was written" \
    env PAWL_LOCK_KEY=l/1 PAWL_FENCING_TOKEN=1 pawlctl \
    --endpoints "$(cat "$dir/proxy/endpoints")" put k v --fenced

own_watches=$(count_watches main) # by which the proxy notices the loss of the leader
# The proxy does not coalesce a group of five or more watchers, so ten could remain two groups.
for i in {1..9}; do
    ETCDCTL_API=3 etcdctl --endpoints "$(cat "$dir/proxy/endpoints")" watch watched \
        >"$dir/watch-$i.txt" &
done
check "nine watches get an event" until_true all_watchers_see before
check "they are one watch for the cluster" until_true watches_are_joined
for name in m1 m2 m3; do
    cluster_kill "$dir/main" $name
    check "they go on without $name" until_true all_watchers_see "without $name"
    member_restart "$dir/main" $name
done
