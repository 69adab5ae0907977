#!/usr/bin/env bash
# test_manifest.sh - the guide's install without Helm, and a release without TLS.
. tests/kubernetes/chart/release.bash

serves_the_certificate() {
    local session
    session=$(openssl s_client -connect "pawl-0.pawl-members.$namespace.svc:2379" </dev/null)
    [[ $session == *"$(openssl x509 -in server.crt)"* ]]
}

sed "s/namespace: \"pawl\"/namespace: $namespace/; s/\.pawl\.svc/.$namespace.svc/g
    /requests:/,+2 { s/cpu: .*/cpu: 1m/; s/memory: .*/memory: 16Mi/ }" \
    packaging/kubernetes/pawl.yaml >pawl.yaml
step "the manifest is applied" follow_the_document "Without Helm"
mkdir root
cp ca.crt root
cp root.crt root/tls.crt
cp root.key root/tls.key
step "the pods wait for the operator" all_wait_for_init
step "the operator asks for a cluster" follow_the_document "Bootstrap a cluster"
step "there are three voters" settles 3
step "a certificate is renewed" follow_the_document "Without Helm" 2
check "the pods use the new one" eventually serves_the_certificate
k delete -f pawl.yaml
k delete pvc --all
step "the manifest is applied again, without the volumes" k apply -f pawl.yaml
check "the pods wait again" all_wait_for_init
k delete -f pawl.yaml

step "a release with another name is installed without TLS" \
    helm install other "$chart" --wait --set "$small,replicas=1,tls.enabled=false"
check "it takes a write" pawlctl --endpoints "other-pawl.$namespace.svc:2379" put k v
