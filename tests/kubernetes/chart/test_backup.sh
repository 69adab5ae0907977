#!/usr/bin/env bash
# test_backup.sh - a backup, an install over the old volumes, and a start from the backup.
. tests/kubernetes/chart/release.bash

step "the chart is installed with a read replica" install --wait --set readReplicas=1
ctl_as root put /shop/k v
step "the job saves a backup" follow_the_document Backups
FILE=$(k logs job/first-backup | grep -om 1 'pawl-[0-9TZ]*\.db')
export FILE
ctl_as root put /shop/k later
check "a restore into a running cluster is refused" \
    prints_line "has a cluster already" upgrade --set replicas=1,readReplicas=0,restore.file="$FILE"

step "the release is uninstalled" helm uninstall pawl --wait --cascade foreground
step "it is installed over the old volumes" install --wait --set readReplicas=1,backup.claim=backups
check "it has the old data" has_value later

step "the cluster is removed" follow_the_document "Start from a backup"
step "a cluster starts from the backup" follow_the_document "Start from a backup" 2
step "it has all members" settles 3 1
for pod in pawl-{0,2,replica-0}; do
    check "$pod has the data of the backup" eventually has_value v --endpoints "$(url_of "$pod")"
done
