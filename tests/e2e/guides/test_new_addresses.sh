#!/usr/bin/env bash
# test_new_addresses.sh - all members start at new peer addresses that the cluster does not
# know. Both procedures of "If the addresses have already changed" in members.md are followed.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
names=(n1 n2 n3)
heading='If the addresses have already changed'

peer_url() { grep -A1 -xe --listen-peer-urls "$dir/$1.command" | tail -n 1; } # NAME

stop_all() {
    local name
    for name in "${names[@]}"; do
        [ ! -e "$dir/$name.pid" ] || member_stop "$dir" "$name" TERM
    done
}

# The peer URLs in all flags get this host. The ports stay, and so do the client URLs.
move_all() { # HOST
    stop_all
    sed -i -E "/peer-urls$|^--initial-cluster$/ { n; s/127\.0\.0\.[0-9]+/$1/g }" "$dir"/*.command
    rm "$dir"/n?.log
}

start() { # NAME...
    local name
    for name; do
        member_restart "$dir" "$name"
    done
}

has_three_voters_at() { [ "$(ctl member list | grep -c "started, .*//$1:.*, false")" = 3 ]; } # HOST

cluster_up pawld "${names[@]}"
quietly ctl put colour blue

move_all 127.0.0.2
start "${names[@]}"
require "the log names the section of the guide" until_true logged n1 "docs/operate/members.md, \"$heading\""
check "that section exists" grep -qx "### $heading" docs/operate/members.md
check "new flags alone give no quorum" until_true logged n1 'no quorum'

# ---- a majority gets its old addresses back --------------------------------------
move_all 127.0.0.1
start n1 n2
for name in n3 n2 n1; do
    require "$name is updated" until_true quietly \
        ctl member update $name --peer-urls "$(peer_url $name | sed 's/0\.1:/0.2:/')"
done
move_all 127.0.0.2
start "${names[@]}"
require "the cluster works at the new addresses" until_true has_three_voters_at 127.0.0.2
check "it has its data" value_is colour blue

# ---- the old addresses are gone --------------------------------------------------
move_all 127.0.0.3
echo --force-new-cluster >>"$dir/n1.command"
start n1
use_endpoints n1
require "one member continues with its data" until_true value_is colour blue
member_stop "$dir" n1 TERM
sed -i '$d' "$dir/n1.command"
start n1
for name in n2 n3; do
    require "$name is added" until_true quietly ctl member add $name --peer-urls "$(peer_url $name)"
    mv "$dir/$name.data" "$dir/$name.old"
    restart $name --initial-cluster-state existing
    require "$name joins" until_true at $name value_is colour blue
done
check "all members vote at the new addresses" until_true has_three_voters_at 127.0.0.3
