#!/usr/bin/env bash
# test_architectures.sh - a cluster of both tarballs. The foreign one runs under QEMU.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
B=. test_begin

for arch in x86_64 aarch64; do
    mkdir "$dir/$arch"
    tar -xf "build/tarballs/pawl-$(cat VERSION)-linux-$arch.tar.gz" -C "$dir/$arch" \
        --strip-components 1 || exit
done
cd "$dir" || exit
PATH=$dir/$(uname -m)/bin:$PATH
cat >run <<'END'
#!/bin/sh
# run ARCH PROGRAM ARGUMENT...
program=$1/bin/$2 emulator=qemu-$1
[ "$1" != "$(uname -m)" ] || emulator=
shift 2
exec $emulator "$program" "$@"
END
cat >member <<'END'
#!/bin/sh
exec ./run "${2%-*}" pawld "$@" # the arguments begin with --name ARCH-N
END
chmod +x run member

has_large_alignment() { readelf -Wl "$1" | awk '$1 == "LOAD" { print $NF }' | sort -u | grep -qx 0x10000; }
for program in aarch64/bin/*; do
    check "$program can be loaded with pages of 64 KiB" has_large_alignment "$program"
done

hashes_agree() {
    capture ctl endpoint hashkv --rev "$(revision)" -w json &&
        jq -e 'map(.HashKV.hash) | length == 3 and all and (unique | length) == 1' printed >/dev/null
}
leads() { quietly ctl move-leader "$1" && [ "$(leader_name)" = "$1" ]; }
# hashkv writes state.db, after which the log is compacted.
compact_log() {
    for _ in {1..8}; do
        head -c 1000000 /dev/urandom | quietly ctl put large && quietly ctl endpoint hashkv || return
    done
}

member_flags=(--snapshot-catchup-entries 1)
cluster_up "$dir/member" x86_64-1 aarch64-1 x86_64-2
for pair in "aarch64 x86_64" "x86_64 aarch64"; do
    read -r old new <<<"$pair"
    require "$old leads" until_true leads "$old-1"
    check "its pawlctl makes a fenced write" quietly ./run "$old" pawlctl --command-timeout 100s \
        lock job --ttl 1h -- ./run "$old" pawlctl --command-timeout 100s put --fenced writer "$old"
    member_stop "$dir" "$old-1"
    check "the write survives a failover" at "$new-1" value_is writer "$old"
    require "$new leads" until_true leads "$new-1"
    require "it compacts its log" at "$new-1" compact_log
    member_stop "$dir" x86_64-2 # otherwise this member might send the snapshot
    : >"$old-1.log"
    restart "$old-1"
    check "$old installs a snapshot from $new" until_true logged "$old-1" "installed .*snapshot"
    restart x86_64-2
    check "all members have the same data" until_true hashes_agree

    check "$old saves a backup" \
        quietly at "$old-1" ./run "$old" pawlctl --command-timeout 100s snapshot save "$old.backup"
    mkdir "from-$old"
    cluster_start "$dir/from-$old" true "$new-9" # this only chooses the flags
    sed -i "1c $dir/member" "from-$old/$new-9.command"
    mapfile -t command <"from-$old/$new-9.command"
    check "$new restores it" quietly "${command[@]}" --restore-from "$old.backup"
    member_restart "$dir/from-$old" "$new-9"
    check "and serves its data" at "from-$old" value_is writer "$old"
done

# ---- crash reports ---------------------------------------------------------------------
ulimit -c 0 # for QEMU
for arch in x86_64 aarch64; do
    tar -xf "$sources/build/tarballs/pawl-$(<"$sources/VERSION")-$arch-symbols.tar.gz" --strip-components 1
    build_id=$(readelf -n pawld.debug 2>/dev/null | sed -n 's/.*Build ID: //p')
    until_true quietly at "$arch-1" pawlctl get writer --consistency s
    member_stop "$dir" "$arch-1" SEGV
    cp "$arch-1.log" report.txt
    check "the crash report of $arch has the build ID of its symbols" \
        logged "$arch-1" "build ID $build_id, SIGSEGV in thread main"
    check "the command in CONTRIBUTING.md finds its files and lines" \
        prints_line 'main at .*server/daemon/main\.c:[0-9]+' \
        sh -c "$(guide ../CONTRIBUTING.md 'Read a crash report')"
done
