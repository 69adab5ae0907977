#!/usr/bin/env bash
# test_examples.sh - the examples in C and the commands of README.md do what is
# said there, also after a host and the leader of the cluster are killed.
#
# The shell commands are read from README.md. The C programs are compiled like
# those of a user, with pkg-config and the installed library.
#
# B says where pawld was built (build/release).
set -u
cd "$(dirname "$0")/../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

root=$PWD
pids=()

clean_up() {
    for pid in "${pids[@]}"; do
        kill -9 -- "-$pid" 2>/dev/null # pawlctl's commands end with it
    done
    [ "$failed" -eq 0 ] || tail -n 20 "$dir"/*/output
}

# readme HEADING: the commands of that section of README.md
readme() {
    awk -v heading="### $1" '
        /^```/ { inside = here && /sh$/; next }
        /^#/ && !inside { here = $0 == heading }
        inside' "$root/README.md"
}

# start HOST COMMAND...: in a directory and a process group of its own
start() {
    local host=$1
    shift
    mkdir -p "$dir/$host"
    HOSTNAME=$host setsid env -C "$dir/$host" "$@" >"$dir/$host/output" 2>&1 &
    pids+=($!)
    echo $! >"$dir/$host/pid"
    disown
}

# script FILE: standard input becomes an executable file
script() {
    mkdir -p "$(dirname "$dir/$1")"
    cat >"$dir/$1"
    chmod +x "$dir/$1"
}

last_line_is() { # FILE TEXT
    [ "$(tail -n 1 "$dir/$1" 2>/dev/null)" = "$2" ]
}

has_line() { # FILE TEXT
    grep -qxF -e "$2" "$dir/$1" 2>/dev/null
}

value_is() { # KEY VALUE
    [ "$(pawlctl get "$1" --print-value-only)" = "$2" ]
}

leading_member() {
    pawlctl endpoint status 2>/dev/null | awk -F', ' '$5 == "true" { print "n" NR }'
}

# ---- start everything ---------------------------------------------------------
make -s -o all install B="${B:-build/release}" DESTDIR= PREFIX="$dir/usr" \
    >"$dir/install.log" 2>&1 || exit
PATH=$dir/usr/bin:$PATH
export PKG_CONFIG_PATH=$dir/usr/lib/pkgconfig LD_LIBRARY_PATH=$dir/usr/lib
for example in examples/*.c; do
    # shellcheck disable=SC2046 # several words
    check "$example compiles" cc -std=c11 -Wall -Wextra -Werror "$example" \
        $(pkg-config --cflags --libs pawl) -o "$dir/usr/bin/$(basename "$example" .c)"
    check "$example has at most 20 lines of code" \
        test "$(grep -cvE '^(/\*| \*|#include|$)' "$example")" -le 20
done

cluster_start "$dir" pawld n1 n2 n3
until_true cluster_is_listed "$dir" "$build/pawlctl" 2>/dev/null || exit 1
PAWLCTL_ENDPOINTS=$(cat "$dir/endpoints")
export PAWLCTL_ENDPOINTS
until_true pawlctl put app/config 'workers = 4' >"$dir/start.log" 2>&1 || exit

for host in host1 host2; do
    script "$host/serve-as-primary" <<'END'
#!/bin/sh
echo "$HOSTNAME" >>../primaries
exec sleep 1000
END
    script "$host/follow" <<'END'
#!/bin/sh
echo "$1" >>followed
END
    start "$host" bash -c "$(readme 'Leader election for any service')"
done
script reload/app <<'END'
#!/bin/bash
trap 'cat app.conf >>applied' HUP
cat app.conf >>applied
while :; do
    sleep 1000 &
    wait
done
END
start reload bash -c "$(readme 'Configuration with live reload')"
start config stdbuf -oL config "$PAWLCTL_ENDPOINTS"
start leader1 leader "$PAWLCTL_ENDPOINTS" leader1
until_true value_is worker leader1
start leader2 leader "$PAWLCTL_ENDPOINTS" leader2

until_true test -s "$dir/primaries"
first=$(cat "$dir/primaries")
second=host$((3 - ${first#host}))
check "README: one host serves" test "$first" = host1 -o "$first" = host2
check "README: the other one follows it" \
    until_true last_line_is "$second/followed" "$first"
check "README: the program reads its configuration" \
    until_true last_line_is reload/applied 'workers = 4'
check "config.c reads the configuration" \
    until_true has_line config/output 'app/config = workers = 4'

# ---- the leader of the cluster is killed, and those of both elections ---------
cluster_kill "$dir" "$(leading_member)"
kill -9 -- "-$(cat "$dir/$first/pid")" "-$(cat "$dir/leader1/pid")"
until_true pawlctl put app/config 'workers = 8' >>"$dir/start.log" 2>&1
check "README: the program reads its configuration again" \
    until_true last_line_is reload/applied 'workers = 8'
check "config.c receives the change" \
    until_true last_line_is config/output 'app/config = workers = 8'
large=$(printf '%0140000d' 1)
put_large() {
    printf %s "$large" | pawlctl put app/config
}
until_true put_large >>"$dir/start.log" 2>&1
check "README: a configuration can be larger than an environment variable" \
    until_true last_line_is reload/applied "$large"
check "README: the other host serves" until_true last_line_is primaries "$second"
check "README: it is announced" \
    until_true last_line_is "$second/followed" "$second"
check "leader.c: the next one works" until_true value_is worker leader2

# ---- commands that end --------------------------------------------------------
script usr/bin/make-report <<'END'
#!/bin/sh
echo all is well
END
(cd "$dir" && bash -ec "$(readme 'Locks with fencing tokens')") >"$dir/lock.log" 2>&1
check "README: a guarded write" value_is report 'all is well'
(cd "$dir" && bash -ec "$(readme Backups)") >"$dir/backup.log" 2>&1
check "README: a backup is restored" test -s "$dir/restored.pawl/state.db"
