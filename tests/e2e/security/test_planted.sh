#!/usr/bin/env bash
# test_planted.sh - in a directory such as /tmp, the entries of a third user are never trusted,
# and the ordinary uses of such a directory work. See SECURITY.md. Needs root.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
unset SUDO_UID

cluster_up pawld one
until_true quietly ctl put key value
until_true quietly ctl snapshot save "$dir/backup"
cd "$dir" || exit
chmod 755 . backup
mkdir -m 755 bin
install "$build/pawld" bin/etcd
install "$build/pawlctl" bin/etcdutl
ln bin/etcdutl bin/pawlctl
export PAWLCTL_COMMAND_TIMEOUT=100s
third=$(id -u nobody)
names_owner="belongs to user $third"

as() { setpriv --reuid "$1" --regid "$(id -g "$1")" --clear-groups "${@:2}"; } # USER COMMAND...
save() { quietly pawlctl snapshot save "$@"; }
is_file() { prints_exactly "regular file $1 $2" stat -c '%F %U %a' "$3"; } # USER MODE FILE
is_empty() { prints_exactly '' find "$@" -mindepth 1; }

start_over() {
    rm -rf tmp victim restored
    mkdir -m 1777 tmp
    mkdir -m 755 victim
}

# ---- output files ---------------------------------------------------------------

echo original >precious
ln -s tmp/out own-link
for plant in touch mkfifo "ln -s "{"$dir/precious","$dir/victim","$dir/victim/new",/dev/null}; do
    for path in tmp/out "$dir//tmp/./out" own-link; do
        start_over
        as nobody sh -c "$plant tmp/out"
        check "$plant: root saves to $path" save "$path"
        check "$plant: the backup replaces the entry" is_file root 600 tmp/out
    done
    check "$plant: nothing is created elsewhere" is_empty victim
done
check "the target of a link is unchanged" prints_exactly original cat precious

start_over
as nobody install -m 666 /dev/null tmp/out
check "an ordinary user cannot replace the file" fails quietly as daemon bin/pawlctl snapshot save tmp/out
check "and does not write to it" test ! -s tmp/out

start_over
cp backup tmp/pawl-20200101T000000Z.db
as nobody touch tmp/pawl-20210101T000000Z.db
check "--keep warns about a planted backup" exits_with 0 "$names_owner" pawlctl snapshot save tmp --keep 2
check "and does not count it" test -e tmp/pawl-20200101T000000Z.db

# ---- directories ----------------------------------------------------------------

for plant in 'mkdir -m 777' "ln -s $dir/victim"; do
    while read -ra command; do
        start_over
        as nobody sh -c "$plant tmp/d"
        check "$plant: ${command[*]} names the owner" fails_with "$names_owner" "${command[@]}"
        check "$plant: it writes nothing" is_empty tmp/d/
    done <<'END'
pawlctl snapshot save tmp/d/out
pawlctl snapshot save tmp/d --keep 1
pawlctl snapshot restore backup --data-dir tmp/d
pawld --init --data-dir tmp/d
pawl-salvage --output tmp/d one.data
as daemon bin/etcdutl snapshot restore backup --data-dir tmp/d
END
done
start_over
as nobody mkdir tmp/d
check "a directory in place of the file is an error" fails_with "$names_owner" pawlctl snapshot save tmp/d
check "the working directory counts too" fails_with "$names_owner" env -C tmp/d pawlctl cert all 127.0.0.1
check "it gets no key" is_empty tmp/d
check "the advice of the error works" quietly env SUDO_UID="$third" pawlctl snapshot save tmp/d/out
check "a container's volume is trusted" capture unshare --mount sh -c \
    'mount --bind tmp/d tmp/d && pawlctl snapshot save ./tmp/d/out && pawld --init --data-dir tmp/d'
check "a path that is too long to examine is rejected" \
    fails_with 'too long' pawld --init --data-dir "tmp/d/$(printf './%.0s' {1..2036})"
check "a path through /proc is examined" fails_with "$names_owner" env -C tmp pawlctl snapshot save /proc/self/cwd/d/x
check "--init does not create a mistyped directory" fails_with 'does not exist' pawld --init --data-dir tmp/typo

# ---- programs -------------------------------------------------------------------

restore_with() { rm -rf restored && PATH=$dir/tmp "$1" snapshot restore backup --data-dir restored; }

start_over
cp bin/etcd bin/etcdutl tmp
check "root runs the programs that it has unpacked" quietly restore_with tmp/etcdutl
printf '#!/bin/sh\n: >victim/ran\n' >script
install -o nobody script tmp/pawld
check "a planted server is skipped" exits_with 0 "$names_owner" restore_with tmp/etcdutl
mv tmp/etcdutl .
check "also in PATH" exits_with 0 "$names_owner" restore_with ./etcdutl
check "a planted command is rejected" exits_with 126 "$names_owner" bin/pawlctl lock job -- tmp/pawld
check "none of them has run" is_empty victim

start_over
as nobody cp bin/etcd bin/etcdutl tmp
SUDO_UID=$third check "root runs the server of the user of sudo" quietly restore_with ./etcdutl
check "and that of the client's owner" quietly restore_with tmp/etcdutl

# ---- other ordinary uses --------------------------------------------------------

start_over
for night in 1 2; do
    check "night $night: root saves, and gives the file away" save tmp/nightly
    chown nobody: tmp/nightly
done
check "root restores that file in the same directory" \
    exits_with 0 'will raise its revision' pawlctl snapshot restore tmp/nightly --data-dir tmp/new/data

chmod 640 tmp/nightly
check "a user replaces their own backup" quietly as nobody bin/pawlctl snapshot save tmp/nightly
check "only they can read it" is_file nobody 600 tmp/nightly

install -d -o nobody service
install -o nobody -m 640 /dev/null service/out
check "root saves over a file in the service user's directory" save service/out
check "it keeps its owner and mode" is_file nobody 640 service/out

mkdir -m 700 private
install -d -o nobody private/below
check "a user saves below a directory that they cannot search" \
    quietly env -C private/below setpriv --reuid nobody "$dir/bin/pawlctl" snapshot save out
check "root saves through /proc" save "/proc/$$/cwd/service/new"
check "and to a pipe" save >(cat >/dev/null)
