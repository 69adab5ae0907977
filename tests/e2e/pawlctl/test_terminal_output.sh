#!/usr/bin/env bash
# test_terminal_output.sh - stored escape sequences never reach a terminal.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cluster_up pawld n1
evil=$'a\e[2J'
lease=$(ctl lease grant 3600 | cut -d ' ' -f 2)
lease=$(printf %x "0x$lease") # a lock key has no leading zeros
require "the data is stored" quietly eval "ctl put '$evil' '$evil' --lease $lease &&
    ctl put '$evil/$lease' '$evil' --lease $lease && ctl guard add 'g$evil/' '$evil' &&
    ctl role add r && ctl role grant-permission r read '$evil'"

at_terminal() {
    python3 -c 'import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) != 0)' \
        pawlctl --command-timeout 100s "$@" </dev/null
}
is_escaped() { capture at_terminal "$@" && [[ $printed == *'a\x1b[2J'* && $printed != *$'\e'* ]]; }

while read -ra words; do
    check "${words[*]}" is_escaped "${words[@]}"
done <<END
get a --prefix
get a --prefix --keys-only
get a --prefix --print-value-only
get a --prefix -w fields
get a --prefix -w table
guard list
lease timetolive $lease --keys
locks
history a --prefix
role get r
END
check "output to a pipe is exact" prints_exactly "$evil"$'\n'"$evil" ctl get "$evil"
check "del --prev-kv" is_escaped del "$evil" --prev-kv
quietly ctl put $'two\nlines' $'é\n\t\\x'
check "a value that is text is not changed, but a key stays on one line" \
    prints_exactly $'two\\x0alines\r\né\r\n\t\\x\r' at_terminal get two --prefix

csi=$'\xc2\x9b' # U+009B has the same effect as ESC [
check "an error escapes the reason for a break" fails_with 'a\xc2\x9b2J' ctl lock job --ttl 1h -- \
    sh -c "pawlctl --command-timeout 100s lock-break job --reason a${csi}2J >/dev/null; sleep 100"
quietly ctl put "c${csi}2J" ''
quietly ctl put cé ''
check "completion does not offer such a key" until_true prints_exactly cé pawlctl __complete get c
