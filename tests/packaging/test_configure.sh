#!/usr/bin/env bash
# test_configure.sh - configure honours or rejects its options, and ignores none silently.
# `make distcheck` runs it in the unpacked tarball. In a git clone, run autoconf first.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
B=. test_begin # this test runs no program of the build
unset B CFLAGS MAKEFLAGS OUT_PREFIX
cd "$dir" || exit
configure=$sources/configure

for option in --program-{prefix=x-,suffix=-x,transform-name=s/a/b/} --disable-{static,shared} \
    --sysconfdir=/opt/etc --localstatedir=/opt/var; do
    check "$option is rejected" exits_with 1 "error: *${option%%=*}" "$configure" "$option"
done

printf '#!/bin/sh\ncase $* in *-std=c23*) exit 1 ;; esac\nexec cc "$@"\n' >old-cc && chmod +x old-cc
check "a compiler without C23 is named" \
    exits_with 1 "error: *old-cc does not support C23" "$configure" CC="$dir/old-cc"

# The first four options are among those that rpm passes to every configure script.
require "the usual options of a distribution are accepted" capture "$configure" --program-prefix= \
    --disable-dependency-tracking --sysconfdir=/etc --localstatedir=/var --sbindir=/opt/sbin \
    --datadir=/opt/data LIBS=-lm PROTOC="$(command -v protoc)"
check "--sbindir causes a warning" grep -q 'WARNING: --sbindir has no effect' "$dir/printed"
check "directories that were not given cause none" test "$(grep -c 'no effect' "$dir/printed")" = 1

make -n install >commands
check "--datadir has the completion scripts" grep -q ' /opt/data/bash-completion/' commands
check "PROTOC generates the code" grep -qF "$(command -v protoc) -Iproto" commands
for file in pawld pawlctl pawl-salvage libpawl.so libpawl-raft.so; do
    check "$file is linked with LIBS" grep -qE -e "-o [^ ]*/${file}[.0-9]* .* -lm\b" commands
done
