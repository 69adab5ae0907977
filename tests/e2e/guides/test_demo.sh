#!/usr/bin/env bash
# test_demo.sh - `make demo` does what README says: three servers, a leader
# killed with -9, what was written before is read after, the lock goes to the
# next in line with a higher token, the old token is rejected.
set -o pipefail
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

clean_up() {
    for demo in "$dir"/pawl-demo.*; do
        [ -d "$demo" ] && scripts/demo --clean "$demo"
    done
}

# after MARK PATTERN: the output has the pattern somewhere after the mark.
after() {
    sed "1,/$1/d" "$dir/output.log" | grep -qE "$2"
}

servers() {
    pgrep -c -f "pawld .*$dir/" || true
}

TMPDIR=$dir scripts/demo >"$dir/output.log" 2>&1
check "the demo ends well" test $? -eq 0
cat "$dir/output.log"
check "every server reads what one took" \
    test "$(sed '/^# a worker/,$d' "$dir/output.log" | grep -c '^blue$')" -eq 2
check "there is a new leader after kill -9" after '^\$ kill -9' ' true '
check "the value outlives the leader" after '^\$ kill -9' '^blue$'
check "the retried increment has the first one's revision" \
    test "$(grep '^{"header"' "$dir/output.log" | grep -o '"revision":"[0-9]*"' |
        uniq -c | awk '{ print $1 }')" = 2
check "the watch outlives the leader" after '^\$ kill -9' '^colour is green$'
check "the lock goes to the next in line" after '^\$ kill -STOP' '^worker B holds'
check "the old token is rejected" after 'put report by-A' '^Error: .*fencing token'
check "the rejected write left nothing" after 'put report by-A' '^by-B$'
check "the second candidate is elected" after '^\$ kill [0-9]' '^worker host2 holds primary/'
check "three servers go on" test "$(servers)" -eq 3
scripts/demo --clean "$dir"/pawl-demo.*
check "cleaning up ends them" test "$(servers)" -eq 0
check "cleaning up removes the data" test ! -e "$dir"/pawl-demo.*

# The demo chooses its ports like all shell tests, which run in parallel.
check "parallel scripts never get the same port" \
    test "$({ free_ports 400 & free_ports 400; } | sort -u | wc -l)" -eq 800
