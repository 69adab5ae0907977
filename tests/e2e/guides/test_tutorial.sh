#!/usr/bin/env bash
# test_tutorial.sh - runs the commands of docs/start/tutorial.md and the shell session at the top of
# README.md, and compares their output with the output that the documents show.
#
# The commands run in this shell, so that their variables and background jobs persist. The only
# change is that 127.0.0.1 becomes an address of 127/8 that no other test uses.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

host=127.200.$(($$ / 250 % 250)).$(($$ % 250 + 1))
export PAWLCTL_COMMAND_TIMEOUT=100s # for an overloaded machine

clean_up() {
    # shellcheck disable=SC2046 # one word for each job
    kill -9 $(jobs -p) 2>/dev/null
}

# IDs, durations and times differ from run to run, and so does the token of the election. A
# resumed holder may first notice either its expired TTL or its deleted key. Bash reports a killed
# job at an arbitrary moment.
normalize() {
    sed -E '/: line [0-9]+: +[0-9]+ Killed /d
        s/127\.[0-9.]+:/HOST:/g; s/\b[0-9a-f]{12,16}\b/ID/g; s/took = .*/took/
        s/(the lock was lost):.*/\1/
        s/[0-9-]{10}T[0-9:]{8}Z/TIME/g; s/election +[0-9]+/election TOKEN/; s/ +/ /g; s/ $//'
}

# The file "output" takes the place of the terminal, so background jobs keep writing to it.
run() { # FILE: the commands
    : >"$dir/output"
    eval "$(sed "s/127\.0\.0\.1/$host/g" "$1")" >>"$dir/output" 2>&1 </dev/null
}

output_matches() { # FILE: the expected output
    printed=$(<"$dir/output")
    cmp -s <(normalize <"$1") <(normalize <"$dir/output")
}

runs_and_prints() { run "$1"; output_matches "$2"; } # COMMANDS EXPECTED

# A reader takes a few seconds between two blocks. The test instead repeats a block that only
# reads, until it prints what the document shows.
only_reads() { # FILE
    ! grep -qvE '^(cat|tail|pawlctl (endpoint health|locks|--endpoints \S+ get))\b' "$1"
}

# ---- the tutorial ---------------------------------------------------------------
# Each block of commands becomes a file NN.sh, and its output, if it is shown, NN.text.
mkdir "$dir"/{blocks,tutorial,readme}
awk -v to="$dir/blocks" '
    /^<!-- download/, /^<!-- \/download/ { next } # tests/packaging/test_release.sh runs these
    /^```sh$/ { file = sprintf("%s/%02d.sh", to, ++n); next }
    /^```text$/ { file = sprintf("%s/%02d.text", to, n); next }
    /^```$/ { file = "" }
    file != "" { print >file }' docs/start/tutorial.md
require "the first block builds pawl" grep -qx make "$dir/blocks/01.sh"
rm "$dir/blocks/01.sh" # test_begin has put the programs into PATH

cd "$dir/tutorial" || exit
for block in "$dir"/blocks/*.sh; do
    name="tutorial.md: $(head -n 1 "$block")" expected=${block%.sh}.text
    if [ ! -e "$expected" ]; then
        require "$name" run "$block"
        require "$name: no error" prints_no_line 'Error|not found|^pawlctl:' cat "$dir/output"
    elif only_reads "$block"; then
        require "$name" until_true runs_and_prints "$block" "$expected"
    else
        require "$name" runs_and_prints "$block" "$expected"
    fi
done
has_no_jobs() { [ -z "$(jobs -pr)" ]; }
require "tutorial.md: the last block has stopped all processes" until_true has_no_jobs

# ---- README ---------------------------------------------------------------------
# Its commands use the default addresses, which the environment replaces.
export PAWL_LISTEN_CLIENT_URLS=http://$host:2379 PAWL_LISTEN_PEER_URLS=http://$host:2380
export PAWLCTL_ENDPOINTS=$host:2379
cd "$dir/readme" || exit
# shellcheck disable=SC2016 # the backquotes are Markdown
sed -n '/^```console$/,/^```$/{/^```/!p}' "$sources/README.md" >session
sed -n 's/^\$ //p' session >commands
grep -v '^\$ ' session >expected
require "README.md has a shell session" test -s commands -a -s expected
check "README.md: the session prints what it shows" runs_and_prints commands expected
