#!/usr/bin/env bash
# test_wildcard.sh - both wildcard addresses mean all addresses of both families, as in etcd, and
# IPv4 clients keep their usual names. Needs root.
[ -n "${has_own_network:-}" ] || has_own_network=1 exec unshare --net "$0"
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
disable_leak_check
ip link set lo up

# The network is private, so the ports can be fixed.
start() { # HOST [WRAPPER...]
    [ ! -e "$dir/n1.pid" ] || member_stop "$dir" n1
    rm -rf "$dir/audit" "$dir/n1.data"
    server_start n1 "${@:2}" pawld --data-dir "$dir/n1.data" --audit-log "$dir/audit" \
        --listen-client-urls "http://$1:2379" --listen-peer-urls "http://$1:2380" \
        --listen-metrics-urls "http://$1:2381"
}
answers() { quietly curl -gs --noproxy '*' -m 100 "http://$1/livez"; }
serves() { # HOST
    at "$1:2379" until_true quietly pawlctl put k v && answers "$1:2380" && answers "$1:2381" &&
        until_true grep -qF "\"client\":\"$1:" "$dir/audit"
}

for any in 0.0.0.0 '[::]'; do
    for v6_only in 0 1; do
        sysctl -q net.ipv6.bindv6only=$v6_only
        start "$any"
        require "$any serves IPv4 with bindv6only=$v6_only" serves 127.0.0.1
        require "$any serves IPv6 with bindv6only=$v6_only" serves '[::1]'
    done

    ip address del 127.0.0.1/8 dev lo
    start "$any"
    check "$any works on a host without IPv4 addresses" serves '[::1]'
    ip address add 127.0.0.1/8 dev lo

    sysctl -q net.ipv6.conf.all.disable_ipv6=1
    start "$any"
    check "$any works on a host that has disabled IPv6" serves 127.0.0.1
    sysctl -q net.ipv6.conf.all.disable_ipv6=0

    # This is the error of a kernel without IPv6, for the first attempt at each of the three ports.
    start "$any" strace -D -o "$dir/trace" -e trace=socket -e inject=socket:error=EAFNOSUPPORT:when=1..5+2
    check "$any works if the kernel has no IPv6" serves 127.0.0.1
    check_equal "all three IPv6 sockets had failed" 3 "$(grep -c 'AF_INET6.*INJECTED' "$dir/trace")"
done

start 127.0.0.1
check "a specific address is served" serves 127.0.0.1
check "it does not include the other family" fails answers '[::1]:2379'
