#!/usr/bin/env bash
# test_outage.sh - an upgrade is rejected during an outage, and a rollback goes through.
. tests/kubernetes/chart/release.bash

step "the chart is installed" install --wait
ctl_as root put /shop/k v
ids=$(pod_ids)

disconnect pawl-0
step "a voter is cut off" eventually has_ready_pods 2
check "an upgrade that replaces pods is rejected" \
    prints_line 'no quorum.*OnDelete' upgrade --set 'extraArgs={--typo}'
step "one that replaces none is accepted" upgrade --set tls.days=1000
step "a rollback is accepted" helm rollback pawl 1

disconnect pawl-1
step "no voter is ready" eventually has_ready_pods 0
step "a rollback needs no quorum" helm rollback pawl 1
check "an upgrade of a pipeline is rejected" \
    prints_line 'no quorum.*OnDelete' upgrade --rollback-on-failure --set image.tag=typo
reconnect
step "the cluster serves when the network is back" settles 3
check "no pod was replaced" has_same_pods "$ids"

step "a wrong flag is set" upgrade --set 'extraArgs={--typo}'
step "the update stops at the first pod" pod_is pawl-2 'Error|CrashLoop'
step "a rollback fixes it" helm rollback pawl 1 --wait
check "the cluster has its data" has_value v

# The node has capacity for only one pod of this size.
memory=$(kubectl get node node -o 'jsonpath={.status.allocatable.memory}')
memory=$((${memory%Ki} * 51 / 100))Ki
step "the memory request is raised" \
    upgrade --set "resources.requests.memory=$memory,resources.limits.memory=$memory"
step "the rollout stalls at the second pod" pod_is pawl-1 Pending
step "the quorum needs the first one" eventually has_pods 2 '^pawl-[02] 1/1 Running'
check "another upgrade is rejected" prints_line 'no quorum.*OnDelete' upgrade --set "$small"
step "a rollback ends the stalled rollout" helm rollback pawl 1 --wait --timeout 10m
step "there are three voters again" settles 3
check "they have the data" has_value v
