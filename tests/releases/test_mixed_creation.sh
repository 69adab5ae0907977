#!/usr/bin/env bash
# test_mixed_creation.sh - clusters that this build and the previous release create together: by a
# bootstrap, a restore, --force-new-cluster and a join. PREVIOUS is the build directory of that
# release. The lowest ID decides who creates a cluster, so one member of each version takes each of
# the three places in turn, beside two of the other version.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin

declare -A builds=([old]=${PREVIOUS:?run make check-previous} [new]=$build)
names=(n1 n2 n3)

# start_over NAME VERSION [FLAG...] gives a stopped member an empty directory and a new command.
start_over() {
    rm -rf "$dir/$1.data"
    { echo "${builds[$2]}/pawld" && tail -n +2 "$dir/$1.plain" && printf '%s\n' "${@:3}"; } |
        grep . >"$dir/$1.command"
}

# set_up SINGLE VERSION OTHER_VERSION: the single member is slow to campaign, so whatever it has
# created must have reached the leader by other means than the log.
set_up() {
    local name
    cluster_stop "$dir"
    for name in "${names[@]}"; do
        if [ "$name" = "$1" ]; then
            start_over "$name" "$2" --election-timeout 20000
        else
            start_over "$name" "$3"
        fi
    done
}

start_all() {
    local name
    for name in "${names[@]}"; do
        member_restart "$dir" "$name"
    done
    until_true is_healthy
}

restore_all() {
    local name command
    for name in "${names[@]}"; do
        mapfile -t command <"$dir/$name.command"
        quietly "${command[@]}" --restore-from "$dir/backup.db" || return
    done
}

# The revision of a write is the next fencing token, and needs no wait for the locks of a recovery.
write() { ctl put /app/count x -w json | jq -e .header.revision; }

hashes_are_equal() {
    capture ctl endpoint hashkv --rev "$revision" -w json &&
        [ "$(jq '[.[].HashKV.hash] | [length, (unique | length)] == [3, 1]' <<<"$printed")" = true ]
}

check_cluster() { # TEXT: it has the data, and continues above the last revision of any earlier one
    local before=$revision
    revision=$(write)
    require "$1: the revision rises from $before" test "${revision:-0}" -gt "$before"
    check "$1: the data is there" value_is /app/k kept
    require "$1: all members have the same data" until_true hashes_are_equal
}

# join NAME VERSION adds an empty member to the running cluster.
join() {
    local peer variables
    peer=$(tr , '\n' <"$dir/members" | sed -n "s/^$1=//p")
    variables=$(ctl member add "$1" --peer-urls "$peer") || return
    start_over "$1" "$2" --initial-cluster-state existing \
        --initial-cluster "$(sed -n 's/^.*_INITIAL_CLUSTER="\(.*\)"$/\1/p' <<<"$variables")"
    member_restart "$dir" "$1"
    until_true at "$1" is_healthy && until_true prints_no_line 'true$' ctl member list
}

cluster_use_tls "$dir"
head -c 24 /dev/urandom | base64 >"$dir/secret"
member_flags+=(--cluster-secret-file "$dir/secret")
cluster_up pawld "${names[@]}"
for name in "${names[@]}"; do
    cp "$dir/$name.command" "$dir/$name.plain"
done

for versions in 'new old' 'old new'; do
    read -r version other <<<"$versions"
    for single in "${names[@]}"; do
        text="$single is $version"
        set_up "$single" "$version" "$other"
        unset ETCDCTL_USER
        require "$text: the bootstrap succeeds" start_all
        require "$text: users are set up" cluster_enable_auth
        quietly ctl put /app/k kept
        revision=0
        check_cluster "$text, after a bootstrap"

        require "$text: a backup is saved" quietly at "$single" ctl snapshot save "$dir/backup.db"
        write >/dev/null && revision=$(write)
        set_up "$single" "$version" "$other"
        require "$text: each member restores it" restore_all
        require "$text: the restored cluster starts" start_all
        check_cluster "$text, after a restore"
    done

    cluster_stop "$dir"
    sed -i '/^--election-timeout$/,+1d' "$dir/n3.command"
    restart n3 --force-new-cluster
    require "the $version version forces a new cluster" until_true at n3 is_healthy
    require "a member of the $other version joins it" join n1 "$other"
    require "and so does one of its own version" join n2 "$version"
    check_cluster "after the $version version's forced cluster and two joins"
done
