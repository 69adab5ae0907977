#!/usr/bin/env bash
# logins.sh - `etcdctl watch` logs in again when its token is no longer valid.
#
# ETCDCTL says which etcdctl to run. The cluster is that of tests/clients/run, with users.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
export ETCDCTL_CACERT=$PAWL_CERTS/ca.crt ETCDCTL_CERT=$PAWL_CERTS/root.crt \
    ETCDCTL_KEY=$PAWL_CERTS/root.key ETCDCTL_USER=root:root
use_endpoints "$PAWL_ENDPOINTS"

delivers() { # VALUE
    quietly ctl put /app/login "$1" && prints_line "^$1\$" cat "$dir/watch"
}

watch_continues_after() { # COMMAND...
    : >"$dir/watch" # otherwise the output of the previous watch may count
    ETCDCTL_USER=app:app "$ETCDCTL" --dial-timeout 100s --endpoints "$PAWL_ENDPOINTS" \
        watch /app/login >"$dir/watch" 2>&1 &
    until_true delivers before && "$@" && until_true delivers after && kill $!
}

set_same_password() { quietly ctl user passwd app --interactive=false <<<app; }

check "a watch continues after its password is set to the same value" \
    watch_continues_after set_same_password
"$PAWL_CLUSTER" shorten-tokens || exit
check "a watch continues after a restart with an expired token" \
    watch_continues_after "$PAWL_CLUSTER" expire-tokens
