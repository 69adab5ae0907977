#!/usr/bin/env bash
# test_job_variables.sh - what a job sets itself overrides what it inherits from pawlctl.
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

for outer in PAWLCTL_ENDPOINTS ETCDCTL_ENDPOINTS --endpoints; do
    job=(env "$outer=$production" "${lock[@]}" job --)
    [ "$outer" != --endpoints ] || job=("${lock[@]}" "$outer=$production" job --)
    check "a job inherits $outer" prints_exactly production "${job[@]}" "${get[@]}"
    check "it can read PAWLCTL_ENDPOINTS" \
        prints_exactly "$production" "${job[@]}" printenv PAWLCTL_ENDPOINTS
    for inner in PAWLCTL_ENDPOINTS ETCDCTL_ENDPOINTS; do
        check "its own $inner overrides $outer, without a warning" \
            prints_exactly staging "${job[@]}" env "$inner=$staging" "${get[@]}"
    done
done

in_staging=(env "ETCDCTL_ENDPOINTS=$staging")
check "the same holds under elect" \
    prints staging at production ctl elect leader me --ttl 1h -- "${in_staging[@]}" "${get[@]}"
"${ctl[@]}" --endpoints "$production" watch name --rev 1 -- \
    sh -c '"$@" >"$0"' "$dir/watched" "${in_staging[@]}" "${get[@]}" >/dev/null &
check "and under watch" until_true prints_exactly staging cat "$dir/watched"
check "a real etcdctl in a job keeps the user's variable" prints_exactly staging \
    "${in_staging[@]}" "${lock[@]}" --endpoints "$production" job -- etcdctl "${get[@]:1}"

warned="Warning: ETCDCTL_ENDPOINTS is ignored*production"
check "two different values cause a warning" \
    exits_with 0 "$warned" at production "${in_staging[@]}" "${get[@]}"
check "so they do if a job inherits both" exits_with 0 "$warned" \
    "${in_staging[@]}" "${lock[@]}" --endpoints "$production" job -- "${get[@]}"
check "two equal values do not" prints_exactly staging at staging "${in_staging[@]}" "${get[@]}"

export PAWLCTL_ENDPOINTS=$production
check "an empty variable overrides nothing" \
    prints_exactly production "${lock[@]}" job -- env ETCDCTL_ENDPOINTS= "${get[@]}"
ln -s "$(command -v pawlctl)" "$dir/etcdctl"
check "a job's own variable also applies under the name etcdctl" prints_exactly staging \
    "$dir/etcdctl" "${lock[@]:1}" job -- "${in_staging[@]}" "$dir/etcdctl" "${get[@]:1}"
check "a job chooses its own certificates" fails_with its-own.crt "${lock[@]}" --cacert '' job -- \
    env ETCDCTL_CACERT=its-own.crt "${get[@]}"
check "and its own transport" prints_exactly false "${lock[@]}" job -- \
    env ETCDCTL_INSECURE_TRANSPORT=false "${lock[@]}" --endpoints "http://$production" inner -- \
    printenv PAWLCTL_INSECURE_TRANSPORT

require "authentication is enabled" quietly cluster_enable_auth
unset "${!ETCDCTL_@}"
export PAWLCTL_USER=root:root
as_app=("${lock[@]}" job -- env ETCDCTL_USER=app:app)
check "a job chooses its own user" fails_with 'user "app"' "${as_app[@]}" "${get[@]}"
check "a nested job inherits that choice" \
    fails_with 'read the key "name"' "${as_app[@]}" "${lock[@]}" /app/inner -- "${get[@]}"
check "the digest of PAWLCTL_USER=root leaves out the password" \
    prints bd9d9a16 "${lock[@]}" job -- printenv PAWLCTL_INHERITED
