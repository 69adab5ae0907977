#!/usr/bin/env bash
# test_hangup.sh - a job in the background of an interactive shell, whose terminal is closed.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

clean_up() { cat "$dir"/*.worker | xargs kill; } 2>/dev/null

cluster_up pawld n1
cd "$dir" || exit
# The worker has its own process group, so only pawlctl can signal it.
cat >job <<'END'
trap 'touch "$1.reloaded"' HUP
timeout 600 sh -c 'echo $$ >"$0.worker"; exec sleep 600' "$1" &
while ! wait; do :; done
END
cat >terminal.py <<'END'
import os, pty, signal, sys, time

def wait_for(suffix):
    while not os.path.exists(f"{name}.{suffix}"):
        time.sleep(0.05)

name, line = sys.argv[1:]
shell, terminal = pty.fork()
if shell == 0:
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    os.execlp("env", "env", "HISTFILE=", "bash", "--norc", "-i")
os.write(terminal, line.encode() + b"\n")
wait_for("worker")
if name == "signal-first":
    os.write(terminal, b"kill -HUP $!; disown; touch signal-first.disowned\n")
    wait_for("reloaded")
    wait_for("disowned")
os.close(terminal)
os.wait()
END
close_terminal_of() { # NAME [SHELL_COMMAND]
    timeout 100 python3 terminal.py "$1" \
        "pawlctl --command-timeout 100s lock $1 --ttl 1h -- bash job $1 & ${2:-}"
}

for order in close-first signal-first; do
    require "$order: the terminal is closed" close_terminal_of "$order"
    check "$order: the job ends, and its lock is released" quietly ctl lock "$order" --timeout 60 -- true
done

require "the terminal of a disowned job is closed" close_terminal_of disowned 'echo $! >pid; disown'
check "the job keeps its lock" fails quietly ctl lock disowned --timeout 10 -- true
kill -HUP "$(cat pid)"
check "a later SIGHUP is a reload" until_true test -e disowned.reloaded
check "which spares the worker" kill -0 "$(cat disowned.worker)"
