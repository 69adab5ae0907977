#!/usr/bin/env bash
# test_gitops.sh - only rendered manifests are applied, with the hook that Argo CD runs before them.
# At the end, a backup is restored without a release of Helm.
. tests/kubernetes/chart/release.bash

objects() { # HOOK: Argo CD's annotation; "" for the objects that are not hooks
    jq --arg hook "$1" 'select((.metadata.annotations["argocd.argoproj.io/hook"] // "") == $hook)' \
        objects.json
}

hook_has_ended() {
    k get job pawl-scale -o 'jsonpath={.status.conditions[*].type}' | grep -E 'Complete|Failed'
}

sync() { # VALUES
    helm template pawl "$chart" --set "$small,createSecrets=false,$1" |
        k patch --local -f - --type merge -p '{}' -o json >objects.json &&
        k delete job pawl-scale --ignore-not-found &&
        objects Sync | k create -f - &&
        eventually hook_has_ended && grep -q Complete eventually.log &&
        objects "" | k apply -f -
}

hook_rejects() { # VALUES
    rm -f eventually.log
    ! sync "$1" && grep -q Failed eventually.log
}

restore() {
    follow_the_document "Restore with GitOps"
}

add_the_voters() {
    PAWLCTL_ENDPOINTS=$(url_of pawl-0) PAWLCTL_CACERT=ca.crt PAWLCTL_CERT=root.crt PAWLCTL_KEY=root.key \
        follow_the_document "Restore with GitOps" 2
}

evict() { # POD
    POD=$1 follow_the_document GitOps
}

pawlctl cert all "pawl.$namespace.svc" "*.pawl-members.$namespace.svc" >cert.log
k create secret generic pawl-tls --from-file=ca.crt,tls.crt=server.crt,tls.key=server.key
k create secret generic pawl-user-root --from-file=ca.crt,tls.crt=root.crt,tls.key=root.key
k create secret generic pawl-cluster --from-literal=secret="$(openssl rand -hex 32)"
fetch_user root

step "the hook lets the first sync pass" sync 'extraArgs={--typo}'
step "pawld rejects the flag" pod_is pawl-0 'Error|CrashLoop'
check "another number is rejected while no member responds" hook_rejects replicas=1
step "the hook lets the next sync pass" sync replicas=3
step "the pods are deleted" follow_the_document Upgrades
step "they wait for the operator" all_wait_for_init
step "the operator asks for a cluster" follow_the_document "Bootstrap a cluster"
step "there are three voters" settles 3

ids=$(pod_ids)
disconnect pawl-0
step "a voter is cut off" eventually has_ready_pods 2
check "the guide's check before a sync fails" fails follow_the_document GitOps 2
step "new values are applied" sync podLabels.team=shop
check "a voter of the quorum cannot be evicted" fails_with "disruption budget" evict pawl-2
check "no pod was replaced" has_same_pods "$ids"
reconnect
step "the voter is back" settles 3
check "the check before a sync passes" follow_the_document GitOps 2
step "a pod is evicted" eventually evict pawl-2
step "it has the new values" eventually prints_line 'pawl-2 +1/1' k get pods -l team=shop

start_writers
step "the numbers are raised" sync replicas=5,readReplicas=1
step "the new pods join" settles 5 1
lose_volumes pawl-0
step "an initial member that has lost its volume joins with the longer list" settles 5 1
step "replicas is lowered below a quorum of five" sync replicas=2,readReplicas=1
step "there are two voters" settles 2 1
check_writers

cat >values.yaml <<'END'
createSecrets: false
backup: {claim: backups}
resources: {requests: {cpu: 1m, memory: 16Mi}}
END
guide operate/kubernetes.md Backups | sed -n '/^apiVersion/,/^spec/p' | k apply -f -
ctl_as root put /shop/k v
step "backups are turned on" sync replicas=2,readReplicas=1,backup.claim=backups
k create job backup --from=cronjob/pawl-backup
step "one is saved" k wait --for=condition=complete --timeout=10m job/backup
FILE=$(k logs job/backup | grep -om 1 'pawl-[0-9TZ]*\.db')
export FILE
ctl_as root put /shop/k later
check "a restore over the old volumes is rejected" fails_with "no existing volume claims" restore
step "the cluster is removed" follow_the_document "Remove a cluster"
step "the backup is restored" restore
step "the sync is resumed" sync backup.claim=backups
step "the first pod is ready" eventually has_pods 1 '^pawl-0 1/1'
step "the other voters are added" add_the_voters
step "there are three voters after the restore" settles 3
check "they have the data of the backup" eventually has_value v --endpoints "$(url_of pawl-2)"
check "Helm has no release" prints_exactly "" helm list --short
