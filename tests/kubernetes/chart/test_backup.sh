#!/usr/bin/env bash
# test_backup.sh - a backup, an install over the old volumes, a restore that fails, and a start
# from the backup.
. tests/kubernetes/chart/release.bash

step "the chart is installed with a read replica" install --wait --set readReplicas=1
ctl_as root put /shop/k v
step "the job saves a backup" follow_the_document Backups
FILE=$(k logs -l job-name=first-backup --tail -1 | grep -om 1 'pawl-[0-9TZ]*\.db')
export FILE
ctl_as root put /shop/k later
check "a restore into a running cluster is rejected" \
    prints_line "only be used with .helm install" upgrade --set replicas=1,readReplicas=0,restore.file="$FILE"

step "the release is uninstalled" uninstall
check "a restore over the old volumes is rejected" \
    prints_line "only be used with .helm install" install --set backup.claim=backups,restore.file="$FILE"
step "it is installed over the old volumes" install --wait --set readReplicas=1,backup.claim=backups
check "it has the old data" has_value later

step "the values are saved" follow_the_document "Start from a backup"
step "the cluster is removed" follow_the_document "Remove a cluster"
FILE='' check "a restore without the name of a file is rejected" \
    fails_with FILE follow_the_document "Start from a backup" 2
check "a restore fails if its claim does not exist" \
    fails install -f values.yaml --timeout 20s --set restore.file="$FILE",restore.claim=typo
check "an upgrade does not go on without the data" \
    prints_line "the installation failed" upgrade --reset-values -f values.yaml
check "no member runs" has_pods 0 .

step "the failed restore is removed" follow_the_document "Remove a cluster"
step "a cluster starts from the backup" follow_the_document "Start from a backup" 2
step "it has all members" settles 3 1
for pod in pawl-{0,2,replica-0}; do
    check "$pod has the data of the backup" eventually has_value v --endpoints "$(url_of "$pod")"
done

ctl_as root put /shop/k newest
step "an upgrade ends the restore" upgrade --set restore.file=
step "a rollback returns to the revision of the restore" helm rollback pawl 1
check "it has removed no member" has_members 3 1
check "it has restored nothing" has_value newest
