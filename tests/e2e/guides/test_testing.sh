#!/usr/bin/env bash
# test_testing.sh - the commands of docs/develop/testing.md work, on free ports. The tarball has the
# programs of this build, and a function takes the place of docker.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

run() { eval "$(guide develop/testing.md "$@" | sed -E "s/[0-9.]+:2379/$PAWLCTL_ENDPOINTS/g")"; }
use_free_port() { use_endpoints "127.0.0.1:$(free_ports 1)"; }
docker() {
    local arguments=$*
    # shellcheck disable=SC2086 # the flags that follow the image
    case $1 in
    run) pawld --data-dir "$dir/container" ${arguments#* "pawl:$(<VERSION)" } 2>"$dir/container.log" & ;;
    exec) "${@:3}" ;;
    esac
}
export TMPDIR=$dir PAWL_LISTEN_PEER_URLS=http://127.0.0.1:0

mkdir -p "$dir/pawl/bin"
ln -s "$(command -v pawld)" "$(command -v pawlctl)" "$dir/pawl/bin"
tar -czf "$dir/pawl.tar.gz" -C "$dir" pawl
export TARBALL_URL=file://$dir/pawl.tar.gz TARBALL_SHA256
use_free_port
read -r TARBALL_SHA256 _ < <(sha256sum VERSION)
check "a tarball with another checksum is rejected" fails_with FAILED run 'In a CI job'
read -r TARBALL_SHA256 _ < <(sha256sum "$dir/pawl.tar.gz")
require "the right one is unpacked" quietly run 'In a CI job'
check "its pawld is on the path" prints "$dir/tmp." command -v pawld
PAWL_LISTEN_CLIENT_URLS=http://$PAWLCTL_ENDPOINTS check "the job's server starts" run 'In a CI job' 2

use_free_port
require "the container's server starts" run 'In a container on a Mac'
check "it accepts a write" quietly ctl put a b
check "the keys can be deleted" prints_exactly 1 run 'In a container on a Mac' 2
