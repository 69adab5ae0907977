#!/usr/bin/env bash
# test_install.sh - the guide's install with the defaults, its first user, and a rolling update.
. tests/kubernetes/chart/release.bash

# The machine of an operator does not have the DNS of the cluster.
doctor_from_outside() {
    local status forward
    guide deploy/kubernetes.md Install 3 | sed 's/:2379/:12379/; /port-forward/d' >doctor.sh
    kubectl -n "$namespace" port-forward service/pawl 12379:2379 &>forward.log &
    forward=$!
    eventually grep Forwarding forward.log
    unshare --mount sh -c 'mount --bind /dev/null /etc/resolv.conf && bash doctor.sh' | tee doctor.log
    status=$?
    kill $forward && return $status
}

has_the_quota_of_the_guide() {
    local mib
    mib=$(curl -fs "http://pawl-0.pawl-members.$namespace.svc:2381/metrics" |
        awk '/^pawl_.*quota/ && /memory/ { print int($2 / 2 ^ 20); exit }')
    echo "the quota is $mib MiB"
    grep -q "quota of $mib MiB" docs/deploy/kubernetes.md
}

pods_were_created_apart() { # SECONDS
    k get pods -l pawl/member -o json | jq -e --argjson min "$1" '.items
        | map(.metadata.creationTimestamp | fromdate) | [.[0] - .[1], .[1] - .[2]] | debug | min >= $min'
}

step "the chart is installed" follow_the_document Install
step "the certificate of root is fetched" follow_the_document Install 2
fetch_user root
step "there are three voters" settles 3
check "they log no error" prints_no_line ' error ' k logs -l pawl/member --tail -1
check "they have the quota that the guide names" has_the_quota_of_the_guide
check "doctor finds no fault through port-forward" doctor_from_outside
check "it advises no repair" prints_no_line 'Start the member' cat doctor.log
check "a client without a certificate is rejected" \
    prints_line 'certificate' pawlctl --cacert ca.crt --endpoints "$(url_of pawl-0)" --command-timeout 10s get k

start_writers
step "a user is added" follow_the_document Users
fetch_user shop
check "the user writes below its prefix" ctl_as shop put /shop/own v
check "it reads the common prefix" ctl_as shop get /common/k
check "it cannot write there" prints_line "permission denied" ctl_as shop put /common/k v
check "it cannot read other keys" prints_line "permission denied" ctl_as shop get /other
step "a rolling update" upgrade --wait --set "$small"
check "it has waited after each pod" pods_were_created_apart 40
check_writers
