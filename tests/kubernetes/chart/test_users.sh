#!/usr/bin/env bash
# test_users.sh - one upgrade adds many users, another removes one, and a rollback restores it.
. tests/kubernetes/chart/release.bash

{
    echo 'users:'
    # shellcheck disable=SC2016 # Kubernetes must not expand this either
    echo '  both: {read: [/both/], write: [/both/, "/$(PAWLCTL_KEY) x/"]}'
    for user in app{1..50}; do
        echo "  $user: {readwrite: [/$user/], read: [/common/]}"
    done
} >users.yaml

step "the chart is installed" install --wait --set replicas=1
step "51 users are added" upgrade -f users.yaml
check "no hook has a container for each user" prints_no_line step-4 helm get hooks pawl
fetch_user app20
fetch_user both
step "a user writes below its prefix" ctl_as app20 put /app20/k v
check "it cannot write below that of another" prints_line "permission denied" ctl_as app20 put /app1/k v
check "a prefix in the lists read and write can be written" ctl_as both put /both/k v
check "it can be read" ctl_as both get /both/k
# shellcheck disable=SC2016
check "a prefix is taken literally" ctl_as both put '/$(PAWLCTL_KEY) x/k' v

echo 'users: {app20: null, both: {write: []}}' >fewer.yaml
step "a user and a permission are removed" helm upgrade pawl "$chart" --reset-then-reuse-values -f fewer.yaml
check "the user is deleted" fails ctl_as app20 put /app20/k v
check "the permission is revoked" prints_line "permission denied" ctl_as both put /both/k v
step "the upgrade is rolled back" helm rollback pawl
check "the user is back" ctl_as app20 put /app20/k v
check "so is the permission" ctl_as both put /both/k v
