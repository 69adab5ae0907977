#!/usr/bin/env bash
# test_kubeadm.sh - real kubeadm creates certificates and static pods for two control plane
# nodes, with the patch of packaging/kubernetes/kubeadm/. The test runs the pods as the
# kubelets would, and an API server keeps its data in them.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
. tests/kubernetes/kubernetes.bash
. tests/kubernetes/pods.bash
if [ "${1:-}" != inside ]; then
    kubernetes_fetch && exec unshare --net --mount "$PWD/tests/kubernetes/${0##*/}" inside
    exit
fi
test_begin
pods_begin
pki=$dir/node1/etc/kubernetes/pki

clean_up() {
    pods_end
}

# $dir/NODE is the root of that node's files.
kubeadm_on() { # NODE ARGUMENT...
    timeout "${WAIT_TIMEOUT_S:-120}" kubeadm --rootfs "$dir/$1" "${@:2}" --config /kubeadm.yaml \
        >>"$dir/kubeadm.log" 2>&1
}

create_node() { # NODE; the configuration of kubeadm is the input
    mkdir -p "$dir/$1/etc/kubernetes"
    cp -r packaging/kubernetes/kubeadm "$dir/$1/etc/kubernetes/patches"
    cat >"$dir/$1/kubeadm.yaml"
}

start_static_pod() { # NODE ADDRESS
    local volume path
    kubectl patch --local -f "$dir/$1/etc/kubernetes/manifests/etcd.yaml" --type merge -p '{}' \
        -o json >"$dir/$1.json" || return
    mkdir -p "$dir/$1.volumes"
    while read -r volume path; do
        mkdir -p "$dir/$1$path"
        ln -sfn "$dir/$1$path" "$dir/$1.volumes/$volume"
    done < <(pod_query "$1" '.spec.volumes[] | "\(.name) \(.hostPath.path)"')
    pod_start "$1" "$2"
}

passes_all_probes() { # NODE
    local probe
    for probe in startupProbe livenessProbe readinessProbe; do
        until_true pod_probe "$1" $probe || return
    done
}

as_apiserver() { # ADDRESS COMMAND...
    pawlctl --cacert "$pki/etcd/ca.crt" --cert "$pki/apiserver-etcd-client.crt" \
        --key "$pki/apiserver-etcd-client.key" --endpoints "https://$1:2379" "${@:2}"
}

has_two_voters() {
    as_apiserver 10.244.0.11 member list -w json |
        jq -e '.members | length == 2 and all(.isLearner | not)' >/dev/null
}

has_the_namespace() { # ADDRESS
    [ -n "$(as_apiserver "$1" get /registry/namespaces/kept --keys-only)" ]
}

# ---- kubeadm init --------------------------------------------------------------------

create_node node1 <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.244.0.11}
nodeRegistration: {name: node1, criSocket: "unix:///none"}
patches: {directory: /etc/kubernetes/patches}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
controlPlaneEndpoint: 10.244.0.11
encryptionAlgorithm: ECDSA-P256
END
kubeadm_on node1 init phase certs all
check "kubeadm init applies the patch" kubeadm_on node1 init phase etcd local
start_static_pod node1 10.244.0.11
check "the static pod passes its probes" passes_all_probes node1
check "an API server keeps its data there" apiserver_start "$dir" \
    --etcd-servers=https://10.244.0.11:2379 --etcd-cafile="$pki/etcd/ca.crt" \
    --etcd-certfile="$pki/apiserver-etcd-client.crt" \
    --etcd-keyfile="$pki/apiserver-etcd-client.key"
kubectl create namespace kept
# The kubelet publishes a static pod like this, and kubeadm finds the members by it.
check "the API server accepts the pod" \
    kubectl create --validate=strict --warnings-as-errors -f "$dir/node1.json"

# ---- kubeadm join --------------------------------------------------------------------

# What it reads from the cluster; `kubeadm init` would have written it.
cp "$KUBECONFIG" "$dir/node1/etc/kubernetes/admin.conf"
kubeadm_on node1 init phase upload-config kubeadm --kubeconfig /etc/kubernetes/admin.conf
kubectl -n kube-system create configmap kubelet-config --from-literal=kubelet='
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration'
kubectl -n kube-public create configmap cluster-info

create_node node2 <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane: {localAPIEndpoint: {advertiseAddress: 10.244.0.12}}
discovery: {file: {kubeConfigPath: /etc/kubernetes/admin.conf}}
nodeRegistration: {name: node2, criSocket: "unix:///none"}
patches: {directory: /etc/kubernetes/patches}
END
cp "$KUBECONFIG" "$dir/node2/etc/kubernetes/admin.conf"
cp -r "$pki" "$dir/node2/etc/kubernetes"
rm "$dir"/node2/etc/kubernetes/pki/{apiserver,etcd/server,etcd/peer}.{crt,key}
kubeadm_on node2 join phase control-plane-prepare certs
kubeadm_on node2 join phase etcd-join &
join=$!
check "kubeadm join writes a static pod" \
    until_true test -s "$dir/node2/etc/kubernetes/manifests/etcd.yaml"
start_static_pod node2 10.244.0.12 || exit
check "kubeadm join adds a learner and promotes it" wait "$join"
check "the second pod passes its probes" passes_all_probes node2
check "both members vote" has_two_voters
check "the second one has the data" has_the_namespace 10.244.0.12

pod_crash node1
pod_crash node2
start_static_pod node1 10.244.0.11
check "a pod that waits for a quorum is not restarted" until_true pod_probe node1 startupProbe
start_static_pod node2 10.244.0.12
check "after a power failure the API server has its data" until_true kubectl get namespace kept
