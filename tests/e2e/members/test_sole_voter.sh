#!/usr/bin/env bash
# test_sole_voter.sh - a member is started from a disk image of a time at which it was the only
# voter. See "Rolled-back members" in docs/recover/split-brain.md.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

add_learner() { # NAME
    local ports
    mapfile -t ports < <(free_ports 2)
    quietly ctl member add "$1" --learner --peer-urls "http://127.0.0.1:${ports[1]}" || return
    echo "$(<"$dir/members"),$1=http://127.0.0.1:${ports[1]}" >"$dir/members.new"
    mv "$dir/members.new" "$dir/members"
    cluster_state=existing member_start "$dir" pawld "$1" \
        "http://127.0.0.1:${ports[0]}" "http://127.0.0.1:${ports[1]}"
    until_true prints ", $1," ctl member list
}

promote() { # NAME
    quietly ctl member promote "$(ctl member list | awk -F ', ' -v name="$1" '$3 == name { print $1 }')"
}

take_image() {
    member_stop "$dir" n1 TERM
    cp -a "$dir/n1.data" "$dir/image"
    restart n1
    until_true is_healthy
}

# The other members are stopped, so n1 elects itself. Its restarts give it the highest term.
start_from_image() {
    local term
    term=$(ctl get a -w json | jq .header.raft_term)
    cluster_stop "$dir"
    rm -rf "$dir/n1.data" "$dir/n1.log"
    mv "$dir/image" "$dir/n1.data"
    while restart n1 && until_true is_healthy; do
        [ "$(ctl get a -w json | jq .header.raft_term)" -le "$term" ] || return 0
    done
    return 1
}

has_stopped_itself() {
    logged n1 'log has diverged' && member_has_ended "$dir" n1
}

# ---- it still is the only voter ----------------------------------------------------------

cluster_up pawld n1
require "a learner is added" add_learner replica
take_image
quietly ctl put lost yes
require "the learner has a newer write" until_true at replica value_is lost yes --consistency s
require "n1 elects itself" start_from_image
quietly ctl put kept yes
restart replica
check "n1 exits when it finds the write that it has lost" until_true has_stopped_itself

cluster_stop "$dir"
rm "$dir/n1.data/member/rejected"
restart n1 --force-new-cluster
check "the guide's recovery keeps its data" until_true value_is kept yes
cluster_stop "$dir"
rm -rf "$dir/n1.data"

# ---- its learners were promoted since ----------------------------------------------------

cluster_up pawld n1
for name in n2 n3; do
    require "$name is added" add_learner $name
done
take_image
for name in n2 n3; do
    require "$name is promoted" until_true promote $name
done
quietly ctl put primary new
for name in n2 n3; do
    require "$name has a newer write" until_true at $name value_is primary new
done
require "n1 elects itself while it is cut off" start_from_image
quietly ctl put primary old
restart n2
restart n3
check "n1 exits when the others return" until_true has_stopped_itself
for name in n2 n3; do
    check "$name serves the write of the majority" until_true at $name value_is primary new
done
