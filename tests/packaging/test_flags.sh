#!/usr/bin/env bash
# test_flags.sh - builds libpawl and libpawl-raft with the flags that Ubuntu and Fedora use for
# their packages. A program must then link and run with each static and each shared library.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
mkdir -p "${B:-build/release}" # test_begin needs the directory, but this test no program in it
test_begin

# These are the flags of Ubuntu 24.04 and Fedora 40, without those that depend on the
# architecture or on Red Hat's spec files.
declare -A cflags=(
    [ubuntu]="-g -O2 -fno-omit-frame-pointer -flto=auto -ffat-lto-objects -fstack-protector-strong
              -fstack-clash-protection -Wformat -Werror=format-security -Wdate-time
              -D_FORTIFY_SOURCE=3"
    [fedora]="-O2 -flto=auto -ffat-lto-objects -fexceptions -g -grecord-gcc-switches -pipe -Wall
              -Werror=format-security -Wp,-U_FORTIFY_SOURCE,-D_FORTIFY_SOURCE=3
              -Wp,-D_GLIBCXX_ASSERTIONS -fstack-protector-strong -fasynchronous-unwind-tables
              -fstack-clash-protection -fno-omit-frame-pointer"
)
declare -A ldflags=(
    [ubuntu]="-Wl,-Bsymbolic-functions -flto=auto -ffat-lto-objects -Wl,-z,relro"
    [fedora]="-Wl,-z,relro -Wl,--as-needed -Wl,-z,pack-relative-relocs -Wl,-z,now -Wl,--build-id=sha1"
)

cat >"$dir/libpawl.c" <<'END'
#include "client/c/pawl.h"
int main(void) { return pawl_status_text(PAWL_OK)[0] == '\0'; }
END
cat >"$dir/libpawl-raft.c" <<'END'
#include "raft/raft.h"
int main(void) { return raft_status_text(RAFT_OK)[0] == '\0'; }
END
read -ra dependencies < <(sed -nE 's/^(LIBPAWL|RAFT)_PKGS := //p' Makefile | xargs pkg-config --libs)

links_and_runs() { # LIBRARY
    local name=${1##*/}
    gcc -I. -o "$dir/program" "$dir/${name%%.*}.c" "$1" "${dependencies[@]}" -lresolv &&
        LD_LIBRARY_PATH=${1%/*} "$dir/program"
}

for system in ubuntu fedora; do
    out=${OUT_PREFIX:-}build/$system
    require "$system: the libraries are built" capture make libraries B="$out" CC=gcc WERROR= \
        CFLAGS="${cflags[$system]//$'\n'/}" LDFLAGS="${ldflags[$system]}"
    for library in "$out"/libpawl{,-raft}.{a,so.*}; do
        check "$system: a program runs with ${library##*/}" capture links_and_runs "$library"
    done
done
