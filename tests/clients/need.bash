# shellcheck shell=bash
# need.bash - what a client's language needs, for the programs `run` to source.

deps=$(realpath "${BASH_SOURCE[0]%/*}/../../scripts/deps")

is_there() {
    command -v "$1" >/dev/null || [[ $1 == /* && -e $1 ]]
}

# need COMMAND|/FILE PACKAGE...: without it, install these packages of Debian. If that
# is not possible, the client is skipped.
need() {
    local command=$1
    shift
    is_there "$command" && return
    "$deps" "$@" >&2
    is_there "$command" || lacks "$command (Debian: $*)"
}

# need_toolchain COMMAND OPTION: the same for a toolchain of scripts/deps, which also
# replaces one that is too old.
need_toolchain() {
    "$deps" "$2" >&2
    is_there "$1" || lacks "$1 (scripts/deps $2)"
}

# need_python_packages: those of ./requirements.txt, in $PAWL_WORK/venv.
need_python_packages() {
    local python=$PAWL_WORK/venv/bin/python
    need_toolchain python3 --python
    if ! [ -x "$python" ] || ! "$python" -m pip --version >&2; then
        python3 -m venv --clear "$PAWL_WORK/venv" >&2 ||
            lacks "the Python module venv (scripts/deps --python)"
    fi
    "$python" -m pip install -q -r requirements.txt >&2 ||
        lacks "the Python packages of $PWD/requirements.txt"
}

# lacks TEXT: skip the client, because this machine lacks something.
lacks() {
    echo "$1"
    exit 77
}

# need_etcd: exports ETCD and ETCDUTL. Unless they are set, they are built with Go.
need_etcd() {
    local top
    top=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
    if [ -z "${ETCD:-}" ]; then
        make -s -C "$top" build/bench/etcd build/bench/etcdutl >&2 ||
            lacks "Go, to build etcd 3.7; or set ETCD and ETCDUTL"
        ETCD=$top/build/bench/etcd ETCDUTL=$top/build/bench/etcdutl
    fi
    export ETCD ETCDUTL=${ETCDUTL:-etcdutl}
}
