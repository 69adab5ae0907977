#!/usr/bin/env bash
# test_installed_over_etcd.sh - pawld is started in the place of the members of an etcd cluster,
# without a migration. It changes nothing, so etcd can be put back.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

advice='contains etcd data*safe to put etcd back*docs/deploy/migrating.md'

describe_files() { # NAME
    find "$dir/$1.data" -printf '%p %m %U %T@\n' -type f -exec cksum {} + | sort
}

replace() { # NAME SIGNAL
    local before command
    member_stop "$dir" "$1" "$2"
    before=$(describe_files "$1")
    mapfile -t command <"$dir/$1.command"
    for state in new existing; do
        check "$1, cluster state $state: pawld refuses to start, and says what to do" \
            exits_with 1 "$advice" timeout 120 pawld "${command[@]:1}" --initial-cluster-state $state
    done
    check "etcd's files are unchanged" prints_exactly "$before" describe_files "$1"
}

cluster_up etcd n1 n2 n3
until_true quietly ctl put before 1
replace n1 TERM
check "the other members still accept writes" until_true quietly ctl put meanwhile 2
replace n2 KILL
replace n3 KILL

ln -s n1.data "$dir/n1.etcd"
check "the advice is the same for etcd's default directory" \
    exits_with 2 "$advice" env -C "$dir" timeout 120 pawld --name n1

for name in n1 n2 n3; do
    member_restart "$dir" $name
done
check "etcd accepts writes again" until_true quietly ctl put after 3
for name in n1 n2 n3; do
    check "$name has all keys" until_true at $name value_is '' $'3\n1\n2' --prefix
done
