#!/usr/bin/env bash
# test_library_updates.sh - packaging/tarball/check-updates reports the security updates that a
# release lacks. apt reads two local archives, and a script takes the place of gh.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
if ! type apt-get dpkg-parsechangelog &>/dev/null; then
    echo "skipped: security updates of libraries: apt or dpkg-dev is not installed"
    exit
fi

cp packaging/tarball/{check-updates,not-affected.txt} "$dir"
cd "$dir" || exit
mkdir -p Debian{,-Security} debian etc/{apt.conf,preferences}.d lists/partial pawl
touch debian/changelog
printf "deb-src [trusted=yes] copy:$dir/%s ./\n" Debian{,-Security} >etc/sources.list
cat >apt.conf <<END
Dir { Etc "$dir/etc"; Cache "$dir"; State "$dir"; State::Status "/dev/null"; };
APT::Sandbox::User "$(id -un)";
END
install /dev/stdin gh <<'END'
#!/bin/sh
if [ "$2" = list ]; then cat releases; else tar -cz pawl; fi
END
export APT_CONFIG=$dir/apt.conf PATH=$dir:$PATH

checksum() { echo " $(sha256sum <"$1" | cut -c -64) $(stat -c %s "$1") ${1##*/}"; } # FILE

# Only the newest upload stays in an archive.
upload() { # ARCHIVE VERSION SUITE CHANGE
    local file=$1/zlib_${2#*:}.debian.tar.gz older
    older=$(<debian/changelog)
    printf 'zlib (%s) %s; urgency=low\n\n  * %s\n\n -- A <a@example.test>  %s\n\n%s\n' \
        "${@:2}" "$(date -R)" "$older" >debian/changelog
    tar -czf "$file" debian
    printf 'Package: zlib\nBinary: zlib1g\nVersion: %s\nChecksums-Sha256:\n%s\n' \
        "$2" "$(checksum "$file")" | set_index "$1"
}

set_index() { # ARCHIVE
    cat >"$1/Sources"
    printf 'Label: %s\nVersion: 13\nDate: %s\nSHA256:\n%s\n' \
        "$1" "$(date -Ru)" "$(checksum "$1/Sources")" >"$1/Release"
}

release() { # DEBIAN PACKAGE VERSION
    echo v1 >releases
    printf '{"components": [{"type": "operating-system", "name": "debian", "version": "%s"},
        {"type": "library", "name": "%s", "version": "%s"}]}' "$@" >pawl/sbom.cdx.json
}

nightly() { rm -f lists/_* ./*.bin && apt-get -qq update && ./check-updates; }
passes() { exits_with 0 'no unreviewed security update' nightly; }
reports() { exits_with 1 "security update: zlib $1 " nightly; }
other=$'Package: other\nBinary: other\nVersion: 1'

set_index Debian-Security <<<"$other"
upload Debian 1:1-7 unstable 'Fix CVE-2020-1.'
check "an error of gh fails the check" fails_with releases nightly
touch releases
check "it passes before the first release" exits_with 0 'no release' nightly
release 12 zlib 1:1-7
check "it fails with the lists of another version of Debian" fails_with "Debian 12's" nightly
release 13 unknown 1
check "it fails for an unknown package" fails_with 'does not know' nightly
release 13 zlib 1:1-7
check "a release with current libraries passes" passes
upload Debian 1:1-8 trixie 'Fix a typo.'
check "an update without a security fix passes" passes

upload Debian-Security 1:1-9 trixie-security 'Fix an overflow.'
check "a security update is reported" reports 1:1-9
set_index Debian-Security <<<"$other"
upload Debian 1:1-10 trixie 'Fix another typo.'
check "it is still reported after it has moved into a point release" reports 1:1-10

printf '%s\n' 'zlib 1:1-9' 'other 1:1-9 It is not used.' >>not-affected.txt
check "a record without a reason, or for another package, does not count" reports 1:1-10
echo 'zlib 1:1-9 pawl does not call that function.' >>not-affected.txt
check "an update that is recorded as harmless passes" passes
upload Debian 1:1-11 trixie 'Fix CVE-2020-2.'
check "a later fix is reported, even if only a point release has it" reports 1:1-11
release 13 zlib 1:1-11
check "a new release with that fix passes" passes
