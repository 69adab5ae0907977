#!/usr/bin/env bash
# test_users.sh - one upgrade adds many users, another removes one, and a rollback restores it.
# Nothing but removedUsers deletes a user.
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

check "an upgrade that forgets --reuse-values is rejected" fails_with "neither users nor removedUsers: app1, app10," \
    helm upgrade pawl "$chart" --set "$small,replicas=1"
check "so is one that only drops a user" fails_with "neither users nor removedUsers: app20." \
    helm upgrade pawl "$chart" --reset-then-reuse-values --set users.app20=null
check "Kubernetes rejects an upgrade that changes the volumes" fails_with StatefulSet \
    helm upgrade pawl "$chart" --reset-then-reuse-values --set 'users.app20=null,removedUsers={app20},storage.size=1Gi'
check "these upgrades have deleted nobody" ctl_as app20 put /app20/k v
step "the failed upgrade is rolled back" helm rollback pawl

echo '{users: {app20: null, both: {write: []}}, removedUsers: [app20]}' >fewer.yaml
step "a user and a permission are removed" helm upgrade pawl "$chart" --reset-then-reuse-values -f fewer.yaml
check "the user is deleted" fails ctl_as app20 put /app20/k v
check "the permission is revoked" prints_line "permission denied" ctl_as both put /both/k v
step "the upgrade is rolled back" helm rollback pawl
check "the user is back" ctl_as app20 put /app20/k v
check "so is the permission" ctl_as both put /both/k v

# The failed upgrade has left its null in the values that Helm has saved.
step "the users' file is passed again" upgrade -f users.yaml
step "the guide adds a user" follow_the_document Users
fetch_user shop
step "the guide deletes it" follow_the_document Users 2
check "its certificate no longer works" fails ctl_as shop put /shop/k v
step "the command succeeds again, although the user is gone" follow_the_document Users 2
step "the user is added again" upgrade -f users.yaml --set-json 'removedUsers=[]'
fetch_user shop
step "the release is rolled back to values that remove the user" helm rollback pawl
check "the rollback has deleted nobody" ctl_as shop put /shop/k v
