#!/usr/bin/env bash
# test_loopback_peer_url.sh - pawlctl warns if a new member on another machine cannot reach the
# peer URL of an existing one. See "Grow a single member into a cluster" in docs/operate/members.md.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cluster_up pawld n1
port=$(sed 's/.*://' "$dir/members")
remote=http://192.0.2.1:2380

# change ARGUMENT... adds a member, and removes it again.
change() {
    ctl member "$@" >"$dir/out" 2>"$dir/err" &&
        quietly ctl member remove "$(ctl member list | awk -F ', ' '$3 != "n1" { print $1 }')"
}
warns() { change "$@" && grep -q "^Warning: .*member update" "$dir/err" && ! grep -q Warning "$dir/out"; }
is_quiet() { change "$@" && [ ! -s "$dir/err" ]; }
advertise() { require "n1 advertises $1" quietly ctl member update n1 --peer-urls "http://$1:$port"; }

check "member add warns" warns add n2 --peer-urls $remote
check "the warning has the URL" grep -qF "http://127.0.0.1:$port" "$dir/err"
check "with JSON output too" warns add n2 --peer-urls $remote -w json
check "member replace warns" warns replace n1 n2 --peer-urls $remote
check "member scale warns" warns scale 1 --peer-urls 'http://192.0.2.1{}:2380'
for host in 127.0.0.2 localhost '[::1]' 0.0.0.0; do
    check "no warning for a new member on $host" is_quiet add n2 --peer-urls "http://$host:1"
done

for host in localhost '[::1]' 0.0.0.0 '[::]'; do
    advertise "$host"
    check "a warning for the host $host" warns add n2 --peer-urls $remote
done
for host in 192.0.2.2 127.example.org localhost.example.org; do
    advertise $host
    check "no warning for the host $host" is_quiet add n2 --peer-urls $remote
done
