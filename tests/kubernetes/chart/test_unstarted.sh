#!/usr/bin/env bash
# test_unstarted.sh - mistakes keep a new cluster from starting, and the guide fixes each.
# Then the cluster secret is changed, which also replaces all pods at once.
. tests/kubernetes/chart/release.bash

step "an install fails if the storage class does not exist" \
    fails install --timeout 20s --set storage.className=typo
check "an upgrade names the remedy" prints_line 'Remove a cluster' upgrade --set storage.className=
step "the cluster is removed" follow_the_document "Remove a cluster"

step "the chart is installed with a wrong flag" install --set 'extraArgs={--typo}'
step "pawld rejects the flag" eventually has_pods 3 'Error|CrashLoop'
check "a rolling update is rejected" prints_line OnDelete upgrade --set 'extraArgs={--log-level=info}'
step "the override is accepted" upgrade --set 'updateStrategy=OnDelete,extraArgs={--log-level=info}'
step "the pods are deleted" follow_the_document Upgrades
step "the request of the install still counts" settles 3
check "the cluster takes a write" ctl_as root put k v

ids=$(pod_ids)
step "the override is ended" upgrade --wait --set updateStrategy=
check "that has replaced no pod" has_same_pods "$ids"

secret() { k get secret pawl-cluster -o 'jsonpath={.data.secret}'; }
has_only_new_pods() { ! pod_ids | grep -qF "$(cut -d' ' -f1 <<<"$ids")"; }

old_secret=$(secret)
step "the cluster secret is changed" follow_the_document "Change the cluster secret"
check "it is another one" [ "$(secret)" != "$old_secret" ]
step "all pods are replaced" eventually has_only_new_pods
step "they are a cluster again" settles 3
check "it has its data" prints_exactly v ctl_as root get k --print-value-only
