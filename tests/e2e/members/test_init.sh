#!/usr/bin/env bash
# test_init.sh - members with --initial-cluster-state wait create a cluster once for each
# `pawld --init`.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
cluster_state='wait'

init() { pawld --init --data-dir "$dir/$1.data"; } # NAME

doctor() { ctl doctor || true; } # a warning gives a non-zero exit status

all_wait() { # NAME...
    local name
    for name; do
        until_true at "$name" prints 'pawld --init' http /readyz || return
    done
}

wipe() { # NAME...
    local name
    for name; do
        member_stop "$dir" "$name"
        rm -r "$dir/$name.data"
    done
}

start() { # NAME...
    local name
    for name; do
        member_restart "$dir" "$name"
    done
}

serves() { until_true quietly cluster_is_listed && until_true is_healthy; }

cluster_start "$dir" pawld n1 n2 n3
use_endpoints "$(<"$dir/endpoints")"
require "members without data wait, and name the command" all_wait n1 n2 n3
check "a directory that does not exist is rejected" fails_with "$dir/typo.data" init typo

# One of the two does not have the lowest id.
for asked in n1 n2; do
    check "$asked is asked while it runs" quietly init $asked
    require "there is a cluster" serves
    check "$asked has used up the request" test ! -e "$dir/$asked.data/member/init"
    check "a member with data rejects another one" fails_with "is not empty" init $asked
    wipe n1 n2 n3
    start n1 n2 n3
    require "after the loss of all data, the members wait again" all_wait n1 n2 n3
done

# Without a quorum, n1 and n2 see the old cluster, but cannot join it.
quietly init n1
serves
for asked in n1 n3; do
    wipe n1 n2
    start n1 n2
    until_true logged n1 'existing cluster members'
    until_true logged n2 'existing cluster members'
    wipe n3
    start n3
    require "members that have seen the old cluster wait too" all_wait n1 n2 n3
    quietly init $asked
    require "$asked creates a cluster on request" serves
done

# A directory of the old cluster returns after the new one has got data.
quietly ctl put colour old
until_true at n3 value_is colour old
member_stop "$dir" n3
mv "$dir/n3.data" "$dir/old"
wipe n1 n2
start n1 n2 n3
all_wait n1 n2 n3
quietly init n1
serves
quietly ctl put colour green
member_stop "$dir" n3
mv "$dir/n3.data" "$dir/new"
mv "$dir/old" "$dir/n3.data"
start n3
require "the old member calls" until_true logged n3 'no quorum.*cluster'
check "doctor names the peer" until_true at n1 prints 'is rejecting connections from a different cluster' doctor
at n1 check_metric pawl_cluster_id_mismatch 'v == 1'
check "the cluster with data goes on" quietly at n1 ctl put colour new
member_stop "$dir" n3
at n1 check_metric pawl_cluster_id_mismatch 'v == 0'
check "none of its members is marked" test ! -e "$dir/n1.data/member/rejected" -a ! -e "$dir/n2.data/member/rejected"

wipe n1 n2
rm -r "$dir/n3.data"
for name in n1 n2 n3; do
    mkdir "$dir/$name.data"
    quietly init $name
done
start n1 n2 n3
require "three requests before the start create one cluster" serves
quietly ctl put colour blue

wipe n3
mkdir "$dir/n3.data"
quietly init n3
start n3
require "a member that is asked joins if the others have data" serves
check "it has their data" at n3 value_is colour blue
until_true prints_no_line ', true' ctl member list # n3 votes

member_stop "$dir" n1
until_true quietly ctl put colour red
quietly ctl snapshot save "$dir/backup.db"
member_stop "$dir" n2

rm -r "$dir"/{n1,n2}.data
wipe n3
peer_url=$(cut -d, -f1 "$dir/members" | cut -d= -f2)
quietly pawld --restore-from "$dir/backup.db" --data-dir "$dir/n1.data" --name n1 \
    --initial-advertise-peer-urls "$peer_url" --initial-cluster-token "${dir##*/}"
start n1 n2
check "a member that was restored alone waits for all that it lists" \
    until_true at n1 prints '2 of 3 reachable; n3' http /readyz
start n3
check "it needs no other request" until_true at n1 value_is colour red

mkdir "$dir/alone"
cluster_start "$dir/alone" pawld single
use_endpoints alone
check "a single member waits too" until_true prints 'pawld --init' http /readyz
quietly init alone/single
check "it creates its cluster on request" until_true is_healthy
