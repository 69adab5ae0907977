#!/usr/bin/env bash
# test_etcd_layout.sh - the steps of automation that was written for etcd, with this machine's
# archive in etcd's layout: download, unpack, copy, bootstrap, back up and restore. Needs root.
cd "$(dirname "$0")/../.." || exit
[ $# -gt 0 ] || exec unshare --net "tests/packaging/${0##*/}" --isolated
. tests/lib.bash
B=. test_begin
ip link set lo up

version=$(<VERSION) arch=$(dpkg --print-architecture)
tarballs=$sources/build/tarballs
ordinary=pawl-$version-linux-$(uname -m)
members=(1 2 3)
cd "$dir" && chmod 755 . && mkdir bin download stripped || exit

variable() { # NAME: prints its value in the guide
    guide deploy/ansible.md 'Set the variables' | sed -n "s/^$1: \([^ ]*\).*/\1/p"
}
file=$(basename "$(variable etcd_package_repo)")
file=${file/amd64/$arch}
top=download/${file%.tar.gz}
etcd_version=$(variable etcd_version)

# ---- installation ----------------------------------------------------------------------
busybox httpd -f -p 127.0.0.1:80 -h "$tarballs" &
until_true quietly curl -s --noproxy '*' http://127.0.0.1/
require "the guide's archive is downloaded" capture curl -fO --noproxy '*' "http://127.0.0.1/$file"
for time in first second; do
    require "it is unpacked for the $time time" capture tar -xzf "$file" -C download
done
check "its directory is named after the file, as autobase expects" test -x "$top/etcd"
check "its README says that it is pawl" grep -q "pawl $version, not etcd" "$top/README.md"
check "it has the licences" capture ls "$top"/{COPYING,licenses/{NOTICE,LGPL-2.1},sbom.cdx.json}
check "a program can be unpacked alone, without the directory" \
    capture tar -xzf "$file" -C stripped --strip-components 1 --wildcards '*/etcdutl'
require "the programs are also where kubespray expects them" \
    cp -P "download/etcd-v$etcd_version-linux-$arch"/{etcd,etcdctl,etcdutl} bin

check "the ordinary tarball has no file that could overwrite etcd" \
    prints_no_line /etcd tar -xvf "$tarballs/$ordinary.tar.gz" -C download --exclude '*.md'
for pair in etcd:pawld etcdctl:pawlctl etcdutl:pawlctl; do
    check "${pair%:*} is its ${pair#*:}" cmp "bin/${pair%:*}" "download/$ordinary/bin/${pair#*:}"
done
rm -r download
check "the server reports the guide's etcd_version" \
    prints_line "^etcd Version: $etcd_version\$" bin/etcd --version

# ---- a cluster with mTLS, configured by variables --------------------------------------
quietly bin/etcdctl cert all "${members[@]/#/127.0.0.}" && chown nobody server.key || exit
cluster=n1=https://127.0.0.1:2380,n2=https://127.0.0.2:2380,n3=https://127.0.0.3:2380
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 \
    ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=root.crt ETCDCTL_KEY=root.key
etcdctl() { bin/etcdctl --command-timeout 100s "$@"; }

start_members() { # CLUSTER_STATE
    for n in "${members[@]}"; do
        mkdir -p "n$n.data" && chown -R nobody "n$n.data"
        server_start "n$n" setpriv --reuid nobody env "ETCD_NAME=n$n" "ETCD_DATA_DIR=$dir/n$n.data" \
            ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS="https://127.0.0.$n:2379" \
            ETCD_{LISTEN,INITIAL_ADVERTISE}_PEER_URLS="https://127.0.0.$n:2380" \
            ETCD_INITIAL_CLUSTER{="$cluster",_STATE="$1",_TOKEN=role} \
            ETCD_{,PEER_}{CERT_FILE=server.crt,KEY_FILE=server.key} \
            ETCD_{,PEER_}{TRUSTED_CA_FILE=ca.crt,CLIENT_CERT_AUTH=true} "$dir/bin/etcd"
    done
    require "all members become healthy" until_true all_are_healthy
}
all_are_healthy() {
    capture bin/etcdctl endpoint --cluster health && [ "$(grep -c 'is healthy' printed)" = 3 ]
}

start_members new
check "a key is written" capture etcdctl put colour blue
require "a backup is saved" capture etcdctl snapshot save backup.db
check "etcdutl accepts it" capture bin/etcdutl snapshot status backup.db
check "the key is changed" capture etcdctl put colour red

for tool in etcdutl etcdctl; do
    cluster_stop "$dir"
    rm -r n?.data
    for n in "${members[@]}"; do
        require "$tool restores n$n" capture "bin/$tool" snapshot restore backup.db --name "n$n" \
            --data-dir "n$n.data" --initial-cluster "$cluster" --initial-cluster-token role \
            --initial-advertise-peer-urls "https://127.0.0.$n:2380"
    done
    start_members existing
    check "the key has the value of the backup" prints_exactly blue etcdctl get colour --print-value-only
done
