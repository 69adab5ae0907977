#!/usr/bin/env bash
# test_leaks.sh - with default settings, no secret and no data reach anyone who has not logged in.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
member_flags=(--bcrypt-cost 4)
cluster_up pawld a b c
require "users are set up" cluster_enable_auth
cd "$dir" || exit
export PAWLCTL_COMMAND_TIMEOUT=100s
set_password() { echo "$2" | quietly ctl user passwd "$1" --interactive=false; }

# ---- the process list, errors and metrics ----------------------------------------------

set_password app very-secret
for flags in '--user app:very-secret' --user=app:very-secret '--user app --password very-secret' \
    '--password=very-secret --user=app'; do
    # shellcheck disable=SC2086,SC2016 # the flags are split, and the command runs under the lock
    check "ps does not show $flags" prints_no_line secret \
        bounded pawlctl lock /app/job $flags -- sh -c 'tr "\0" " " </proc/$(ps -o ppid= -p $PPID | tr -d " ")/cmdline | grep app'
done
check "a command gets its own password" prints_exactly '--password=kept' \
    bounded pawlctl lock job -- echo --password=kept
check "a mistyped flag is not quoted with its value" prints_no_line secret \
    bash -c '! pawlctl --pasword=very-secret get k && ! pawlctl --xyz=very-secret get k'
for flag in --advertise-client-urls=http://u:very-secret@h:1 --initial-cluster=a=http://h:1,b=http://u:very-secret@h:2 \
    --discovery-password=very-secret --discovery-token=very-secret; do
    check "pawld rejects $flag without its value" exits_with 2 "${flag%%=*} '...'" bounded pawld "$flag"
done
pawlctl --endpoints "$(endpoint a)" --user app:very-secret watch --rev 1 /app/k >events 2>&1 &
watcher=$!
quietly ctl put /app/k first
require "a user watches" until_true grep -q first events
check "the metrics show that a user is connected" until_true at a prints 'client="a user"' http /metrics
check "but not its name" at a prints_no_line 'client="user' http /metrics

# ---- passwords -------------------------------------------------------------------------

token=$(log_in app very-secret)
reads() { auth_token=$token prints '"kvs"' post kv/range "{\"key\":\"$(encode /app/k)\"}"; }
before=$(ctl auth status)
for member in a b c; do
    check "a password is set to the same value on $member" at $member set_password app very-secret
done
check "its token stays valid" reads
check_equal "and nothing has changed" "$before" "$(ctl auth status)"
check "only root learns that it was the same" fails_with 'permission denied' \
    ctl --user app:very-secret user passwd app --interactive=false <<<very-secret
check "a password that is changed" set_password app other
check "ends the token" fails reads
check "and the old one can be set again" set_password app very-secret
kill "$watcher"

auth_token=$(log_in root root)
for request in 'user/add {"name":"z","password":"a\u0000b"}' 'user/add {"name":"z\u0000b","password":"a"}' \
    'user/changepw {"name":"app","password":"a\u0000b"}' 'user/delete {"name":"app\u0000b"}' \
    'role/add {"name":"z\u0000b"}'; do
    check "$request is rejected" prints 'zero byte' post "auth/${request%% *}" "${request#* }"
done
check "a login may still have a zero byte" quietly log_in app 'very-secret\u0000b'
auth_token=
add_user() { printf '%b' "$2" | ctl user add "$1" --interactive=false; }
check "pawlctl rejects a zero byte too" exits_with 2 'zero byte' add_user z 'a\0b\n'
check "and a carriage return" exits_with 2 'carriage return' add_user z 'a\rb\n'
check "a file from Windows gives the plain password" quietly add_user z '\xef\xbb\xbfpw\r\n'
check "which logs in" quietly log_in z pw

# ---- advertised URLs -------------------------------------------------------------------

logins_at() { at "$1" http /metrics | awk '/^grpc_server_started_total.*Authenticate/ { n = $2 } END { print n + 0 }'; }
before=$(logins_at b)
check "member list finds all members" at a prints_no_line unreachable ctl member list
check "doctor has no complaint" at a prints_no_line 'requires authentication' ctl doctor
check "top says how to proceed" at a exits_with 1 'add it to --endpoints, or add --cluster' ctl top --once
check_equal "none of them has logged in at another member" "$before" "$(logins_at b)"
check "top works with --cluster" at a quietly ctl top --once --cluster
check "which has logged in there" test "$(logins_at b)" -gt "$before"
check "and with all endpoints" quietly ctl top --once
check "--cluster reaches all members" at a quietly ctl endpoint health --cluster

# ---- provisioned users -----------------------------------------------------------------

quietly ctl user provision root shop:readwrite:/shop/ shop:read:/billing/ bill:read:/billing/
check "a prefix that is no longer listed is revoked" exits_with 0 'Revoking*shop*/billing/' \
    ctl user provision root shop shop:read:/shop/ bill:read:/billing/
check "the role has only what is listed" prints_exactly \
    $'Role shop\nKV Read:\n\t[/shop/, /shop0) (prefix /shop/)\nKV Write:' ctl role get shop
check "a second run revokes nothing" prints_exactly '' ctl user provision root shop:read:/shop/
check "a user that is not listed keeps its permissions" prints /billing/ ctl role get bill
check "a user without a password is refused one" \
    exits_with 1 'created without a password' ctl user passwd shop --interactive=false <<<secret

# ---- a server at the address of a member -----------------------------------------------

member_stop "$dir" c
rm -r c.data
restart c --initial-cluster-state existing
require "an empty server is told to wait for the operator" until_true logged c "pawlctl member replace"
check "the members log it too" grep -q 'pawlctl member replace' a.log b.log
check "it has got no data" fails grep -rqa /app/k c.data
use_endpoints a
check "the command in its log admits it" quietly eval "$(grep -m 1 -o "pawlctl member replace[^']*" c.log)"
check "and it catches up" until_true at c value_is /app/k first --consistency s --command-timeout 2s

member_stop "$dir" a
rm -r a.data
use_endpoints b
require "authentication is turned off" until_true quietly ctl auth disable
unset ETCDCTL_USER
restart a --initial-cluster-state existing
check "with data that is open to all, a rejoin is automatic" \
    until_true at a value_is /app/k first --consistency s --command-timeout 2s
