#!/usr/bin/env bash
# test_pasting.sh - a block of commands in the guides stops at its first failure, and leaves the
# shell running. Each block is pasted once for each of its steps, and that step fails. No real
# program runs: other tests show what the commands do.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

# These blocks show commands to try one by one, or a program. No failure in them harms data.
examples=(
    'exactly-once.md: How to use it'
    'history.md: View and undo changes'
    'kubernetes.md: Install 3'
    'lock-protocol.md: curl'
    'proxies.md: Unix sockets'
    'recipes.md: A prefix as a configuration file'
    'recipes.md: Configuration with live reload'
    'recipes.md: Leader election for any service'
    'testing.md: In a CI job 2'
    'tinylock.md: Run it'
)

# Each block becomes a file "DOCUMENT: HEADING", with " 2" for the second one of a section.
# Output to another directory goes to a file of the test instead.
mkdir "$dir"/{blocks,home}
touch "$dir/home/backup.db" # a block reads it as standard input
awk -v to="$dir/blocks" '
    /^<!-- download/ { heading = "download in " heading }
    /^<!-- \/download/ { sub("download in ", "", heading); n = 0 }
    /^ *```/ && !is_open { is_open = 1; is_sh = /sh$/; n++; next }
    /^ *```/ { is_open = 0; next }
    !is_open && /^#/ { heading = substr($0, length($1) + 2); gsub("/", " ", heading); n = 0 }
    is_open && is_sh {
        name = FILENAME ": " heading (n > 1 ? " " n : "")
        sub(".*/", "", name)
        gsub(/> *("[^"]*"|[^ ]*\/[^ ;"\047]*)/, ">output")
        print >(to "/" name)
    }' README.md SECURITY.md docs/*.md docs/{start,develop,deploy,operate,recover,about,internals}/*.md

# Each command is a step, which writes a line to the file `steps`. Step number $FAILING fails.
cat >"$dir/stubs.bash" <<'END'
step() {
    local input=() steps
    # The input ends when the previous command of a pipeline has ended, so the order is fixed.
    mapfile -t input
    if [[ ${input[*]} == *FAILURE* ]]; then
        builtin echo FAILURE
        [[ $1 == grep || "$1 $2" == 'jq -e' ]] && return 1 # they find nothing
        return 0
    fi
    builtin echo "$1 $2" >>steps
    mapfile -t steps <steps
    [ "${#steps[@]}" != "$FAILING" ] || { builtin echo FAILURE && return 1; }
}
command_not_found_handle() { step "$@"; }
for name in . cd echo printf ./configure ../pawl/configure scripts/{conda-make,deps}; do
    eval "$name() { step $name \"\$@\"; }"
done
for name in base64 head mktemp nproc sort uname ./app; do # these do not fail, or run in the background
    eval "$name() { :; }"
done
END

paste() { # BLOCK FAILING: succeeds if the shell goes on after the block
    : >"$dir/home/steps"
    # The limit ends a block that loops forever.
    timeout 300 env -i -C "$dir/home" HOME="$dir/home" PATH=/nonexistent FAILING="$2" FILE=a "$BASH" -c \
        "$(<"$dir/stubs.bash")"$'\n'"$(<"$dir/blocks/$1")"$'\nwait; exit 77' </dev/null >/dev/null
    [ $? = 77 ] || ! echo "the shell has ended"
}

stops_at_each_failure() { # BLOCK
    local all steps i
    paste "$1" 0 || return
    mapfile -t all <"$dir/home/steps"
    for ((i = 1; i <= ${#all[@]}; i++)); do
        paste "$1" $i || return
        mapfile -t steps <"$dir/home/steps"
        [ ${#steps[@]} = $i ] || ! echo "'${steps[i]}' runs after '${all[i - 1]}' has failed" || return
    done
}

for block in "${examples[@]}"; do
    check "$block is only an example" rm "$dir/blocks/$block"
done
rm "$dir"/blocks/tutorial.md:* # they work in a temporary directory, and some must fail
for block in "$dir"/blocks/*; do
    check "${block##*/}" stops_at_each_failure "${block##*/}"
done
