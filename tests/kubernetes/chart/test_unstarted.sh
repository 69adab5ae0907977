#!/usr/bin/env bash
# test_unstarted.sh - mistakes keep a new cluster from starting, and the guide mends each.
. tests/kubernetes/chart/release.bash

step "an install fails if the storage class does not exist" \
    fails install --timeout 20s --set storage.className=typo
check "an upgrade names the remedy" prints_line 'Remove a cluster' upgrade --set storage.className=
step "the cluster is removed" follow_the_document "Remove a cluster"

step "the chart is installed with a wrong flag" install --set 'extraArgs={--typo}'
step "pawld refuses the flag" eventually has_pods 3 'Error|CrashLoop'
check "a rolling update is refused" prints_line OnDelete upgrade --set 'extraArgs={--log-level=info}'
step "the override is accepted" upgrade --set 'updateStrategy=OnDelete,extraArgs={--log-level=info}'
step "the pods are deleted" follow_the_document Upgrades
step "the request of the install still counts" settles 3
check "the cluster takes a write" ctl_as root put k v

ids=$(pod_ids)
step "the override is ended" upgrade --wait --set updateStrategy=
check "that has replaced no pod" has_same_pods "$ids"
