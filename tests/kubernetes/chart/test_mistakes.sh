#!/usr/bin/env bash
# test_mistakes.sh - wrong values reach a running cluster, and are fixed while it serves.
. tests/kubernetes/chart/release.bash

good=$small,$(set_node_capacity 3)
step "the chart is installed" install --wait --set "$good"
start_writers

while read -r values status; do
    step "$values is set" upgrade --reset-values --set "$good,$values"
    step "the update stops at the first pod" pod_is pawl-2 "$status"
done <<'END'
image.tag=typo                ImagePull
extraArgs={--typo}            Error|CrashLoop
resources.requests.cpu=1000   Pending
END
step "the values are fixed" upgrade --wait --reset-values --set "$good"
step "there are three voters" settles 3

check "Kubernetes rejects another storage class" prints_line Forbidden upgrade --set storage.className=typo
step "too many members are wanted" upgrade --set storage.className=,replicas=7
step "the new ones do not vote" eventually has_members 3 4
step "the number is fixed" upgrade --wait --set replicas=3
step "the new members are gone" settles 3

# The operator sees a typing error, and presses Ctrl-C. The job goes on.
helm upgrade pawl "$chart" --reuse-values --set replicas=1 &>interrupted.log &
until_true k get job pawl-scale &>>interrupted.log
kill $!
wait $!
step "an interrupted hook has removed two members" settles 1
step "the old number adds them again" upgrade --set replicas=3
lose_volumes pawl-1 pawl-2
step "they join with empty volumes" settles 3
check_writers
