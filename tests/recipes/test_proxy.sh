#!/usr/bin/env bash
# test_proxy.sh - with the nginx configuration of docs/deploy/proxies.md, lock holders outlast a
# follower that hangs.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin
PATH=$PATH:/usr/sbin
cd "$dir" || exit

cluster_up pawld n1 n2 n3
read -r grpc json < <(free_ports 2 | xargs)
{
    echo "daemon off; master_process off; pid nginx.id; events {} http { access_log off;"
    printf '%s_temp_path .;\n' client_body proxy fastcgi uwsgi scgi
    guide deploy/proxies.md nginx | sed "s/10.0.0.9:2379/127.0.0.1:$grpc/; s/10.0.0.9:8080/127.0.0.1:$json/
        s/10.0.0.1:2379/$(endpoint n1)/; s/10.0.0.2:2379/$(endpoint n2)/; s/10.0.0.3:2379/$(endpoint n3)/"
    echo "}"
} >nginx.conf
nginx -p "$dir" -e nginx.log -c nginx.conf &
require "nginx serves gRPC" until_true quietly at "127.0.0.1:$grpc" pawlctl get key

# curl sends the requests of one command over one connection.
count_members() {
    curl -s --noproxy '*' -d '{}' "http://127.0.0.1:$json/v3/maintenance/status?[1-6]" |
        jq -s 'map(.header.member_id) | unique | length'
}
check "a JSON connection stays on one member" prints_exactly 1 count_members

count_holders() { ctl get held/ --prefix --keys-only | grep -c .; }
for i in {1..20}; do
    pawlctl --endpoints "127.0.0.1:$grpc" --command-timeout 100s lock "held/$i" >/dev/null 2>>holders.log &
done
require "20 clients hold their locks" until_true prints_exactly 20 count_holders

follower=n1
[ "$(leader_name)" != n1 ] || follower=n2
kill -STOP "$(<"$follower.pid")"
sleep 40 # four times the default TTL
kill -CONT "$(<"$follower.pid")"
# nginx may choose the hanging member for several new connections in a row.
check "at most one holder has lost its lock" test "$(count_holders)" -ge 19
echo "$(count_holders) of 20 locks are held"
