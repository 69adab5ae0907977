#!/usr/bin/env bash
# test_shared_process.sh - libpawl shares a process with its application, as libpawl.3 says.
# main_host.c is that application.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

# shellcheck disable=SC2046 # several words
require "the application compiles" cc -I. $(sanitizer_flag) -o "$dir/host" tests/e2e/api/main_host.c \
    $(pkg-config --cflags --libs libcrypto) -Wl,-rpath,"$(pkg-config --variable=libdir libcrypto)" -ldl
host() { LD_LIBRARY_PATH=$build${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH} "$dir/host" "$@"; }

cluster_use_tls "$dir" || exit
cluster_up pawld n1
cluster_enable_auth || exit

check "an exit handler connects, writes and releases a lock" \
    prints_exactly $'put: OK\nreleased' host exit
disable_leak_check # OpenSSL frees only part of a handle after its shutdown
if pkg-config --atleast-version=4 libcrypto; then
    check "OpenSSL 4 does not shut down in an exit handler" prints_exactly $'put: OK\nreleased' host cleanup
else
    check "after OpenSSL's shutdown, only new connections and handles fail" \
        exits_with 0 'put: *OpenSSL has been shut down*open: *OpenSSL has been shut down*released' \
        host cleanup
fi
check "130 handles use no BIO type" prints_exactly "BIO types used: 0" host handles
check "a successful call leaves no error in OpenSSL's queue" \
    prints_exactly $'error after open: 0\nput: OK\nerror after put: 0' host errors
check "neither does a failed handshake" exits_with 0 'unknown CA*error after put: 0' host rejected
check "dlclose() keeps the code for the threads of DNS lookups" prints_exactly kept host unload

unreturnable='BIO_get_new_index|CRYPTO_get_ex_new_index|pthread_key_create|(__register|pthread)_atfork'
unreturnable+='|(__cxa_|OPENSSL_)?atexit|sigaction|signal|evthread_.*|event_set_.*|event_enable_.*'
check "the library calls no function that takes process-wide state" \
    prints_no_line " ($unreturnable)(@|$)" nm -Du "$build/libpawl.so.1"

# The gate runs the tests on Debian 12, so the oldest supported versions must be the ones there.
if grep -qx VERSION_CODENAME=bookworm /etc/os-release; then
    for module in libssl libevent_core libnghttp2 libprotobuf-c; do
        oldest=$(sed 's/\\-/-/g' client/c/libpawl.3 | grep -oP "\b$module \K[0-9.]+")
        check "libpawl.3 names Debian 12's version of $module" \
            prints_line "^${oldest:-none}([.-]|$)" env -u PKG_CONFIG_PATH pkg-config --modversion "$module"
    done
fi
