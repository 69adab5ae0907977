#!/usr/bin/env bash
# test_power_cut.sh - the x86-64 tarball's pawld keeps every acknowledged write when its virtual
# machine is killed, and a restore leaves either its marker or all data. The guest has BusyBox, ext4,
# and the kernel of SUITE, the oldest Debian release on the mirrors. It loses its page cache; a
# volatile cache in the disk is not simulated.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
B=. test_begin

suite=${SUITE:-bullseye}
guest=$sources/build/platforms/guest-$suite
tarball=$sources/build/tarballs/pawl-$(cat VERSION)-linux

# apt gets its own lists, as in packaging/tarball/make-sysroot.
download_guest() (
    set -o pipefail
    mkdir -p "$dir"/apt/lists/partial "${guest%/*}" && cd "$dir/apt" || exit
    # shellcheck disable=SC2016 # apt expands these
    apt-get indextargets --no-release-info --format '$(REPO_URI) $(RELEASE)' 'Component: main' |
        awk -v suite="$suite" '$2 ~ /^(bookworm|trixie)$/ && !n++ { print "deb", $1, suite, "main" }' >sources.list
    apt=(-qq -o Dir::State="$PWD" -o Dir::State::Status=/dev/null -o Dir::Cache="$PWD"
        -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts=/dev/null
        -o APT::Architecture=amd64 -o APT::Architectures=amd64 -o APT::Sandbox::User="$(id -un)")
    apt-get "${apt[@]}" update --error-on=any &&
        kernel=$(apt-cache "${apt[@]}" depends linux-image-cloud-amd64 | awk '/Depends:/ { print $2 }') &&
        apt-get "${apt[@]}" download "$kernel" busybox-static &&
        printf '%s\n' ./*.deb | xargs -I {} dpkg-deb --extract {} files && mv files "$guest"
)

create_initramfs() {
    local module
    mkdir -p root/{bin,dev,proc,disk,empty,data,modules} && cp "$guest/bin/busybox" root/bin &&
        tar -xf "$tarball-x86_64.tar.gz" -C root --strip-components 1 --wildcards '*/bin/pawld' || return
    for module in virtio virtio_ring virtio_pci virtio_blk failover net_failover virtio_net overlay; do
        find "$guest" -name "$module.ko" -exec cp {} root/modules \; -printf '/modules/%f\n'
    done >root/modules/order
    # Background writeback is off, so that only a sync saves data. On a volatile overlay, fsync
    # does nothing.
    install /dev/stdin root/init <<'END'
#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t devtmpfs dev /dev
for module in $(cat /modules/order); do insmod "$module"; done
ifconfig lo up
ifconfig eth0 10.0.2.15
echo 0 >/proc/sys/vm/dirty_writeback_centisecs
mount -t ext4 -o commit=3600 /dev/vda /disk
mkdir -p "/disk/$name" /disk/work
sync
if [ "$mode" = unsynced ]; then
    mount -t overlay -o volatile,lowerdir=/empty,upperdir="/disk/$name",workdir=/disk/work none /data
else
    mount --bind "/disk/$name" /data
fi
if [ "$mode" = restore ]; then
    pawld --data-dir /data --restore-from /backup --keep-revisions
else
    pawld --data-dir /data --listen-client-urls http://0.0.0.0:2379 || echo pawld has exited
fi
sleep 3600
END
    (cd root && find . | cpio --quiet -o -H newc) >initramfs
}

boot() { # serve|unsynced|restore DIRECTORY
    rm -f guest.log
    server_start guest qemu-system-x86_64 -m 1G -nographic -no-reboot -kernel "$guest"/boot/vmlinuz-* \
        -initrd "$dir/initramfs" -append "console=ttyS0 quiet panic=-1 mode=$1 name=$2" \
        -drive file=disk,format=raw,if=virtio,cache=unsafe -cpu qemu64,+rdrand \
        -nic "user,model=virtio-net-pci,restrict=on,hostfwd=tcp:$PAWLCTL_ENDPOINTS-:2379"
}

serves_or_has_exited() { grep -qs "pawld has exited" guest.log || quietly pawlctl get k; }

power_on() { # serve|unsynced [DIRECTORY]
    boot "$1" "${2:-data}"
    WAIT_TIMEOUT_S=300 until_true serves_or_has_exited
}

cut_power_in_restore() { # LOG_TEXT DIRECTORY
    boot restore "$2"
    WAIT_TIMEOUT_S=300 until_true grep -qs "$1" guest.log && member_stop "$dir" guest
}

# The values have up to 40 KB, so the writes also cause checkpoints of both WALs.
write_keys() { # PREFIX
    local i value
    for ((i = 0; ; i++)); do
        printf -v value '%0*d' $((i * 7919 % 40000)) "$i"
        [ ! -e stop ] || return 0
        ! quietly pawlctl put "$1/$i" "$value" || printf '%s\t%s\n' "$1/$i" "$value"
    done
}

has_acknowledged() { [ "$(cat "$2".* | wc -l)" -ge "$1" ]; } # N ROUND

cut_power_under_writes() { # N ROUND
    local writer status
    rm -f stop
    for writer in 1 2 3 4; do
        : >"acknowledged/$2.$writer"
        write_keys "$2/$writer" >"acknowledged/$2.$writer" &
    done
    WAIT_TIMEOUT_S=300 until_true has_acknowledged "$1" "acknowledged/$2"
    status=$?
    member_stop "$dir" guest
    touch stop && wait
    return $status
}

# Sets n_lost to the number of acknowledged writes that are missing or wrong.
count_lost() {
    ctl get '' --prefix >stored || return
    n_lost=$(LC_ALL=C sort acknowledged/* | LC_ALL=C comm -23 - <(paste - - <stored | LC_ALL=C sort) | wc -l)
    echo "$n_lost of $(cat acknowledged/* | wc -l) acknowledged writes are lost"
}

cd "$dir" || exit
tar -xf "$tarball-$(uname -m).tar.gz" --strip-components 1 --wildcards '*/bin/pawlctl' || exit
PATH=$dir/bin:$PATH:/usr/sbin
use_endpoints "127.0.0.1:$(free_ports 1)"
mkdir acknowledged
[ -d "$guest" ] || require "the guest's packages are downloaded" download_guest
require "its initramfs is created" create_initramfs
require "its disk is formatted" quietly mkfs.ext4 -O ^orphan_file -E lazy_itable_init=0 disk 1G
require "pawld starts on Linux $(ls "$guest/lib/modules")" power_on serve

for n in 20 300 700; do
    require "the power is cut after $n more writes" cut_power_under_writes $n "round-$n"
    require "pawld starts again" power_on serve
    require "its keys are read" count_lost
    check_equal "it has every acknowledged write" 0 "$n_lost"
done

require "a backup is saved" quietly ctl snapshot save root/backup
member_stop "$dir" guest
require "the guest gets it" create_initramfs
n_unfinished=0
for line in "restore: reading" "copy complete" "restored /backup" "created member"; do
    require "the power is cut when a restore logs '$line'" cut_power_in_restore "$line" "${line//[^a-z]/}"
    require "pawld is started in that directory" power_on serve "${line//[^a-z]/}"
    if [[ $line != created* ]] && grep -q "pawld has exited" guest.log; then
        check "it reports the unfinished restore" grep -q restoring.db guest.log
        n_unfinished=$((n_unfinished + 1))
    else
        require "its keys are read" count_lost
        check_equal "it has all keys of the backup" 0 "$n_lost"
    fi
    member_stop "$dir" guest
done
check "a restore was left unfinished" test $n_unfinished -gt 0

require "the control starts without fsync" power_on unsynced
require "the power is cut" cut_power_under_writes 20 control
require "pawld starts again" power_on serve
require "its keys are read" count_lost
check "the control has lost writes" test "$n_lost" -gt 0
