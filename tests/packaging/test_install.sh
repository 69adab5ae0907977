#!/usr/bin/env bash
# test_install.sh deb|tarball - the packages of build/deb/ or the tarballs of build/tarballs/ in a
# bare Debian: follows docs/deploy/install.md and the guides that build on it, whose commands it
# reads from there, on machines that boot systemd.
#
# Needs root, `scripts/deps --deb`, and a mirror of Debian.
# shellcheck disable=SC2016 # the scripts in quotes run on the machines
set -u
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash

# The two kinds differ in these blocks of the guide, and in where their files are.
kind=${1:-}
case $kind in
deb)
    get=('Debian packages' 2) upgrading='Upgrade with the Debian packages' remove=(Remove 1)
    files=(build/deb/*.deb) files_dir=/src/build/deb prefix=/usr
    ;;
tarball)
    get=(Tarball 1) upgrading='Upgrade with the tarball' remove=(Remove 2)
    files=("build/tarballs/pawl-$(cat VERSION)"-*) files_dir=/src prefix=/usr/local
    ;;
*) echo "usage: $0 deb|tarball" >&2 && exit 2 ;;
esac

# ---- the system that all machines begin with ------------------------------------
# It has systemd, and what pawl depends on is downloaded: the machines reach no mirror.
prepare() {
    local apt=(chroot "$1" apt-get -qy --no-install-recommends)
    local packages=(build/deb/pawl-*.deb)
    tests/packaging/make-bare "$1" systemd
    install -D -m 644 -t "$1$files_dir" "${files[@]}"
    [ "$kind" != deb ] || "${apt[@]}" install --download-only "${packages[@]/#//src/}"
    chroot "$1" sh -c 'apt-get download etcd-server && dpkg -x etcd-server_*.deb /src/etcd'
    : >"$1/etc/machine-id" # each machine creates its own
}

export DEBIAN_FRONTEND=noninteractive LC_ALL=C
if [ $# -eq 1 ]; then
    base=$(mktemp -d "${TMPDIR:-/tmp}/pawl-deb-XXXXXX")
    trap 'rm -rf "$base"' EXIT
    chmod 755 "$base"
    (set -e; prepare "$base") >"build/prepare-$kind.log" 2>&1
    # shellcheck disable=SC2181 # set -e has no effect in a condition
    [ $? -eq 0 ] || { tail "build/prepare-$kind.log"; exit 1; }
    unshare --net --mount tests/packaging/test_install.sh "$kind" "$base"
    exit
fi
base=$2
B=. test_begin

# ---- machines -------------------------------------------------------------------
mount -t tmpfs none /run
# On a machine with cgroup v2, another mount would reset the options of its hierarchy.
[ -e /sys/fs/cgroup/cgroup.controllers ] || mount -t cgroup2 none /sys/fs/cgroup
cgroup=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/pawl-test-$$
ip link add name switch up type bridge
declare -A nspawn init # process ids

# boot NAME NUMBER: a machine with the address 10.0.0.NUMBER
boot() {
    mkdir -p "$dir/$1"/{root,changes,work} "$cgroup/$1"
    mount -t overlay none "$dir/$1/root" \
        -o "lowerdir=$base,upperdir=$dir/$1/changes,workdir=$dir/$1/work"
    echo "$1" >"$dir/$1/root/etc/hostname"
    ip netns add "$1"
    ip link add name "$1" master switch up type veth peer name eth0 netns "$1"
    ip -n "$1" address add "10.0.0.$2/24" dev eth0
    ip -n "$1" link set eth0 up
    ip -n "$1" link set lo up
    (
        echo 0 >"$cgroup/$1/cgroup.procs"
        exec systemd-nspawn --quiet --boot --register=no --keep-unit --console=passive \
            --directory "$dir/$1/root" --machine "$1" --network-namespace-path "/run/netns/$1"
    ) >"$dir/$1/console" 2>&1 &
    nspawn[$1]=$!
    until_true has_booted "$1" || { cat "$dir/$1/console"; failed=1; exit; }
}

has_booted() {
    init[$1]=$(pgrep -P "${nspawn[$1]}" -x systemd) &&
        on "$1" 'systemctl is-active multi-user.target'
}

clean_up() {
    local name
    for name in "${!nspawn[@]}"; do
        [ "$failed" -eq 0 ] || on "$name" 'journalctl -n 10 -u "pawl*" -u etcd'
        kill -9 "${init[$name]:-${nspawn[$name]}}"
        wait "${nspawn[$name]}"
        umount "$dir/$name/root"
    done
    find "$cgroup" -depth -type d -delete
}

# on NAME SCRIPT: as root, until a command fails. The machines have no ssh: scp leaves
# its files in /outbox/ADDRESS, and deliver moves them.
on() {
    nsenter --all --target "${init[$1]}" env -i HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin \
        DEBIAN_FRONTEND=noninteractive bash -e -o pipefail -c '
        scp() { to=${*: -1}; to=/outbox/${to//[^0-9.]/}; mkdir -p $to; cp "${@:1:$#-1}" $to; }
        apt-get() { [ $1 = update ] || command apt-get --no-install-recommends "$@"; }
        cd; [ ! -e pawl/env ] || . pawl/env
        '"$2" </dev/null >>"$dir/$1.log" 2>&1
}

deliver() { cp -r "$dir/laptop/root/outbox/10.0.0.${1#n}/." "$dir/$1/root/root"; }

# shows NAME PROPERTY PATTERN: of pawld.service
shows() { on "$1" "[[ \$(systemctl show --value -p $2 pawld) == $3 ]]"; }

boot laptop 100
for n in 1 2 3 4; do
    boot "n$n" "$n"
done

# ---- a cluster ------------------------------------------------------------------
step3='3. Start the members'
configure() { on "$1" "NAME=$1 ADDRESS=10.0.0.${1#n}; $(guide deploy/install.md "$step3" 2)"; }
passes_health_check() { on laptop "$(guide operate/upgrading.md 'Check the restarted member')"; }
result_is() { on laptop "[ \$(pawlctl get app/result --print-value-only) = $1 ]"; }

check "the workstation gets pawl" on laptop "cd $files_dir; $(guide deploy/install.md "${get[@]}")"
check "certificates" on laptop "$(guide deploy/install.md '2. Create the certificates')"
for name in n1 n2 n3; do
    deliver "$name"
    check "$name: installation" configure "$name"
    check "$name: it starts and enables nothing" on "$name" '
        [ ! -e /var/lib/pawl ] && ! systemctl is-enabled pawld pawl-backup.timer'
    check "$name: the start does not wait for other members" on "$name" "$(guide deploy/install.md "$step3" 3)"
    [ "$name" = n3 ] || check "$name: the status names a missing member" \
        shows "$name" StatusText '*waiting*initial-cluster*refused'
done
check "users" on laptop "$(guide deploy/install.md '4. Enable authentication and RBAC')"
check "a fenced write" on laptop "cd pawl; $(guide deploy/install.md '5. Use it')"
check "an old token is rejected" on laptop "($(guide deploy/install.md '5. Use it' 2)) || [ \$? = 7 ]"
check "only the first write was applied" result_is 42
check "app has no other keys" on laptop 'cd pawl
    grep "permission denied" <(pawlctl --cert app.crt --key app.key get a 2>&1)'
check "the status names the leader" until_true shows n1 StatusText '*leader*'
check "the hardening is in effect" on n1 '
    pid=$(systemctl show --value -p MainPID pawld)
    grep -P "^CapBnd:\t0+$" /proc/$pid/status
    grep -P "^Seccomp:\t2" /proc/$pid/status
    [ "$(stat -c %U:%a /var/lib/pawl)" = pawl:700 ]
    ! nsenter --mount --target $pid touch /etc/pawl/new'

# ---- backups --------------------------------------------------------------------
check "a backup" on n1 "$(guide deploy/install.md '6. Check the backup')"
check "the timer starts one" on n2 '
    mkdir /etc/systemd/system/pawl-backup.timer.d
    printf "[Timer]\nOnActiveSec=0\nRandomizedDelaySec=0\nAccuracySec=1ms\n" \
        >/etc/systemd/system/pawl-backup.timer.d/now.conf
    systemctl daemon-reload
    systemctl restart pawl-backup.timer'
check "it is saved" until_true on n2 'pawlctl snapshot status /var/backups/pawl/pawl-*.db'
check "a member has pawl-salvage" on n2 'pawl-salvage --version'

# ---- upgrade, watchdog, exit statuses -------------------------------------------
# The same version: dpkg runs the same scripts for it as for a newer one.
check "the new version" on laptop "cd $files_dir; $(guide operate/upgrading.md "$upgrading")"
upgrade="cd $files_dir; $(guide operate/upgrading.md "$upgrading" 2 | sed 's/ -y/& --reinstall/')"
check "an upgrade restarts the member" on n1 "
    before=\$(systemctl show -p InvocationID pawld)
    $upgrade
    systemctl is-active pawld
    systemctl is-active pawl-backup.timer
    [ \$(systemctl show -p InvocationID pawld) != \$before ]"
check "the cluster is healthy after it" passes_health_check

on n2 'mkdir /etc/systemd/system/pawld.service.d
    printf "[Service]\nWatchdogSec=5\nTimeoutAbortSec=1\n" >/etc/systemd/system/pawld.service.d/short.conf
    systemctl daemon-reload
    systemctl restart pawld
    systemctl kill --signal STOP pawld'
check "the watchdog ends a member that hangs" until_true on n2 \
    'journalctl -u pawld | grep "Watchdog timeout"'
check "it is started again" until_true shows n2 SubState running
check "the cluster is healthy again" passes_health_check

check "a wrong flag fails the start" fails on n2 '
    echo PAWL_ELECTION_TIMEOUT=soon >>/etc/pawl/pawld.env; systemctl restart pawld'
check "there is no restart after it" shows n2 SubState failed
on n2 "sed -i 's|^PAWL_ELECTION.*|PAWL_AUDIT_LOG=/var/log/pawl/new/audit|' /etc/pawl/pawld.env"
check "a missing directory fails the start" fails on n2 'systemctl start pawld'
on n2 'install -d -o pawl /var/log/pawl/new'
check "a restart follows that error" until_true shows n2 SubState running
on n2 'rm -r /etc/systemd/system/pawld.service.d; systemctl daemon-reload'

# ---- replace a machine ----------------------------------------------------------
check "n3 is to be replaced" on laptop "$(guide operate/machines.md 'At a new address')"
deliver n4
check "n4: installation" configure n4
check "n4: start" on n4 "$(guide operate/machines.md 'At a new address' 2)"
check "n3 stops, and is not restarted" until_true shows n3 SubState failed
check "its status says why" shows n3 ExecMainStatus 3
check "the cluster with n4 is healthy" until_true passes_health_check
check "an upgrade starts no member that is stopped" on n3 "
    before=\$(systemctl show -p ExecMainPID pawld)
    $upgrade
    [ \$(systemctl show -p ExecMainPID pawld) = \$before ]"

# ---- restore --------------------------------------------------------------------
restore='Restore a backup'
on laptop 'pawlctl put app/result 43'
for name in n1 n2 n4; do
    cp "$dir"/n1/root/var/backups/pawl/pawl-*.db "$dir/$name/root/root/backup.db"
    check "$name: stop" on "$name" "$(guide operate/machines.md "$restore")"
done
for name in n1 n2 n4; do
    check "$name: restore" on "$name" "$(guide operate/machines.md "$restore" 2 | sed 's/n3=.*3:/n4=https:\/\/10.0.0.4:/')
        $(guide operate/machines.md "$restore" 3)"
done
check "the restored cluster has the old value" until_true result_is 42

# The flags of n2 no longer give the id of the cluster.
on n2 'systemctl stop pawld; rm -r /var/lib/pawl'
check "n2 has lost its data, and joins again" on n2 "$(guide operate/machines.md 'At the same address' 2)"
check "doctor finds no problem there" until_true on n2 "$(guide deploy/install.md 'Troubleshooting')"

# ---- the unit of Debian's etcd --------------------------------------------------
check "etcd.service works with the path of pawld" on n3 '
    useradd --system --user-group --create-home --home-dir /var/lib/etcd etcd
    sed s,/usr/bin/etcd,'"$prefix"'/bin/pawld, $(find /src/etcd -name etcd.service) \
        >/etc/systemd/system/etcd.service
    cp /src/etcd/etc/default/etcd /etc/default
    echo ETCD_LISTEN_CLIENT_URLS=http://localhost:2479 >>/etc/default/etcd
    systemctl start etcd
    pawlctl --endpoints localhost:2479 --command-timeout 1m put a b
    pawlctl --endpoints localhost:2479 member list | grep " n3,"
    test -e /var/lib/etcd/default/member/raft.db'

# ---- purge ----------------------------------------------------------------------
check "purge" on n1 "$(guide operate/machines.md "${remove[@]}")"
check "it stops and removes the service" on n1 '
    [ -z "$(find /etc/systemd /usr/bin /usr/local /etc/pawl -name "*pawl?*")" ]
    ! systemctl is-active pawld pawl-backup.timer'
check "it keeps the data" on n1 'ls /var/lib/pawl/member/state.db /var/backups/pawl/*.db /etc/pawl/server.key'

# ---- only for Debian's packages -------------------------------------------------
[ "$kind" = deb ] || exit 0
check "lintian finds no error" lintian --allow-root --fail-on error build/deb/*.changes

# The bare system has no compiler, so this machine builds against the unpacked files.
builds_example() {
    local root=$dir/library
    dpkg -x build/deb/libpawl1_*.deb "$root" && dpkg -x build/deb/libpawl-dev_*.deb "$root" &&
        cc -o "$dir/leader" examples/leader.c -I"$root/usr/include" \
            "$root"/usr/lib/*/libpawl.so
}
check "a program links with the library" builds_example

embeds_raft() {
    local root=$dir/raft-library
    dpkg -x build/deb/libpawl-raft0.2_*.deb "$root" &&
        dpkg -x build/deb/libpawl-raft-dev_*.deb "$root" && tests/packaging/embed "$root"
}
check "programs in C and C++ run with libpawl-raft" embeds_raft
