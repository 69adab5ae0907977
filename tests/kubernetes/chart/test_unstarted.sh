#!/usr/bin/env bash
# test_unstarted.sh - five mistakes keep a new cluster from starting, and each upgrade mends one.
. tests/kubernetes/chart/release.bash

step "the chart is installed" install --set "$(make_room_for 3),replicas=5" \
    --set 'storage.className=typo,resources.requests.cpu=1000,extraArgs={--typo}'
step "the storage class does not exist" eventually prints_line 'Pending.*typo' k get pvc data-pawl-0

step "the claims are deleted" follow_the_document "Wrong values" 2
step "the class is mended" upgrade --set storage.className=local
step "the requests fit no node" eventually prints_line 'Insufficient cpu' k get pod pawl-0 -o yaml

step "the requests are mended, with a new mistake" upgrade --set "$small,image.tag=typo"
step "the image does not exist" eventually has_pods 3 ImagePull

step "the image is mended" upgrade --set image.tag=
step "pawld refuses the flag" eventually has_pods 3 'Error|CrashLoop'

step "the flag is mended" upgrade --set 'extraArgs={--log-level=info}'
step "the node has room for only three members" eventually has_pods 3 Running

step "the number is mended" upgrade --wait --set replicas=3
step "there are three voters" settles 3
check "they take a write" ctl_as root put k v
