#!/usr/bin/env bash
# test_upgrade_check.sh - the guide's check during a rolling upgrade fails if the restarted member
# is healthy but rejects its clients.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cluster_use_tls "$dir"
cluster_up pawld n1 n2 n3
require "authentication is enabled" cluster_enable_auth
unset ETCDCTL_USER # the certificate identifies the user

check_n2() {
    bash -c "$(guide operate/upgrading.md 'Check the restarted member' |
        sed "s/10.0.0.1:2379/$(endpoint n2)/")"
}

restart n2 --client-cert-auth=false
require "a member that ignores the users of certificates is healthy" \
    until_true quietly ctl endpoint health --cluster
check "the check fails" fails_with 'user name is empty' check_n2

member_stop "$dir" n2
quietly check_n2 &
checking=$!
restart n2 --client-cert-auth
check "it waits for the member, and passes once the flag is corrected" wait "$checking"
