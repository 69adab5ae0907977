#!/usr/bin/env bash
# test_auth.sh - users, roles and tokens.
#
# 1. The same commands, run by etcdctl and by pawlctl, against etcd and against
#    pawld: all four must print the same.
# 2. Tokens on three members of pawl, which are restarted.
#
# ETCD and ETCDCTL say which etcd to compare with: by default that of Debian.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

etcd=${ETCD:-etcd}
etcdctl=${ETCDCTL:-etcdctl}
member_flags=(--bcrypt-cost 4) # otherwise logins take most of the time
mkdir "$dir"/{etcd-1,etcd-2,pawl-1,pawl-2,restored}

# ---- the same output ------------------------------------------------------------

# One command a line. Words have no spaces; '' is an empty one. etcd 3.4
# responds differently to the commands that are marked "3.7:".
commands() {
    if "$etcd" --version | grep -q 'Version: 3\.4'; then
        all_commands | grep -v '^3\.7: '
    else
        all_commands | sed 's/^3\.7: //'
    fi
}
all_commands() {
    cat <<'END'
auth enable
user add root:rpw
user add root:rpw
user add cert --no-password
user add bob --new-user-password b:pw
user add eve:epw
role add r1
role add r1
role add r2
role grant-permission r1 readwrite k
role grant-permission r1 read a c
role grant-permission r1 write p/ --prefix
role grant-permission r1 READ z --from-key
role grant-permission r2 read '' --prefix
role grant-permission nope read z
3.7: role grant-permission r1 read z a
role get r1
role get r2
role get nope
role list
user grant-role bob r1
user grant-role bob r2
user grant-role bob nope
user grant-role nobody r1
user get bob
user get bob --detail
user get nobody
user list
auth enable
user list
--user root:bad user list
--user nobody:bad user list
--user root:rpw user list
--user root --password rpw role list
3.7: --user root:rpw role get root
--user bob:b:pw user list
--user bob --password b:pw user get bob
--user bob --password b:pw user get root
--user bob --password b:pw role get r1
--user root:rpw role revoke-permission r1 k
--user root:rpw role revoke-permission r1 k
--user root:rpw role revoke-permission r1 a c
--user root:rpw role revoke-permission r1 z --from-key
--user root:rpw user revoke-role bob r1
--user root:rpw user revoke-role bob r1
--user root:rpw user delete root
--user root:rpw user revoke-role root root
--user root:rpw role delete root
--user root:rpw role delete r2
--user root:rpw role delete r2
--user root:rpw user get bob
--user root:rpw user delete bob
--user root:rpw user delete bob
--user eve:epw auth disable
--user root:rpw auth disable
user list
--user root:rpw user list
END
}

# transcript CONTROL CLUSTER: each command with its output and the last line on
# standard error; without what depends on the time.
transcript() {
    local line words status
    while read -r line; do
        eval "words=($line)"
        echo "\$ $line"
        [[ $1 != *pawlctl || $line != *grant-permission*"''"* ]] || words+=(--all-keys)
        # shellcheck disable=SC2154 # eval sets words
        "$1" --endpoints "$(endpoint "$2")" --dial-timeout 100s --command-timeout 100s \
            "${words[@]}" </dev/null 2>"$dir/stderr"
        status=$?
        if [ "$status" -ne 0 ]; then
            # pawlctl adds which permission is missing.
            tail -n 1 "$dir/stderr" | sed 's/\(permission denied\): user .*/\1/'
        fi
    done < <(commands) | tr '\0' '@' # the shell drops it
}

cluster_start "$dir/etcd-1" "$etcd" one
cluster_start "$dir/etcd-2" "$etcd" one
cluster_start "$dir/pawl-1" pawld one
cluster_start "$dir/pawl-2" pawld one
for cluster in etcd-1 etcd-2 pawl-1 pawl-2; do
    until_true quietly at "$cluster" ctl get x || exit
done
transcript "$etcdctl" etcd-1 >"$dir/wanted"
compare() { # CONTROL CLUSTER
    check "${1##*/} with $2 prints what etcdctl with etcd does" diff -a "$dir/wanted" <(transcript "$@")
}
compare "$etcdctl" pawl-1
compare pawlctl pawl-2
compare pawlctl etcd-2

# ---- tokens on three members ------------------------------------------------------

cluster_up pawld a b c
quietly ctl user add root:rpw
echo upw | quietly ctl user add u --interactive=false
quietly ctl auth enable

wait_until_ready() { until_true quietly at "$1" http /readyz -f || exit; }
list_users() { auth_token=$2 at "$1" post auth/user/list '{}'; }        # WHERE TOKEN
get_user() { auth_token=$2 at "$1" post auth/user/get '{"name":"u"}'; } # WHERE TOKEN
users='"users":["root","u"]'
invalid='{"error":"etcdserver: invalid auth token","name":"INVALID_AUTH_TOKEN","retry":false,"code":16,"message":"etcdserver: invalid auth token"}'

for member in a b c; do
    wait_until_ready $member # then it has applied "auth enable"
done
token=$(at a log_in root rpw)
for member in a b c; do
    check "a token is valid on every member" prints "$users" list_users $member "$token"
done
check "Bearer is accepted" prints "$users" list_users a "Bearer $token"
check "a changed token is invalid" prints_exactly "$invalid" list_users a "x$token"

restart b
wait_until_ready b
check "a token survives a restart" prints "$users" list_users b "$token"
user_token=$(at a log_in u upw)
check "a later token is valid there" prints '{"header"' get_user b "$user_token"

echo new | quietly ctl --user root:rpw user passwd u --interactive=false
for member in a b c; do
    check "a new password ends the token" prints_exactly "$invalid" get_user $member "$user_token"
done
PAWLCTL_USER=u PAWLCTL_PASSWORD=new \
    check "the new password is valid" prints_exactly $'User: u\nRoles:' ctl user get u

# shellcheck disable=SC2016 # a pattern
check "no password and no hash is in a log" \
    prints_exactly "" grep -hE 'rpw|upw|\$2[aby]\$' "$dir"/{a,b,c,pawl-?/one}.log

quietly ctl --user root:rpw snapshot save "$dir/backup"
quietly pawld --restore-from "$dir/backup" --name one --data-dir "$dir/restored/one.data"
cluster_start "$dir/restored" pawld one
wait_until_ready restored
check "a backup has the users" prints_exactly $'root\nu' at restored ctl --user root:rpw user list
check "a token of the old cluster is invalid in the new one" \
    prints_exactly "$invalid" list_users restored "$token"

# ---- a token that is older than its TTL -------------------------------------------

restart_all() { # [FLAG...]
    for member in a b c; do
        member_stop "$dir" $member
    done
    for member in a b c; do
        restart $member "$@"
    done
    for member in a b c; do
        wait_until_ready $member
    done
}

# A request with the abandoned token would renew it, so this reads the stored logins.
is_stored() { # TOKEN
    local index
    index=$(jq -R 'split(".")[1] | @base64d | fromjson | .index' <<<"$1")
    prints_exactly 1 sqlite3 -readonly "$dir/a.data/member/state.db" \
        "SELECT count(*) FROM auth WHERE kind = 4 AND CAST(name AS INTEGER) = $index"
}
use_token_and_find() { quietly list_users c "$token" && is_stored "$1"; }
use_token_and_miss() { quietly list_users c "$token" && ! quietly is_stored "$1"; }

restart_all --auth-token-ttl=8
token=$(at a log_in root rpw)
abandoned=$(at a log_in root rpw)
require "a login is stored" until_true use_token_and_find "$abandoned"
require "an unused login is removed" until_true use_token_and_miss "$abandoned"
check "a token in use at one member is valid at another" prints "$users" list_users b "$token"
restart_all
for member in a b c; do
    check "it survives a restart of all members" prints "$users" list_users $member "$token"
    check "an abandoned token stays expired" prints_exactly "$invalid" list_users $member "$abandoned"
done

# The log of a restored cluster starts again, so its logins have lower indexes.
member_stop "$dir" a TERM
quietly pawld --restore-from "$dir/a.data/member/state.db" --name one --data-dir "$dir/copied/one.data"
check "a restore from state.db keeps the users but no login" prints_exactly 3 \
    sqlite3 -readonly "$dir/copied/one.data/member/state.db" "SELECT max(kind) FROM auth"
