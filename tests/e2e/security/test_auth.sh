#!/usr/bin/env bash
# test_auth.sh - users, roles and tokens.
#
# 1. The same commands, run by etcdctl and by pawlctl, against etcd and against
#    pawld: all four must print the same.
# 2. Tokens on three members of pawl, which are restarted.
#
# B says where pawl was built (build/release). ETCD and ETCDCTL say which etcd to
# compare with: by default that of Debian.
set -u
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash

build=$(realpath "${B:-build/release}")
etcd=${ETCD:-etcd}
etcdctl=${ETCDCTL:-etcdctl}
unset ETCDCTL_API ETCDCTL_ENDPOINTS ETCDCTL_USER ETCDCTL_PASSWORD
unset PAWLCTL_ENDPOINTS PAWLCTL_USER PAWLCTL_PASSWORD
passed=0
failed=0
dir=$(mktemp -d "${TMPDIR:-/tmp}/pawl-e2e-XXXXXX")
mkdir "$dir"/{etcd-1,etcd-2,pawl-1,pawl-2,three}

finish() {
    [ "$failed" -eq 0 ] || tail -n 20 "$dir"/{pawl*,three}/*.log
    for cluster in "$dir"/*/; do
        cluster_stop "${cluster%/}"
    done
    rm -rf "$dir"
}
trap finish EXIT

# The servers end with this script, even if it is killed. Cheap hashes: most of the
# time goes into logins.
for program in "$build/pawld" "$(command -v "$etcd")"; do
    name=$dir/${program##*/}
    printf '#!/bin/sh\nexec setpriv --pdeathsig KILL "%s" --bcrypt-cost=4 "$@"\n' "$program" >"$name"
    chmod +x "$name"
done

verdict() { # NAME WANTED GOT
    if [ "$2" = "$3" ]; then
        passed=$((passed + 1))
        echo "ok $1"
    else
        failed=$((failed + 1))
        printf 'not ok %s: wanted %q, got %q\n' "$1" "$2" "$3"
    fi
}

# until_true COMMAND...: waits up to a minute.
until_true() {
    for _ in {1..300}; do
        if "$@" >/dev/null 2>&1; then
            return
        fi
        sleep 0.1
    done
    echo "timed out: $*"
    exit 1
}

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

# transcript CONTROL ENDPOINT: each command with its output and the last line on
# standard error; without what depends on the time.
transcript() {
    local line words status
    while read -r line; do
        eval "words=($line)"
        echo "\$ $line"
        # shellcheck disable=SC2154 # eval sets words
        timeout 30 "$1" --endpoints "$2" "${words[@]}" </dev/null 2>"$dir/stderr"
        status=$?
        if [ "$status" -ne 0 ]; then
            # pawlctl adds which permission is missing.
            tail -n 1 "$dir/stderr" | sed 's/\(permission denied\): user .*/\1/'
        fi
    done < <(commands) | tr '\0' '@' # the shell drops it
}

cluster_start "$dir/etcd-1" "$dir/${etcd##*/}" one
cluster_start "$dir/etcd-2" "$dir/${etcd##*/}" one
cluster_start "$dir/pawl-1" "$dir/pawld" one
cluster_start "$dir/pawl-2" "$dir/pawld" one
for cluster in etcd-1 etcd-2 pawl-1 pawl-2; do
    until_true "$build/pawlctl" --endpoints "$(cat "$dir/$cluster/endpoints")" get x
done
wanted=$(transcript "$etcdctl" "$(cat "$dir/etcd-1/endpoints")")
compare() { # CONTROL CLUSTER
    local name="${1##*/} with $2"
    if transcript "$1" "$(cat "$dir/$2/endpoints")" | diff -a <(echo "$wanted") -; then
        verdict "$name prints what etcdctl with etcd does" same same
    else
        verdict "$name prints what etcdctl with etcd does" same different
    fi
}
compare "$etcdctl" pawl-1
compare "$build/pawlctl" pawl-2
compare "$build/pawlctl" etcd-2

# ---- tokens on three members ------------------------------------------------------

cluster_start "$dir/three" "$dir/pawld" a b c
all=$(cat "$dir/three/endpoints")
IFS=, read -ra endpoints <<<"$all"
pawlctl() {
    "$build/pawlctl" --endpoints "$all" "$@"
}
until_true cluster_is_listed "$dir/three" "$build/pawlctl"
until_true pawlctl put x 1
pawlctl user add root:rpw >/dev/null
echo upw | pawlctl user add u --interactive=false >/dev/null
pawlctl auth enable >/dev/null

post() { # ENDPOINT PATH BODY TOKEN
    curl -sS -m 30 -H "Authorization: $4" -d "$3" "http://$1/v3/auth/$2"
}
log_in() { # ENDPOINT NAME PASSWORD
    post "$1" authenticate "{\"name\":\"$2\",\"password\":\"$3\"}" '' |
        sed -n 's/.*"token":"\([^"]*\)".*/\1/p'
}
users_at() { # ENDPOINT TOKEN
    post "$1" user/list '{}' "$2" | sed -n 's/.*"users":\(.*\)}/\1/p; /"code"/p'
}

for endpoint in "${endpoints[@]}"; do # then it knows that authentication is on
    until_true curl -sSf "http://$endpoint/readyz"
done
token=$(log_in "${endpoints[0]}" root rpw)
user_token=$(log_in "${endpoints[1]}" u upw)
for endpoint in "${endpoints[@]}"; do
    verdict "a token is valid on every member" '["root","u"]' \
        "$(users_at "$endpoint" "$token")"
done
verdict "Bearer is accepted" '["root","u"]' \
    "$(users_at "${endpoints[0]}" "Bearer $token")"
verdict "a changed token is invalid" \
    '{"error":"etcdserver: invalid auth token","name":"INVALID_AUTH_TOKEN","retry":false,"code":16,"message":"etcdserver: invalid auth token"}' \
    "$(users_at "${endpoints[0]}" "x$token")"

cluster_kill "$dir/three" b
member_restart "$dir/three" b
until_true curl -sSf "http://${endpoints[1]}/readyz"
verdict "a restart ends the earlier tokens on that member" \
    '{"error":"etcdserver: invalid auth token","name":"INVALID_AUTH_TOKEN","retry":false,"code":16,"message":"etcdserver: invalid auth token"}' \
    "$(users_at "${endpoints[1]}" "$token")"
user_token=$(log_in "${endpoints[0]}" u upw)
verdict "a later token is valid there" '{"header"' \
    "$(post "${endpoints[1]}" user/get '{"name":"u"}' "$user_token" | cut -c 1-9)"

echo new | pawlctl --user root:rpw user passwd u --interactive=false >/dev/null
for endpoint in "${endpoints[@]}"; do
    verdict "a new password ends the token" \
        '{"error":"etcdserver: invalid auth token","name":"INVALID_AUTH_TOKEN","retry":false,"code":16,"message":"etcdserver: invalid auth token"}' \
        "$(post "$endpoint" user/get '{"name":"u"}' "$user_token")"
done
verdict "the new password is valid" "User: u
Roles:" "$(PAWLCTL_USER=u PAWLCTL_PASSWORD=new pawlctl user get u)"

# shellcheck disable=SC2016 # a pattern
verdict "no password and no hash is in a log" "" \
    "$(grep -hE 'rpw|upw|\$2[aby]\$' "$dir"/{three,pawl-1,pawl-2}/*.log)"

pawlctl --user root:rpw snapshot save "$dir/backup" >/dev/null
mkdir "$dir/restored"
"$build/pawld" --restore-from "$dir/backup" --name one \
    --data-dir "$dir/restored/one.data" >"$dir/restored/one.log" 2>&1
cluster_start "$dir/restored" "$dir/pawld" one
restored=$(cat "$dir/restored/endpoints")
until_true curl -sSf "http://$restored/readyz"
verdict "a backup has the users" "root
u" "$("$build/pawlctl" --endpoints "$restored" --user root:rpw user list)"
verdict "a token of the old cluster is invalid in the new one" \
    '{"error":"etcdserver: invalid auth token","name":"INVALID_AUTH_TOKEN","retry":false,"code":16,"message":"etcdserver: invalid auth token"}' \
    "$(users_at "$restored" "$token")"

echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
