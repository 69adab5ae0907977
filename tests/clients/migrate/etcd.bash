# shellcheck shell=bash
# etcd.bash - the starting point of docs/deploy/migrating.md, on the machines of
# tests/e2e/lib/machines.bash. Sourcing it restarts the test as process 1 and without the
# network, so the test must download its tools first.
#
#     prepare_members BLOCK [CA CERT KEY]   starts etcd on $endpoints, with mTLS or else with the
#                                           users root and app. Installs pawl beside it, with
#                                           the settings in this block of the guide
# shellcheck disable=SC2154 # test_begin sets dir

[ "$(id -u)" -eq 0 ] || lacks "root, for the namespaces of the machines"
need ip iproute2
need_etcd
. tests/lib.bash
. tests/e2e/lib/machines.bash
install "$(command -v "$ETCD")" "$dir/bin/etcd"
install "$(command -v "$ETCDUTL")" "$dir/bin/etcdutl"
endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
export NO_PROXY='*'

# Programs in other languages call these functions with `bash -c`.
export dir sources
export -f migrate block text guide on address_of

prepare_members() {
    local n
    boot laptop n1 n2 n3
    for n in 1 2 3; do
        on "n$n" 'apt-get install pawl-server' || return
        text deploy/migrating "$1" | sed "/INITIAL_CLUSTER/!{s/=n1/=n$n/; s/10.0.0.1:/10.0.0.$n:/}" \
            >"$dir/10.0.0.$n.disk/etc/pawl/pawld.env"
    done
    start_etcd "${@:2}" && until_true at "$endpoints" is_healthy || return
    [ $# -gt 1 ] || {
        at "$endpoints" cluster_enable_auth && on laptop 'echo export PAWLCTL_USER=root:root >.profile'
    }
}
