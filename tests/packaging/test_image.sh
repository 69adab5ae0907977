#!/usr/bin/env bash
# test_image.sh - the files of the container image, without a container engine: the members
# of the compose file run on them in a chroot, each in a network namespace, and find each
# other by DNS.
#
# The programs are those of TARBALL if it is set, and otherwise those of the build.
# Needs root. If Docker Compose 2 is missing, micromamba installs it.
set -u
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
scripts/deps --image || exit
compose=(docker compose)
if ! docker compose version >/dev/null 2>&1; then
    compose=(build/compose/bin/docker-compose)
    [ -x "${compose[0]}" ] || scripts/deps --micromamba
    if [ ! -x "${compose[0]}" ] &&
        ! micromamba create -q -y -p "$PWD/build/compose" -c conda-forge docker-compose; then
        echo "install Docker Compose 2, or micromamba" >&2
        exit 1
    fi
fi
[ $# -gt 0 ] || exec unshare --net --mount tests/packaging/test_image.sh isolated
test_begin

config=$("${compose[@]}" -f packaging/container/compose.yaml config --format json) || exit
mapfile -t services < <(jq -r '.services | keys[]' <<<"$config")
setting() { jq -r ".services.$1$2" <<<"$config"; } # SERVICE FILTER
instruction() { sed -n "s/^$1 //p" packaging/container/Containerfile; }

root=$dir/root
packaging/container/make-root "${TARBALL:-$build}" "$root" || exit
bytes=$(tar -c -C "$root" . | wc -c)
echo "the image has $bytes bytes"
if [ -n "${TARBALL:-}" ]; then # each static program has its own copy of the libraries
    check "its download has at most 15 MB" test "$(tar -cz -C "$root" . | wc -c)" -le 15000000
else
    check "it has at most 20 MB" test "$bytes" -le 20000000
fi
check "its only programs are pawl-salvage, pawlctl and pawld" \
    test "$(cd "$root" && LC_ALL=C && echo ./*bin/* usr/*bin/*)" = \
    './*bin/* usr/bin/pawl-salvage usr/bin/pawlctl usr/bin/pawld'

debian=$(cut -d . -f 1 /etc/debian_version)
[ -z "${TARBALL:-}" ] || debian=$(grep -m 1 -oP 'distro=debian-\K\d+' "$root/usr/share/doc/pawl/sbom.cdx.json")
check "os-release names the libraries' distribution" grep -qx "VERSION_ID=\"$debian\"" "$root/etc/os-release"
check "so does debian_version" grep -qw "^$debian" "$root/etc/debian_version"
check "vulnerability scanners find a package record for OpenSSL" \
    grep -rqE '^(Package|Source): openssl' "$root/var/lib/dpkg/status.d"

# What an engine adds.
mkdir "$root/proc"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
echo 'nameserver 127.0.0.1' >"$root/etc/resolv.conf"
mount -t tmpfs none /run
ip link set lo up
ip link add name switch up type bridge

# contained SERVICE COMMAND...: replaces the shell. Only the volume can be written.
contained() {
    local variables
    mapfile -t variables < <(instruction ENV
        setting "$1" '.environment | to_entries[] | "\(.key)=\(.value)"')
    # shellcheck disable=SC2016 # for the other shell
    exec ip netns exec "$1" sh -ec '
        mount --bind -o ro "$0" "$0"
        mount -t proc none "$0/proc"
        mount --bind "$1" "$0$2"
        shift 2
        exec "$@"' "$root" "$dir/$1.data" "$(setting "$1" '.volumes[0].target')" \
        env -i "${variables[@]}" "$(command -v chroot)" --userspec "$(instruction USER)" \
        "$root" "${@:2}"
}
run() { (contained "$@") >>"$dir/client.log" 2>&1; }

passes_health_check() {
    local command
    mapfile -t command < <(setting "$1" '.healthcheck.test[1:][]')
    run "$1" "${command[@]}"
}

n=0
for name in "${services[@]}"; do
    n=$((n + 1))
    ip netns add "$name"
    ip link add name "$name" master switch up type veth peer name eth0 netns "$name"
    ip -n "$name" address add "10.0.0.$n/24" dev eth0
    ip -n "$name" link set eth0 up
    ip -n "$name" link set lo up
    echo "$name A 10.0.0.$n" >>"$dir/zone"
    ip netns exec "$name" perl tests/e2e/members/dns_server.pl "$dir/zone" &

    cp -a "$root$(instruction VOLUME)" "$dir/$name.data"
    mapfile -t command < <(instruction ENTRYPOINT | jq -r '.[]'; setting "$name" '.command[]')
    contained "$name" "${command[@]}" >"$dir/$name.log" 2>&1 &
done

for name in "${services[@]}"; do
    check "$name becomes healthy" until_true passes_health_check "$name"
done
for program in etcd /usr/local/bin/etcd; do
    check "$program is pawld" grep -q '^pawld' <(contained n1 $program --version)
done
for pair in etcd:pawld etcd{ctl,utl}:pawlctl; do
    check_equal "${pair%:*} is a hard link, which docker cp can copy" \
        "$(stat -c %i "$root/usr/bin/${pair#*:}")" "$(stat -c %i "$root/usr/local/bin/${pair%:*}")"
done
for file in passwd group; do
    check "/etc/$file has root, for 'user: root'" grep -q '^root:x:0:' "$root/etc/$file"
done
check "a command for etcd's image may begin with etcd" \
    grep -q '^pawld' <(contained n1 "$(instruction ENTRYPOINT | jq -r '.[0]')" etcd --version)
check "a health check for etcd's image passes" until_true run n1 etcdctl endpoint health
entrypoint=$(instruction ENTRYPOINT | jq -r '.[0]')
for program in {,/usr/local/bin/}etcdctl pawlctl; do
    check "a command may begin with $program" \
        run n1 "$entrypoint" "$program" --command-timeout 1m member list
done
check "a put" run n1 pawlctl --command-timeout 1m put colour blue
check "a get by host name" run n1 pawlctl --endpoints n3:2379 get colour
check "it has the value" grep -qx blue "$dir/client.log"
check "pawl-salvage finds its libraries" run n1 pawl-salvage --version
check "a backup" run n2 pawlctl snapshot save /var/lib/pawl/backup.db
check "etcdutl reads it" run n2 etcdutl snapshot status /var/lib/pawl/backup.db
check "a command may begin with etcdutl, which finds the server for a restore" \
    run n2 "$entrypoint" etcdutl snapshot restore /var/lib/pawl/backup.db --data-dir /var/lib/pawl/restored
check "the data belongs to user 65532" test "$(stat -c %u "$dir/n1.data/member/raft.db")" = 65532

warning='other containers and published ports cannot reach'
check "a member that listens on all addresses does not warn" fails logged n1 "$warning"
contained n1 pawld --data-dir /var/lib/pawl/alone --listen-client-urls http://127.0.0.1:3379 \
    --listen-peer-urls http://127.0.0.1:3380 --initial-cluster default=http://127.0.0.1:3380 \
    >"$dir/alone.log" 2>&1 &
check "one that listens only on loopback does" until_true logged alone "$warning"

# ---- containers that were set up for an image of etcd ---------------------------

# in_new_container VOLUME WORD...: runs env(1) with these words, which end with a command.
in_new_container() {
    local new=$dir/new variables
    mapfile -t variables < <(instruction ENV)
    rm -rf "$new"
    cp -a "$root" "$new"
    [ -z "$1" ] || install -d -o 65532 -g 65532 "$new$1"
    env -i "${variables[@]}" "${@:2}"
}
workdir=$(instruction WORKDIR | tail -n 1)
pawld=("$(command -v timeout)" 120 "$(command -v unshare)" --root "$dir/new" --wd "$workdir"
    --setuid 65532 --setgid 65532 /usr/bin/pawld)
install -m 644 "$dir/n2.data/backup.db" "$root"

while read -r volume data flag; do
    check "pawld ${flag:+$flag }does not start beside $volume" exits_with 2 "ETCD_DATA_DIR to $data;" \
        in_new_container "$volume" "${pawld[@]}" ${flag:+"$flag"}
    check "with that setting, a restore succeeds" exits_with 0 "created member" in_new_container "$volume" "ETCD_DATA_DIR=$data" \
        "${pawld[@]}" --restore-from /backup.db
    check "the data is then in the volume" test -n "$(find "$dir/new$volume" -name state.db)"
done <<END
/default.etcd /default.etcd
/default.etcd /default.etcd --name=n1
/n1.etcd /n1.etcd --name=n1
/data.etcd /data.etcd --data-dir=data.etcd
/var/lib/etcd /var/lib/etcd/default.etcd
/bitnami /bitnami/etcd/data
/bitnami/etcd /bitnami/etcd/data
/bitnami/etcd/data /bitnami/etcd/data
END
in_data=("${pawld[@]/#$workdir//data}")
check "pawld does not start beside a working directory of the container's own" \
    exits_with 2 "ETCD_DATA_DIR to /data/default.etcd;" in_new_container /data "${in_data[@]}"
for data in /data/default.etcd default.etcd; do
    check "with the data directory $data, a restore succeeds" exits_with 0 "created member" \
        in_new_container /data "ETCD_DATA_DIR=$data" "${in_data[@]}" --restore-from /backup.db
    check "the data is then in the volume" test -e "$dir/new/data/default.etcd/member/state.db"
done
check "without such a volume, no setting is needed" \
    exits_with 0 "created member" in_new_container '' "${pawld[@]}" --restore-from /backup.db
check "the data is then in the image's volume" test -e "$dir/new$(instruction VOLUME)/member/state.db"

check "without a volume at --data-dir, the advice is to mount one" \
    exits_with 1 "/etcd-data does not exist*mount a volume there*chown -R 65532:65532" \
    in_new_container '' "${pawld[@]}" etcd --data-dir /etcd-data
check "with that volume, the directory can be used" exits_with 0 "created member" \
    in_new_container /etcd-data "${pawld[@]}" --data-dir /etcd-data --restore-from /backup.db

install -D -m 644 <(echo 'name: n1') "$root/opt/bitnami/etcd/conf/etcd.yaml"
check "the configuration file of Bitnami's image is not ignored" \
    exits_with 2 "would not read /opt/bitnami" in_new_container '' "${pawld[@]}"
