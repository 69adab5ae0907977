#!/usr/bin/env bash
# test_small_container.sh - three members with 128 MiB each take large puts while
# state.db is locked, a follower is stopped, and snapshots are transferred. The
# kernel enforces the limit, and must not end a member.
#
# Each member has a memory cgroup below that of this script. Without the right to
# create one, or with LIMIT=rlimit, the limit is RLIMIT_DATA.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
# Files in /dev/shm would count as memory of the members.
TMPDIR=$(realpath "${B:-build/release}") test_begin


limit=$((128 << 20))
names=(n1 n2 n3)
groups=/sys/fs/cgroup/memory$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)/${dir##*/}

clean_up() {
    for member in "${names[@]}"; do
        member_stop "$dir" "$member"
        [ ! -d "$groups-$member" ] || until_true rmdir "$groups-$member"
    done
}

make_groups() {
    for member in "${names[@]}"; do
        mkdir "$groups-$member" && echo "$limit" >"$groups-$member/memory.limit_in_bytes" &&
            echo 0 >"$groups-$member/memory.swappiness" || return
    done
}

# The second argument of a member is its name. RLIMIT_DATA counts whole stacks.
if [ "${LIMIT:-}" != rlimit ] && make_groups 2>/dev/null; then
    echo "the limit is that of a cgroup"
    enter="echo \$\$ >'$groups'-\$2/cgroup.procs"
else
    echo "the limit is RLIMIT_DATA"
    enter="ulimit -s 1024 -d $((limit >> 10))"
fi
printf '#!/usr/bin/env bash\n%s && exec "%s" "$@"\n' "$enter" "$build/pawld" >"$dir/pawld"
chmod +x "$dir/pawld"

all_run() { for member in "${names[@]}"; do ! member_has_ended "$dir" "$member" || return; done; }

# Waits until the command succeeds, but not after a member has ended.
succeeds() { ! all_run || "$@"; }
while_all_run() { until_true succeeds "$@" && all_run; }

find_roles() { # sets leader and follower
    for leader in "${names[@]}"; do
        follower=n$((${leader#n} % 3 + 1))
        [ "$(at "$leader" metric etcd_server_is_leader)" != 1 ] || return 0
    done
    false
}

# Nine such values exceed the cache.
head -c 1400000 /dev/urandom >"$dir/value"
put() { quietly at "$leader" pawlctl put "key/$(($1 % 9))" "${@:2}" <"$dir/value"; }

# writers N COMMAND...: three at once call COMMAND NUMBER N times, or until it fails.
writers() {
    local writer i pids=() status=0
    for writer in 0 1 2; do
        for ((i = 0; i < $1; i++)); do
            "${@:2}" $((3 * i + writer)) || exit
        done &
        pids+=($!)
    done
    for writer in "${pids[@]}"; do wait "$writer" || status=1; done
    return "$status"
}
put_briefly() { put "$1" --command-timeout 1s; }
some_put_fails() { ! writers 40 put_briefly && all_run; }

# The compaction keeps the next snapshot small.
all_catch_up() {
    for member in "${names[@]}"; do
        while_all_run quietly at "$member" pawlctl get key/0 --keys-only || return
    done
    while_all_run find_roles && while_all_run quietly at "$leader" pawlctl put small 1 || return
    quietly at "$leader" pawlctl compaction "$(at "$leader" revision)"
    all_run
}
snapshots_installed() { grep -c 'installed a snapshot' "$dir/$follower.log"; }
has_new_snapshot() { [ "$(snapshots_installed)" -gt "$1" ]; }

cluster_start "$dir" "$dir/pawld" "${names[@]}"
check "the cluster starts" while_all_run find_roles
check "the members know their limit" grep -q 'has 128 MiB of memory' "$dir/n1.log"

lock_state "$follower"
check "puts go on while the state.db of a follower is locked" writers 16 while_all_run put
unlock_states
check "that follower catches up" all_catch_up

for member in "${names[@]}"; do lock_state "$member"; done
check "puts fail while all state.db are locked" some_put_fails
unlock_states
check "puts work again afterwards" all_catch_up

before=$(snapshots_installed)
cluster_kill "$dir" "$follower" STOP
check "puts go on while a follower is stopped" writers 8 while_all_run put
cluster_kill "$dir" "$follower" CONT
check "puts go on while it gets a snapshot" writers 8 while_all_run put
check "it installs the snapshot" while_all_run has_new_snapshot "$before"
check "it catches up" all_catch_up

for member in "${names[@]}"; do
    echo "$member: $(grep VmHWM "/proc/$(cat "$dir/$member.pid")/status")"
done
