#!/usr/bin/env bash
# test_outage.sh - an upgrade or a rollback meets an outage, and does not make it worse.
. tests/kubernetes/chart/release.bash

step "the chart is installed" install --wait
ctl_as root put /shop/k v
ids=$(pod_ids)

disconnect pawl-0
step "a voter is cut off" eventually has_ready_pods 2
check "an upgrade that replaces pods is refused" \
    prints_line 'no quorum.*OnDelete' upgrade --set 'extraArgs={--typo}'
step "one that replaces none is accepted" upgrade --set tls.days=1000
check "a rollback is refused" fails helm rollback pawl 1
check "its log shows why" prints_line 'quorum needs pawl-2' k logs job/pawl-scale -c step-3

disconnect pawl-1
step "no voter is ready" eventually has_ready_pods 0
step "a rollback needs no quorum" helm rollback pawl 1
check "an upgrade of a pipeline is refused" \
    prints_line 'no quorum.*OnDelete' upgrade --rollback-on-failure --set image.tag=typo
reconnect
step "the cluster serves when the network is back" settles 3
check "no pod was replaced" has_same_pods "$ids"

step "a wrong flag is set" upgrade --set 'extraArgs={--typo}'
step "the update stops at the first pod" pod_is pawl-2 'Error|CrashLoop'
step "a rollback mends it" helm rollback pawl 1 --wait
check "the cluster has its data" has_value v
