#!/usr/bin/env bash
# test_bootstrap.sh - after the first install, no command of Helm creates a cluster.
. tests/kubernetes/chart/release.bash

step "the chart is installed" install --wait
ctl_as root put /shop/k v
disconnect pawl-{0,1,2} # no new pod gets the data from an old one
lose_volumes pawl-{0,1,2}
step "the pods wait after all volumes are lost" all_wait_for_init
check "their log names the command" eventually prints_line 'pawld --init' k logs pawl-0

step "an upgrade reuses the values" upgrade
step "a rollback returns to the install" helm rollback pawl 1
step "the pods still wait" all_wait_for_init

step "the release is uninstalled" uninstall
step "it is installed over the claims" install
check "Helm names the command" grep -q 'exec pawl-0 -- pawld --init' helm.log
step "the pods wait again" all_wait_for_init
check "none is ready" has_ready_pods 0

step "the operator asks for a cluster" follow_the_document "Bootstrap a cluster"
step "there are three voters" settles 3
check "a second request is rejected" \
    fails_with "is not empty" follow_the_document "Bootstrap a cluster"
