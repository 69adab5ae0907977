#!/usr/bin/env bash
# test_failures.sh - the table "When pods fail" of the guide, and the hook without a quorum.
. tests/kubernetes/chart/release.bash

# kube-proxy lags in a large cluster. Meanwhile it sends new connections to the deleted pod.
delete_while_the_proxy_lags() { # POD
    kill -STOP "$(cat /run/kube-proxy.pid)"
    k delete pod "$1" --wait=false
    sleep 3
    kill -CONT "$(cat /run/kube-proxy.pid)"
}

id_of() { # POD
    ctl_as root member list | awk -F', ' -v name="$1" '$3 == name { print $1 }'
}

has_another_id() { # POD OLD_ID
    local id
    id=$(id_of "$1") && [ -n "$2" ] && [ -n "$id" ] && [ "$id" != "$2" ]
}

step "the chart is installed" install --wait
ctl_as root put /shop/k v
step "pawl-0 leads" eventually ctl_as root move-leader pawl-0 --cluster
start_writers 60
delete_while_the_proxy_lags pawl-0
step "the leader's pod is replaced" pod_is pawl-0 Running
check_writers
step "it is ready at its new address" settles 3

step "pawl-2 leads" eventually ctl_as root move-leader pawl-2 --cluster
old_id=$(id_of pawl-2)
start_writers
lose_volumes pawl-2
step "a leader that has lost its volume joins again" settles 3
check "it has a new id" has_another_id pawl-2 "$old_id"
check_writers

k delete pods -l pawl/member --wait=false
step "all pods restart at once" settles 3
check "they have the data" has_value v

lose_volumes pawl-0 pawl-1
step "without two volumes, no pod is ready" eventually has_ready_pods 0
check "a backup is saved from the third pod" \
    ctl_as root snapshot save --stale stale.db --endpoints "$(url_of pawl-2)"
check "a rollback needs no quorum" helm rollback pawl 1
check "a hook that must remove members fails" fails upgrade --timeout 20s --set replicas=1
check "its log shows why" eventually prints_line 'requires a quorum' k logs job/pawl-scale -c step-1
check "the pods stay as they are" prints_line ' 0/3 ' k get statefulset pawl
check "the third pod was not restarted" prints_line 'Running +0 ' k get pod pawl-2
check "it keeps its data" has_value v --consistency s --endpoints "$(url_of pawl-2)"
