#!/usr/bin/env bash
# test_tarball.sh - the tarball for this machine, on other systems. Needs root.
#
# SUITES are the Debian releases to try; debootstrap installs them in build/platforms/. The tests
# have their own network, because README's example uses the default ports. SRV records are
# covered by the end-to-end tests of `make check-tarball-e2e`.
# shellcheck disable=SC2016 # the commands in quotes run in another root
cd "$(dirname "$0")/../.." || exit
read -ra suites <<<"${SUITES-bullseye sid}"
if [ "${1:-}" != --isolated ]; then
    for suite in "${suites[@]}"; do
        root=build/platforms/bare-$suite
        [ ! -d "$root" ] || continue
        echo "creating $root"
        rm -rf "$root.new" && mkdir -p "$root.new" &&
            debootstrap --variant=minbase "$suite" "$root.new" >"$root.log" &&
            mv "$root.new" "$root" || exit
    done
    exec unshare --mount --net "tests/packaging/${0##*/}" --isolated
fi
. tests/lib.bash
B=. test_begin
ip link set lo up

top=pawl-$(cat VERSION)-linux-$(uname -m)
tar -xf "build/tarballs/$top.tar.gz" -C "$dir" || exit
cd "$dir" || exit
PATH=$dir/$top/bin:$PATH

# ---- the files -------------------------------------------------------------------------
for file in lib/systemd/system/pawld.service share/man/man{1/pawlctl.1,8/pawld.8} \
    share/bash-completion/completions/pawlctl share/doc/pawl/licenses/{LGPL-2.1,libc6} \
    share/doc/pawl/{COPYING,README.md,examples/{alerts.yml,grafana.json}}; do
    check "it has $file" test -s "$top/$file"
done
check "it has every guide that a program names" capture "$sources/tests/packaging/check-guides" "$top"
check "its guides have no dead link" capture "$sources/tests/packaging/check-links" "$top/share/doc/pawl"
openssl=$(jq -r '.components[] | select(.name == "openssl").version' "$top"/share/doc/pawl/sbom.*)
check "the SBOM has the version of the linked OpenSSL" \
    grep -qzxF "${openssl%%-*}" "$top/bin/pawld"
for program in "$top"/bin/*; do
    check "$program needs no library" prints_no_line 'NEEDED|INTERP' readelf -Wdl "$program"
    for property in 'NOW PIE' GNU_RELRO 'GNU_STACK.* RW '; do
        check "it has $property" prints_line "$property" readelf -Wdl "$program"
    done
    mkdir alone && cp "$program" alone/program
    check "it runs alone" prints "$(<"$sources/VERSION")" chroot alone /program --version
    rm -r alone
done

# ---- README's first example ------------------------------------------------------------
# in_root ROOT SCRIPT runs the script as an ordinary user. Its processes end with it.
in_root() {
    rm -rf "${1:?}/home/user" && install -d -o 1234 "$1/home/user" && mkdir -p "$1/proc" &&
        install -D -t "$1/usr/local/bin" "$top"/bin/* &&
        timeout -s KILL 120 unshare --pid --kill-child --mount sh -ec 'mount -t proc proc "$0/proc"
            exec chroot --userspec 1234:1234 "$0" env -i PATH=/usr/local/bin:/usr/bin:/bin \
                sh -ec "cd /home/user; $1"' "$1" "$2"
}
example=$(sed -n '/^\$ pawld /,/^```/{/^```/q;p}' "$sources/README.md")
example_works() {
    [ -n "$example" ] &&
        prints_exactly "$(grep -v '^\$' <<<"$example")" in_root "$1" "$(sed -n 's/^\$ //p' <<<"$example")"
}

mkdir -p busybox/{bin,dev,etc} && cp "$(command -v busybox)" busybox/bin/ &&
    chroot busybox /bin/busybox --install -s /bin && install -m 666 /dev/null busybox/dev/null || exit
# Debian builds BusyBox without this applet.
install /dev/stdin busybox/bin/printenv <<<$'#!/bin/sh\nenv | sed -n "s/^$1=//p"'
check "README's example works in an empty root with BusyBox" example_works busybox
for suite in "${suites[@]}"; do
    check "it works on Debian $suite" example_works "$sources/build/platforms/bare-$suite"
done

# ---- users and locales -----------------------------------------------------------------
start='pawld 2>log & pawlctl --command-timeout 100s put grüße "$(printf "\033")" >out'
get="$start; LC_ALL=de_DE.UTF-8 pawlctl get grüße"
check "UTF-8 is printed without a locale" prints '"grüße"' in_root busybox "$get -w fields"
check "a table escapes it" prints_line 'gr\\xc3.*e +\\x1b' in_root busybox "$get -w table"
for suite in "${suites[@]}"; do
    check "a table shows it with the locale files of Debian $suite" \
        prints_line 'grüße +\\x1b' in_root "$sources/build/platforms/bare-$suite" "$get -w table"
done
check "a user who is not in /etc/passwd is shown as a number" \
    prints 1234@ in_root busybox "$start; pawlctl lock a -- pawlctl locks"
echo ann:x:1234:1234::/:/bin/sh >busybox/etc/passwd
check "other users are shown by name" \
    prints ann@ in_root busybox "$start; pawlctl lock a -- pawlctl locks"

# ---- the host's modules ----------------------------------------------------------------
# The host's real modules may or may not crash a static program, so no attempt to load one is
# allowed.
loads_nothing() { # SCRIPT
    strace -f -qq -e trace=openat,chroot -o trace chroot busybox /bin/sh -c "$1" &&
        sed -i '1,/chroot(/d' trace && grep -q /etc/ trace && ! grep -E '\.so(\.|")|openssl\.cnf' trace
}
cat >busybox/etc/nsswitch.conf <<'END'
passwd: sss systemd files
hosts: mdns4_minimal [NOTFOUND=return] resolve [!UNAVAIL=return] files myhostname dns
END
echo '127.0.0.1 db.test' >busybox/etc/hosts
install -D /dev/stdin busybox/usr/lib/ssl/openssl.cnf <<'END'
config_diagnostics = 1
openssl_conf = init
[init]
providers = providers
alg_section = algorithms
[providers]
fips = fips
[fips]
activate = 1
[algorithms]
rh-allow-sha1-signatures = yes
default_properties = fips=yes
END
export OPENSSL_CONF=/usr/lib/ssl/openssl.cnf
quietly pawlctl cert all db.test || exit
chmod 644 server.key && cp ca.crt server.{crt,key} busybox/ && mkdir -p "busybox$dir"
server_start tls chroot busybox /usr/local/bin/pawld --data-dir "$dir/tls" --cert-file server.crt \
    --key-file server.key --listen-client-urls https://db.test:2379
ctl='/usr/local/bin/pawlctl --endpoints https://db.test:2379'
check "pawld and pawlctl ignore a foreign nsswitch.conf and openssl.cnf" \
    loads_nothing "$ctl --cacert ca.crt --command-timeout 100s lock a -- true"

# ---- the host's CAs --------------------------------------------------------------------
check "without a CA bundle, the server is not trusted" fails_with "unknown CA" in_root busybox "$ctl get k"
for bundle in ssl/certs/ca-certificates.crt pki/tls/certs/ca-bundle.crt ssl/{cert,ca-bundle}.pem \
    pki/ca-trust/extracted/pem/tls-ca-bundle.pem; do
    rm -rf busybox/etc/{pki,ssl}
    install -D -m 644 ca.crt "busybox/etc/$bundle"
    check "the CAs of /etc/$bundle are trusted" in_root busybox "$ctl --command-timeout 100s get k"
done
check "SSL_CERT_FILE replaces them" \
    fails_with "unknown CA" in_root busybox "SSL_CERT_FILE=/dev/null $ctl get k"
