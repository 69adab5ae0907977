#!/usr/bin/env bash
# test_scale.sh - Helm adds and removes voters and read replicas.
. tests/kubernetes/chart/release.bash

first_pod() {
    k get pod pawl-0 -o 'jsonpath={.metadata.uid}'
}

selects() { # SERVICE PODS
    [ "$(k get endpointslices -l "kubernetes.io/service-name=$1" -o json |
        jq -r '[.items[].endpoints[].targetRef.name] | sort | join(" ")')" = "$2" ]
}

step "the chart is installed" install --wait
ctl_as root put /shop/k v
uid=$(first_pod)
start_writers

step "replicas is raised" follow_the_document "Scale the cluster"
step "there are five voters" settles 5
step "the last member leads" eventually ctl_as root move-leader pawl-4 --cluster
step "replicas is lowered" upgrade --wait --set replicas=2
step "there are two voters" settles 2
check "the volume of a removed member is rejected" \
    prints_line "delete pvc data-pawl-2" upgrade --set replicas=3
k delete pvc data-pawl-{2,3,4}
step "a rollback adds a member" helm rollback pawl 1 --wait
step "there are three voters again" settles 3

step "read replicas are added" follow_the_document "Read replicas"
step "they do not vote" settles 3 2
check "a replica has the data" has_value v --endpoints "https://pawl-replicas.$namespace.svc:2379"
check "the Service of the voters has only them" selects pawl "pawl-0 pawl-1 pawl-2"
check "the replicas have their own" selects pawl-replicas "pawl-replica-0 pawl-replica-1"
step "a replica is removed" upgrade --wait --set readReplicas=1
step "one replica is left" settles 3 1
check "the volume of the other is deleted" eventually prints_line NotFound k get pvc data-pawl-replica-1
check "no upgrade has restarted the first pod" [ "$(first_pod)" = "$uid" ]
check_writers
