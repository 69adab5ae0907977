#!/usr/bin/env bash
# test_job_variables.sh - which settings a job inherits, and which cluster it then uses.
# shellcheck disable=SC2016 # the commands in quotes run under the lock
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

member_flags=(--bcrypt-cost 4)
for name in production staging; do
    mkdir "$dir/$name"
    cluster_start "$dir/$name" pawld n1
    require "$name starts" until_true quietly at "$name" ctl put name "$name"
done
production=$(endpoint production) staging=$(endpoint staging)
ctl=(pawlctl --command-timeout 100s)
lock=("${ctl[@]}" lock -q --ttl 1h)
get=("${ctl[@]}" get name --print-value-only)

ln -s "$build/pawlctl" "$dir/pawlctl"
ln -s "$build/pawlctl" "$dir/etcdctl"
conflict='PAWLCTL_ENDPOINTS and ETCDCTL_ENDPOINTS may name different clusters; unset one'

# In the table, p is production, s is staging, and ! is the error for a conflict. A d is the
# default endpoint, which a test must not contact, so it only checks that no variable is set.
# P and E are PAWLCTL_ENDPOINTS and ETCDCTL_ENDPOINTS, and F is --endpoints.
run_with() { # SETTINGS PROGRAM ARGUMENT...
    local -A address=([p]=$production [s]=$staging [0]='')
    local setting variables=() flags=()
    for setting in ${1//,/ }; do
        case $setting in
        P=*) variables+=("PAWLCTL_ENDPOINTS=${address[${setting#*=}]}") ;;
        E=*) variables+=("ETCDCTL_ENDPOINTS=${address[${setting#*=}]}") ;;
        F=*) flags=(--endpoints "${address[${setting#*=}]}") ;;
        esac
    done
    if [ ${#flags[@]} = 0 ] && ! env "${variables[@]}" | grep -q '^[A-Z]*CTL_ENDPOINTS=.'; then
        echo d
    else
        env "${variables[@]}" "$dir/$2" --command-timeout 100s "${flags[@]}" "${@:3}"
    fi
}

# The job tries each column of the table as its own settings. A 0 is an empty variable.
job() { # PROGRAM
    local own
    for own in - P=s E=s P=s,E=s P=p,E=s P=0 E=0 P=0,E=s P=p,E=s,F=s; do
        run_with "$own" "$1" get name --print-value-only 2>&1 | paste -s |
            sed "s/.*$conflict.*/!/; s/^production$/p/; s/^staging$/s/"
    done | xargs
}
export -f run_with job
export dir production staging conflict

while read -r outer settings wanted; do
    for inner in pawlctl etcdctl; do
        check "$inner in a job of $outer with $settings" prints_exactly "$(xargs <<<"$wanted")" \
            run_with "$settings" "$outer" lock -q --ttl 1h job -- bash -c "job $inner" </dev/null
    done
done < <(grep -v '^#' <<'END'
# outer settings      -  P=s  E=s  P=s,E=s  P=p,E=s  P=0  E=0  P=0,E=s  P=p,E=s,F=s
pawlctl P=p           p  s    !    s        !        d    p    s        s
pawlctl E=p           p  !    s    s        !        p    d    s        s
pawlctl P=p,E=p       p  !    !    s        !        p    p    s        s
pawlctl P=0,E=p       p  !    s    s        !        p    d    s        s
pawlctl P=p,E=0       p  s    !    s        !        d    p    s        s
pawlctl F=p           p  s    !    s        !        d    p    s        s
pawlctl F=p,P=p       p  s    !    s        !        d    p    s        s
pawlctl F=p,P=s       p  s    !    s        !        d    p    s        s
pawlctl F=p,E=p       p  !    !    s        !        p    p    s        s
pawlctl F=p,E=s       !  s    !    s        !        s    p    s        s
pawlctl F=p,P=s,E=p   p  !    !    s        !        p    p    s        s
pawlctl F=p,P=p,E=s   !  s    !    s        !        s    p    s        s
etcdctl P=p           p  s    !    s        !        d    p    s        s
etcdctl E=p           p  !    s    s        !        p    d    s        s
etcdctl P=p,E=p       p  !    !    s        !        p    p    s        s
etcdctl P=0,E=p       p  !    s    s        !        p    d    s        s
etcdctl P=p,E=0       p  s    !    s        !        d    p    s        s
etcdctl F=p           d  s    s    s        !        d    d    s        s
etcdctl F=p,P=p       p  s    !    s        !        d    p    s        s
etcdctl F=p,P=s       s  s    s    s        !        d    s    s        s
etcdctl F=p,E=p       p  !    s    s        !        p    d    s        s
etcdctl F=p,E=s       s  s    s    s        !        s    d    s        s
etcdctl F=p,P=s,E=p   !  !    s    s        !        p    s    s        s
etcdctl F=p,P=p,E=s   !  s    !    s        !        s    p    s        s
END
)

for name in pawlctl etcdctl; do
    check "$name starts no job if its own variables conflict" \
        fails_with "$conflict" run_with P=p,E=s "$name" lock job -- true
    check "$name does not choose between endpoints and an SRV domain" \
        fails_with "PAWLCTL_ENDPOINTS and ETCDCTL_DISCOVERY_SRV" \
        at production env ETCDCTL_DISCOVERY_SRV=cluster.invalid "$dir/$name" get name
done
check "a conflict does not affect a local subcommand" quietly run_with P=p,E=s pawlctl version
check "or one whose arguments are endpoints" \
    exits_with 0 "are the same" run_with P=p,E=s pawlctl compare "$staging" "$staging"

check "a job of elect inherits the flag" \
    prints production run_with F=p,P=s pawlctl elect leader me --ttl 1h -- "${get[@]}"
check "so does a job of register" \
    prints production run_with F=p,P=s pawlctl register service me --ttl 1h -- "${get[@]}"
check "and a job of watch" prints "uses production" run_with F=p,P=s pawlctl watch name --rev 1 -- \
    sh -c 'echo "uses $("$@")"; false' sh "${get[@]}"
check "a real etcdctl in a job keeps the user's variable" \
    prints_exactly staging run_with F=p,E=s "${lock[@]}" job -- etcdctl "${get[@]:1}"

export ETCDCTL_ENDPOINTS=http://$production
tls=(env -C /usr ETCDCTL_CACERT=ca PAWLCTL_CERT=crt ETCDCTL_KEY=/key)
show=(job -- sh -c 'env | grep -E "^(PAWL|ETCD)CTL_" | grep -vE "^(ETCDCTL_ENDPOINTS|PAWLCTL_FENCE(D?_1)?)=" | LC_ALL=C sort | xargs')
flags=(--key other --insecure-skip-tls-verify --insecure-transport=false)
paths="ETCDCTL_CACERT=/usr/ca ETCDCTL_KEY=/key PAWLCTL_CERT=/usr/crt"
check "a path becomes absolute in its own variable, and nothing else is exported" \
    prints_exactly "$paths" "${tls[@]}" "${lock[@]}" "${show[@]}"
check "a job inherits the TLS flags" prints_exactly \
    "$paths PAWLCTL_INSECURE_SKIP_TLS_VERIFY=true PAWLCTL_INSECURE_TRANSPORT=false PAWLCTL_KEY=/usr/other" \
    "${tls[@]}" "${lock[@]}" "${flags[@]}" "${show[@]}"
check "but not under the name etcdctl" \
    prints_exactly "$paths" "${tls[@]}" "$dir/etcdctl" "${lock[@]:1}" "${flags[@]}" "${show[@]}"

require "authentication is enabled" quietly cluster_enable_auth
check "a job chooses its own user" \
    fails_with 'user "app"' "${lock[@]}" job -- env ETCDCTL_USER=app:app "${get[@]}"
check "PAWLCTL_USER overrides ETCDCTL_USER, in a job too" prints_exactly production \
    env PAWLCTL_USER=root:root "${lock[@]}" job -- env ETCDCTL_USER=app:app "${get[@]}"
check "unless it is empty" prints_exactly production env PAWLCTL_USER= "${get[@]}"
