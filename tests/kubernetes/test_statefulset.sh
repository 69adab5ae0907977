#!/usr/bin/env bash
# test_statefulset.sh - installs packaging/kubernetes/pawl.yaml into a real API server, by
# the commands of docs/kubernetes.md. Then it runs the pods that the server has stored, and
# does the work of the kubelet, of the StatefulSet's controller and of DNS.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
# shellcheck source=tests/kubernetes/kubernetes.bash
. tests/kubernetes/kubernetes.bash
# shellcheck source=tests/kubernetes/pods.bash
. tests/kubernetes/pods.bash
if [ "${1:-}" != inside ]; then
    kubernetes_fetch && exec unshare --net --mount "$PWD/tests/kubernetes/${0##*/}" inside
    exit
fi
test_begin
PATH=$build:$PATH
pods_begin

clean_up() {
    pods_end
    kill "$dns"
}

# ---- what Kubernetes would do --------------------------------------------------------

dns_begin || exit

# The next pods are created from what the API server has now.
read_objects() {
    kubectl -n pawl get statefulset pawl -o json >"$dir/statefulset.json"
    # Only such a Service gives names to pods that are not ready.
    service=$(kubectl -n pawl get service "$(jq -r .spec.serviceName "$dir/statefulset.json")" \
        -o json | jq -r 'select(.spec | .clusterIP == "None" and .publishNotReadyAddresses)
            .metadata.name')
}

update_secret() { # VOLUME
    local words
    read -ra words < <(jq -r --arg name "$1" '.spec.template.spec | [(.volumes[]
        | select(.name == $name).secret | .secretName, .defaultMode), .securityContext.fsGroup]
        | @tsv' "$dir/statefulset.json")
    write_secret "$dir/secret-$1" "${words[@]}"
}

create_pod() { # NAME ADDRESS
    local volumes=$dir/$1.volumes
    jq --arg name "$1" '{metadata: {$name, namespace: .metadata.namespace},
        spec: .spec.template.spec}' "$dir/statefulset.json" | add_configmaps >"$dir/$1.json"
    if [ ! -d "$volumes" ]; then
        install -d -m 2775 -g "$(pod_query "$1" security.fsGroup)" "$volumes/data"
        install -d -m 700 "$volumes/data/lost+found"
        ln -s "$dir/secret-tls" "$volumes/tls"
        ln -s "$dir/secret-cluster" "$volumes/cluster"
    fi
    pod_start "$1" "$2"
    dns_set "$1.$service" "$2"
}

# ---- what a user would see -----------------------------------------------------------

ctl() { # POD COMMAND...
    pawlctl --cacert "$dir/user/ca.crt" --cert "$dir/user/root.crt" --key "$dir/user/root.key" \
        --endpoints "https://$1.pawl-members.pawl.svc:2379" "${@:2}"
}

become_ready() { # POD...
    local name
    for name in "$@"; do
        until_true pod_probe "$name" readinessProbe || return
    done
}

has_the_key() { # POD
    become_ready "$1" && [ "$(ctl "$1" get k --print-value-only)" = v ]
}

id_of() { # POD
    ctl pawl-0 member list | awk -F', ' -v name="$1" '$3 == name { print $1 }'
}

has_voters() { # N
    local list
    list=$(ctl pawl-0 member list -w json) &&
        jq -e --argjson n "$1" '.members | length == $n and all(.isLearner | not)' \
            <<<"$list" >/dev/null
}

serves_the_certificate() { # POD FILE
    local session
    session=$(openssl s_client -connect "${pod_address[$1]}:2379" </dev/null 2>/dev/null)
    [[ $session == *"$(openssl x509 -in "$2")"* ]]
}

# ---- the test ------------------------------------------------------------------------

check "pawl.yaml is what the chart makes now: make kubernetes-manifest" \
    diff packaging/kubernetes/pawl.yaml <(packaging/kubernetes/make-manifest)
cluster_start "$dir" "$build/pawld" storage
apiserver_start "$dir" --etcd-servers="http://$(cat "$dir/endpoints")" || exit
mkdir "$dir/user"
cp packaging/kubernetes/pawl.yaml "$dir/user"
check "the API server accepts the manifests" follow_the_document "Without Helm"
kubectl label namespace pawl pod-security.kubernetes.io/warn=restricted
check "they have no unknown fields, and meet the restricted pod security standard" \
    kubectl -n pawl replace --save-config --validate=strict --warnings-as-errors \
    -f "$dir/user/pawl.yaml"
read_objects
update_secret tls
update_secret cluster

create_pod pawl-0 10.244.0.10
check "a pod that waits for the others is alive" until_true pod_probe pawl-0 livenessProbe
check "it is not ready" fails pod_probe pawl-0 readinessProbe
check "it stops, although it is process 1" pod_stop pawl-0
for i in 0 1 2; do
    create_pod pawl-$i 10.244.0.2$i
done
check "three pods become ready" become_ready pawl-{0,1,2}
check "they take a write" ctl pawl-0 put k v
check "they log no error" fails grep -w error "$dir"/pawl-?.log
member_list=$(ctl pawl-0 member list)

for i in 2 1 0; do
    check "a rolling update stops pawl-$i" pod_stop pawl-$i
    create_pod pawl-$i 10.244.0.3$i
    check "it is ready at a new address" has_the_key pawl-$i
done

pod_crash pawl-1
create_pod pawl-1 10.244.0.41
check "the pod of a node that has failed is ready at a new address" has_the_key pawl-1

pod_crash pawl-1
pod_crash pawl-2
check "a pod without a quorum is not ready" until_true fails pod_probe pawl-0 readinessProbe
check "it is alive" pod_probe pawl-0 livenessProbe
create_pod pawl-1 10.244.0.32
create_pod pawl-2 10.244.0.41
check "pods that have swapped their addresses are ready" become_ready pawl-{0,1,2}
check "no restart has changed the members" [ "$(ctl pawl-0 member list)" = "$member_list" ]

old_id=$(id_of pawl-2)
pod_crash pawl-2
rm -r "$dir/pawl-2.volumes"
create_pod pawl-2 10.244.0.52
check "a pod that has lost its volume gets the data again" has_the_key pawl-2
check "it has replaced its old member" until_true has_voters 3
check "it has a new id" [ "$(id_of pawl-2)" != "$old_id" ]

check "a certificate is renewed" follow_the_document "Without Helm" 2
check "the pods have the old one" fails serves_the_certificate pawl-0 "$dir/user/server.crt"
update_secret tls
check "they use the new one without a restart" serves_the_certificate pawl-0 "$dir/user/server.crt"

ctl pawl-0 member scale 4 --peer-urls 'http://pawl-{}.pawl-members.pawl.svc:2380' >/dev/null
sed -i -e 's/replicas: 3/replicas: 4/; s/state: new/state: existing/' \
    -e '/^  members:/s|$|,pawl-3=http://pawl-3.pawl-members.pawl.svc:2380|' "$dir/user/pawl.yaml"
kubectl -n pawl apply -f "$dir/user/pawl.yaml"
read_objects
create_pod pawl-3 10.244.0.63
check "a fourth pod joins" has_the_key pawl-3
pod_stop pawl-1
rm -r "$dir/pawl-1.volumes"
create_pod pawl-1 10.244.0.61
check "a founding member that loses its volume joins with the new flags" has_the_key pawl-1
check "there are four voters" until_true has_voters 4
