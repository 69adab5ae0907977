#!/usr/bin/env bash
# test_hardening.sh - pawld gives up what it does not need: other users cannot read
# its files, it leaves no core dump, and the systemd unit is valid.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

# ---- a running member -----------------------------------------------------------
umask 000
cluster_up pawld n1
until_true pawlctl put k secret >"$dir/client.log" 2>&1 || exit
pawlctl snapshot save "$dir/backup.db" >>"$dir/client.log"
check "it can gain no privileges" \
    grep -qE '^NoNewPrivs:\s+1$' "/proc/$(cat "$dir/n1.pid")/status"
check "only its user reads its files and backups" \
    prints_exactly '' find "$dir/n1.data" "$dir/backup.db" -perm /077
cluster_stop "$dir"
umask 022

# ---- core dumps -----------------------------------------------------------------
# dumps COMMAND...: it is aborted as soon as it has written a line. Is there a dump?
dumps() {
    (cd "$dir" && ulimit -c unlimited && perl -e '
        my $pid = open(my $out, "-|") // die;
        if (!$pid) { open(STDERR, ">&STDOUT"); exec @ARGV or die }
        <$out>;
        kill ABRT => $pid;
        waitpid $pid, 0;
        exit(!($? & 128));' "$@")
}
mapfile -t command <"$dir/n1.command"
if dumps sh -c 'echo; read -r _ </dev/zero'; then
    check "a core dump is possible with --core-dumps" \
        dumps "${command[@]}" --core-dumps
    check "there is no core dump without it" fails dumps "${command[@]}"
else
    echo "skipped: core dumps: this machine creates none"
fi

# ---- the unit -------------------------------------------------------------------
make -s install-units DESTDIR= UNITDIR="$dir/units" BINDIR="$build"
check "the units need no user namespace, which hardened hosts disable" \
    prints_no_line '^PrivateUsers=' cat "$dir"/units/*.service
if command -v systemd-analyze >/dev/null; then
    systemd-analyze verify --man=no "$dir"/units/* >"$dir/verify.log" 2>&1
    check "systemd accepts each line of the units" test ! -s "$dir/verify.log"
    for unit in "$dir"/units/*.service; do
        check "${unit##*/} is hardened" systemd-analyze security --offline=yes \
            --threshold=20 "$unit" >"$dir/security.log"
    done
else
    echo "skipped: the unit for systemd: systemd-analyze is not installed"
fi
