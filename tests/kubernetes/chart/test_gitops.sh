#!/usr/bin/env bash
# test_gitops.sh - only plain renders are applied, with the hook that Argo CD runs before them.
. tests/kubernetes/chart/release.bash

objects() { # HOOK: Argo CD's annotation; "" for the objects that are not hooks
    jq --arg hook "$1" 'select((.metadata.annotations["argocd.argoproj.io/hook"] // "") == $hook)' \
        objects.json
}

sync() { # VALUES
    helm template pawl "$chart" --set "$small,createSecrets=false,$1" |
        k patch --local -f - --type merge -p '{}' -o json >objects.json &&
        objects Sync | k create -f - &&
        k wait --for condition=complete --timeout 5m job/pawl-scale &&
        k delete job pawl-scale &&
        objects "" | k apply -f -
}

pawlctl cert all "pawl.$namespace.svc" "*.pawl-members.$namespace.svc" >cert.log
k create secret generic pawl-tls --from-file=ca.crt,tls.crt=server.crt,tls.key=server.key
k create secret generic pawl-user-root --from-file=ca.crt,tls.crt=root.crt,tls.key=root.key
k create secret generic pawl-cluster --from-literal=secret="$(openssl rand -hex 32)"
fetch_user root

step "the hook lets the first sync pass" sync 'extraArgs={--typo}'
step "pawld refuses the flag" pod_is pawl-0 'Error|CrashLoop'
step "the hook lets the next sync pass" sync replicas=3
step "the pods are deleted" follow_the_document "Wrong values"
step "there are three voters" settles 3

start_writers
step "the numbers are raised" sync replicas=5,readReplicas=1
step "the new pods join" settles 5 1
lose_volumes pawl-0
step "a founder that has lost its volume joins with the longer list" settles 5 1
step "replicas is lowered below a quorum of five" sync replicas=2,readReplicas=1
step "there are two voters" settles 2 1
check_writers
