# shellcheck shell=bash
# go.bash - what the clients in Go have in common; for their `run` to source.

# shellcheck source=tests/clients/need.bash
. "${BASH_SOURCE[0]%/*}/need.bash"

# go_prepare all|MODULE: ends the client as skipped if this machine cannot build it.
go_prepare() {
    need_toolchain go --go
    go mod download "$@" >&2 || lacks "go cannot download its modules"
}

# From what a test program prints with -test.v to lines "ok NAME" and "not ok
# NAME: why", one for each test without subtests. The reason is the last message
# before the verdict.
go_results() {
    awk '
    function name(s) { gsub(/_/, " ", s); return s }
    /^ *[A-Za-z0-9_]+\.go:[0-9]+: / { sub(/^ */, ""); why[test] = $0 }
    /^=== (RUN|CONT|NAME) / {
        test = $3
        parent = $3
        while (sub(/\/[^\/]*$/, "", parent)) { inner[parent] = 1 }
    }
    /^ *--- PASS: / && !inner[$3] { print "ok " name($3) }
    /^ *--- FAIL: / && !inner[$3] { print "not ok " name($3) ": " why[$3] }
    /^ *--- FAIL: / && inner[$3] && why[$3] { print "not ok " name($3) ": " why[$3] }
    /^ *--- SKIP: / { print "left out: " name($3) ": " why[$3] }
    /^panic: / { print "not ok " name(test) ": " $0 }
    { fflush() }'
}
