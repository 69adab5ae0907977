#!/usr/bin/env bash
# test_chart.sh - follows docs/kubernetes.md with Helm, a real API server and Kubernetes' own
# controllers. kubelet.bash runs the pods.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
# shellcheck source=tests/kubernetes/kubernetes.bash
. tests/kubernetes/kubernetes.bash
# shellcheck source=tests/kubernetes/pods.bash
. tests/kubernetes/pods.bash
# shellcheck source=tests/kubernetes/kubelet.bash
. tests/kubernetes/kubelet.bash
if [ "${1:-}" != inside ]; then
    kubernetes_fetch && exec unshare --net --mount "$PWD/tests/kubernetes/${0##*/}" inside
    exit
fi
test_begin
PATH=$build:$PATH
export HELM_CACHE_HOME=$dir/helm HELM_CONFIG_HOME=$dir/helm
chart=$dir/user/pawl-$(cat VERSION).tgz
pods_begin
dns_begin || exit

clean_up() {
    [ -z "${kubelet:-}" ] || kubelet_end
    kill "$dns"
}

# Each step needs the earlier ones, and would wait for minutes without them.
step() { # NAME COMMAND...
    local before=$failed
    check "$@"
    [ "$failed" = "$before" ] || exit
}

upgrade() { # FLAG...
    helm upgrade pawl "$chart" -n pawl --reuse-values --wait "$@"
}

fails_with() { # TEXT COMMAND...
    local output
    ! output=$("${@:2}" 2>&1) && [[ $output == *"$1"* ]]
}

ctl_with() { # DIRECTORY POD COMMAND...
    pawlctl --cacert "$1/ca.crt" --cert "$1/tls.crt" --key "$1/tls.key" --command-timeout 1m \
        --endpoints "https://$2.pawl-members.pawl.svc:2379" "${@:3}"
}

ctl() { # POD COMMAND...: as root, with the certificate of the first install
    ctl_with "$dir/user" "$@"
}

shop() { # COMMAND...
    ctl_with "$dir/shop" pawl-0 "$@"
}

has_members() { # VOTERS LEARNERS
    [ "$(ctl pawl-0 member list -w json | jq -r '.members | map(.isLearner // false)
        | "\(map(select(not)) | length) \(map(select(.)) | length)"')" = "$*" ]
}

has_the_key() { # POD
    [ "$(ctl "$1" get /shop/k --print-value-only)" = v ]
}

pods_of() { # SERVICE: the pods that it selects
    api "pods?labelSelector=$(api "services/$1" | jq -r '.spec.selector | to_entries
        | map("\(.key)=\(.value)") | join(",")')" | jq -r '[.items[].metadata.name] | join(" ")'
}

uid_of() { # PATH
    api "$1" | jq -r .metadata.uid
}

has_state() { # STATE
    [ "$(api configmaps/pawl-members | jq -r .data.state)" = "$1" ]
}

cluster_start "$dir" "$build/pawld" storage
apiserver_start "$dir" --etcd-servers="http://$(cat "$dir/endpoints")" || exit
kubectl create namespace pawl
kubectl label namespace pawl pod-security.kubernetes.io/enforce=restricted
kubelet_begin
mkdir "$dir/user"
ln -s "$PWD/packaging" "$dir/user"

# ---- install, and users ----------------------------------------------------------------

step "the chart is installed" follow_the_document Install
step "the certificate of root is fetched" follow_the_document Install 2
check "there are three voters" has_members 3 0
check "they take a write" ctl pawl-0 put /shop/k v
check "they log no error" fails grep -w error "$dir"/pawl-?.log
dns_set pawl "$(awk '/^pawl-0\./ { print $3 }' "$dir/zone")"
check "their certificate has the name of the Service" \
    ctl pawl-0 --endpoints https://pawl.pawl.svc:2379 endpoint health
first_pod=$(uid_of pods/pawl-0)

step "a user is added" follow_the_document Users
check "after an upgrade, pods without data create no cluster" has_state existing
write_secret "$dir/shop" pawl-user-shop 256 0
check "the user writes below its prefix" shop put /shop/own v
check "it reads the common prefix" shop get /common/k
check "it cannot write there" fails_with "permission denied" shop put /common/k v
check "it cannot read other keys" fails_with "permission denied" shop get /other

# ---- more and fewer members ------------------------------------------------------------

step "replicas is raised" follow_the_document "More or fewer members"
check "there are five voters" has_members 5 0
check "a new voter has the data" has_the_key pawl-4
ctl pawl-0 move-leader pawl-4 --cluster
step "replicas is lowered, while the last member leads" upgrade --set replicas=2
check "there are two voters" has_members 2 0
check "the volume of a removed member is refused" \
    fails_with "delete pvc data-pawl-2" upgrade --set replicas=3
kubectl -n pawl delete pvc data-pawl-{2,3,4}
step "a rollback adds a member" helm rollback pawl 2 -n pawl --wait
check "there are three voters again" has_members 3 0

step "read replicas are added" follow_the_document "Read replicas"
check "they do not vote" has_members 3 2
check "a replica has the data" has_the_key pawl-replica-1
check "the Service of the voters has only them" [ "$(pods_of pawl)" = "pawl-0 pawl-1 pawl-2" ]
check "the replicas have their own" [ "$(pods_of pawl-replicas)" = "pawl-replica-0 pawl-replica-1" ]
step "a replica is removed" upgrade --set readReplicas=1
check "one replica is left" has_members 3 1
check "the volume of the other is deleted" \
    until_true fails api persistentvolumeclaims/data-pawl-replica-1 -o /dev/null
check "no upgrade has restarted the first pod" [ "$(uid_of pods/pawl-0)" = "$first_pod" ]

# ---- a backup, and a start from it -----------------------------------------------------

step "the job saves a backup" follow_the_document Backups
FILE=$(basename "$(claim_path backups)"/pawl-*.db)
export FILE
ctl pawl-0 put /shop/k later
check "a restore into a running cluster is refused" fails_with "has a cluster already" \
    upgrade --set replicas=1,readReplicas=0,restore.file="$FILE"
step "the cluster is removed" follow_the_document "Start from a backup"
echo 'minReadySeconds: 0' >>"$dir/user/values.yaml" # the DNS of this test has no cache
step "a cluster starts from the backup" follow_the_document "Start from a backup" 2
check "it has all members" until_true has_members 3 1
for pod in pawl-{0,2,replica-0}; do
    check "$pod has the data of the backup" has_the_key "$pod"
done
check "the user has its old permissions" fails_with "permission denied" shop put /common/k v

# ---- an install that is mended, without TLS --------------------------------------------

helm uninstall pawl -n pawl
step "a release with a wrong image is installed" helm install other "$chart" -n pawl \
    --set image.tag=missing,replicas=1,readReplicas=1,tls.enabled=false,minReadySeconds=0
step "an upgrade mends it" helm upgrade other "$chart" -n pawl --reuse-values --wait \
    --set image.tag=good
check "its replica serves a write without TLS" pawlctl --command-timeout 1m \
    --endpoints other-pawl-replica-0.other-pawl-members.pawl.svc:2379 put k v
