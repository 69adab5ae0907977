#!/usr/bin/env bash
# test_discovery.sh - members and clients find each other by SRV records. The test has
# a network and a resolv.conf of its own, and its DNS server varies the order of records.
set -o pipefail
if [ "${1:-}" != inside ]; then
    exec unshare --net --mount "$0" inside
fi
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

ip link set lo up
echo "nameserver 127.0.0.1" >"$dir/resolv.conf"
mount --bind "$dir/resolv.conf" /etc/resolv.conf || exit
for i in 1 2 3; do
    echo "h$i.pawl.test A 127.0.0.$i"
    echo "_etcd-client-a._tcp.pawl.test SRV 2379 h$i.pawl.test"
done >"$dir/zone"
cat >>"$dir/zone" <<'END'
_etcd-server-ssl._tcp.broken.test FAIL
_etcd-server._tcp.broken.test SRV 2380 h1.pawl.test
_etcd-client-ssl._tcp.broken.test FAIL
_etcd-client._tcp.broken.test SRV 2379 h1.pawl.test
_etcd-client-ssl-b._tcp.broken.test FAIL
_etcd-client-ssl._tcp.forged.test SRV 2379 notforged.test
END
setpriv --pdeathsig KILL perl tests/e2e/members/dns_server.pl "$dir/zone" &
until_true getent hosts h1.pawl.test >/dev/null || exit

discover() { pawlctl --discovery-srv pawl.test --discovery-srv-name a "$@"; }

all_are_named() {
    [ "$(discover member list 2>/dev/null | grep -c 'n[123].*http://h[123].pawl.test:2380')" = 3 ]
}

publish() { # NUMBER
    echo "_etcd-server._tcp.pawl.test SRV 2380 h$1.pawl.test" >>"$dir/zone"
}

server_start x pawld --data-dir "$dir/x.data" --discovery-srv broken.test
check "a member does not bootstrap a cluster from a part of the records" \
    until_true grep -qs "waiting for DNS.*DNS lookup for .* failed" "$dir/x.log"
member_stop "$dir" x

for i in 1 2 3; do
    printf '%s\n' "$build/pawld" --name "n$i" --data-dir "$dir/n$i.data" \
        --listen-client-urls "http://127.0.0.$i:2379" \
        --listen-peer-urls "http://127.0.0.$i:2380" --discovery-srv pawl.test \
        >"$dir/n$i.command"
done
member_restart "$dir" n1
check "a member waits while there is no record" \
    until_true grep -qs "waiting for DNS.*no SRV record" "$dir/n1.log"
publish 2
member_restart "$dir" n3
check "a member waits for its own record" \
    until_true grep -qs "waiting for DNS.*exactly one SRV record" "$dir/n3.log"
publish 1
check "a member with an incomplete list waits for the others" \
    until_true grep -q "1 of 2 reachable" "$dir/n1.log"
publish 3
check "it asks for the records again" until_true grep -q "records have changed" "$dir/n1.log"
member_restart "$dir" n2
check "the members bootstrap one cluster, and publish their names" until_true all_are_named
check "a client finds them" discover put k v
check "a client needs only one of the two names" pawlctl --discovery-srv broken.test get k
check "a client with TLS does not turn to the other name" fails_with "DNS lookup for _etcd-client-ssl" \
    pawlctl --discovery-srv broken.test --insecure-transport=false get k
check "a client without records reports the failed lookup" fails_with "DNS lookup for _etcd-client-ssl-b" \
    pawlctl --discovery-srv broken.test --discovery-srv-name b get k
check "--discovery-srv overrides conflicting variables, and a job inherits its endpoints" \
    prints h1.pawl.test:2379 env PAWLCTL_ENDPOINTS=a ETCDCTL_ENDPOINTS=b pawlctl --command-timeout 100s \
    --discovery-srv pawl.test --discovery-srv-name a lock job --ttl 1h -- printenv PAWLCTL_ENDPOINTS
check "a client with TLS uses no record without" fails_with "no SRV records found for _etcd-client-ssl-a" \
    discover --insecure-transport=false get k
check "etcdctl's --insecure-discovery=false has the same effect" \
    fails_with "no SRV records found for _etcd-client-ssl-a" discover --insecure-discovery=false get k
check "a server with TLS must be in the domain" fails_with "outside the domain forged.test" \
    pawlctl --discovery-srv forged.test get k

echo "h4.pawl.test A 127.0.0.4
_etcd-server._tcp.pawl.test SRV 2380 h4.pawl.test" >>"$dir/zone"
until_true discover member add n4 --learner --peer-urls http://h4.pawl.test:2380 &>/dev/null
server_start n4 pawld --name n4 --data-dir "$dir/n4.data" --read-replica \
    --listen-client-urls http://127.0.0.4:2379 --listen-peer-urls http://127.0.0.4:2380 \
    --discovery-srv pawl.test --initial-cluster-state existing
check "a member that was added finds the others" until_true at 127.0.0.4:2379 value_is k v

quietly at 127.0.0.1:2379 ctl snapshot save "$dir/backup.db"
member_stop "$dir" n3 TERM
mv "$dir/n3.data" "$dir/n3.kept"
quietly pawld --restore-from "$dir/backup.db" --data-dir "$dir/n3.data" --name n3
member_restart "$dir" n3
check "a member that was restored alone asks the servers of the records" \
    until_true grep -q "was restored from a backup, but" "$dir/n3.log"
rm -r "$dir/n3.data"
mv "$dir/n3.kept" "$dir/n3.data"
member_restart "$dir" n3

sed -i '/SRV/d' "$dir/zone"
quietly pawld --restore-from "$dir/backup.db" --data-dir "$dir/forced.data"
server_start forced pawld --data-dir "$dir/forced.data" --force-new-cluster --discovery-srv pawl.test \
    --listen-client-urls http://127.0.0.5:2379 --listen-peer-urls http://127.0.0.5:2380
check "a restored member with --force-new-cluster needs no records" until_true at 127.0.0.5:2379 value_is k v
member_stop "$dir" n2 TERM
member_restart "$dir" n2
check "a member with data needs no records" until_true at 127.0.0.2:2379 value_is k v
