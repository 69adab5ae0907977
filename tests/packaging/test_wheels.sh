#!/usr/bin/env bash
# test_wheels.sh - an ordinary user runs pytest with only the two wheels and their dependencies, on
# a minimal Debian with Python. Needs root, `make tarballs` and `scripts/deps --channels`.
# shellcheck disable=SC2016 # the commands in quotes run in another root
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
B=. test_begin

root=$dir/root
tarball=build/tarballs/pawl-$(cat VERSION)-linux-$(uname -m).tar.gz
mkdir -p "$root"/{library,programs} "$dir/again"
require "a minimal system" capture tests/packaging/make-bare "$root"
require "the Python that the library requires" \
    capture micromamba create -y -p "$root/opt/python" -c conda-forge "python=$(<.python-version)"
require "the wheel of the programs" capture packaging/make-wheel "$tarball" "$root/programs"
quietly packaging/make-wheel "$tarball" "$dir/again"
check "a second build is identical" diff -r "$root/programs" "$dir/again"
python3 -m venv "$dir/venv"
require "the wheels of the library and of pytest" \
    capture "$dir/venv/bin/pip" wheel --wheel-dir "$root/library" ./client/python pytest

as_user() { # SCRIPT
    unshare --pid --fork --mount-proc="$root/proc" chroot --userspec 1234:1234 "$root" \
        env -i HOME=/home/user PATH=/opt/python/bin:/usr/bin sh -ec "cd; $1"
}
install -d -o 1234 "$root/home/user"
cat >"$root/home/user/test_lock.py" <<'END'
def test_fenced_write(pawl_client):
    with pawl_client.lock("report") as lock:
        lock.put("reports/today", "done")
    assert [change.text for change in pawl_client.history("reports/today")] == ["done"]
END

# apt itself needs some of pawl's libraries, such as OpenSSL.
check "the system lacks a compiler and pawl's other libraries" \
    prints_no_line 'bin/(cc|gcc|clang)$|lib(event|nghttp2|protobuf|json-c|yaml).*\.so' find "$root/usr"
require "pip installs the library" \
    capture as_user 'python3 -m venv venv; venv/bin/pip install --no-index /library/*'
check "the test fails without the programs" fails_with 'pawld was not found' as_user venv/bin/pytest
require "pip installs the programs" capture as_user 'venv/bin/pip install --no-index /programs/*'
check "the test passes" exits_with 0 '1 passed' as_user '. venv/bin/activate; pytest'
check "it also passes if the environment is not activated" exits_with 0 '1 passed' as_user venv/bin/pytest
check "a pawld in PATH has precedence" fails_with 'pawld did not start' \
    as_user 'mkdir own; ln -s /bin/false own/pawld; PATH=$PWD/own venv/bin/pytest'
for program in pawld pawlctl pawl-salvage; do
    check "$program is in PATH" capture as_user ". venv/bin/activate; $program --version"
    check "it is the tarball's" \
        cmp "$root/home/user/venv/bin/$program" <(tar -xOf "$tarball" --wildcards "*/bin/$program")
done
for file in licenses/{NOTICE,LGPL-2.1,libssl} sboms/sbom.cdx.json; do
    check "$file is installed" capture as_user "ls venv/lib/*/site-packages/*.dist-info/$file"
done
