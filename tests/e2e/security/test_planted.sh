#!/usr/bin/env bash
# test_planted.sh - entries that another user has created in a directory such as /tmp reveal no
# data and run no code, and the ordinary uses of such a directory work. See SECURITY.md. Needs root.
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
has_only_marker() { prints_exactly '' find "$1" -type f ! \( -name unfinished-restore -empty \); }

start_over() {
    rm -rf tmp victim restored
    mkdir -m 1777 tmp
    mkdir -m 755 victim
}

# ---- output files ---------------------------------------------------------------

echo original >precious
for plant in touch "ln -s "{"$dir/precious","$dir/victim/new"}; do
    start_over
    as nobody sh -c "$plant tmp/out"
    check "$plant: root saves" save tmp/out
    check "$plant: the backup replaces the entry" is_file root 600 tmp/out
    check "$plant: nothing is created elsewhere" is_empty victim
done
check "the target of a link is unchanged" prints_exactly original cat precious

for plant in mkfifo "ln -s /dev/null"; do
    start_over
    as nobody sh -c "$plant tmp/out"
    check "$plant: the backup is rejected" fails_with 'a pipe, a device' pawlctl snapshot save tmp/out
    check "$plant: the entry is not replaced" test ! -f tmp/out
done

start_over
as nobody sh -c 'mkdir tmp/d && touch tmp/d/out'
check "root saves into another user's directory" save tmp/d/out
check "that user cannot read the backup" is_file root 600 tmp/d/out
check "a regular file in /dev is no stream" prints_exactly 600 unshare --mount sh -c \
    'mount -t tmpfs dev /dev && touch /dev/out && pawlctl snapshot save /dev/out >log && stat -c %a /dev/out'

start_over
as nobody install -m 666 /dev/null tmp/out
check "an ordinary user cannot replace the file" fails quietly as daemon bin/pawlctl snapshot save tmp/out
check "and does not write to it" test ! -s tmp/out

for mode in 1777 777 775; do
    start_over
    chmod "$mode" tmp
    cp backup tmp/pawl-20190101T000000Z.db
    cp backup tmp/pawl-20200101T000000Z.db
    install -o nobody backup tmp/pawl-20210101T000000Z.db
    if [ "$mode" = 775 ]; then
        check "$mode: --keep succeeds" save tmp --keep 1
        check "$mode: it removes the backups of all users" prints_exactly '' find tmp -name 'pawl-202[01]*'
    else
        check "$mode: --keep warns about another user's file" \
            exits_with 0 "$names_owner" pawlctl snapshot save tmp --keep 2
        check "$mode: it does not count that file" test -e tmp/pawl-20200101T000000Z.db
        check "$mode: it removes its own oldest one" test ! -e tmp/pawl-20190101T000000Z.db
    fi
done

# ---- directories ----------------------------------------------------------------

for plant in 'mkdir -m 777' "ln -s $dir/victim"; do
    while read -ra command; do
        start_over
        as nobody sh -c "$plant tmp/d"
        check "$plant: ${command[*]} names the owner" fails_with "$names_owner" "${command[@]}"
        check "$plant: it writes no data" has_only_marker tmp/d/
        check "$plant: it writes nothing elsewhere" is_empty victim
    done <<'END'
pawlctl snapshot restore backup --data-dir tmp/d
pawld --init --data-dir tmp/d
pawl-salvage --output tmp/d one.data
as daemon bin/etcdutl snapshot restore backup --data-dir tmp/d
END
done
start_over
as nobody mkdir tmp/d
check "the working directory counts too" fails_with "$names_owner" env -C tmp/d pawld --init --data-dir .
check "a mount point is no exception" fails_with "$names_owner" unshare --mount sh -c \
    'mount --bind tmp/d tmp/d && pawlctl snapshot restore backup --data-dir tmp/d'
check "a path that is too long to examine is rejected" \
    fails quietly pawld --restore-from backup --data-dir "tmp/$(printf './%.0s' {1..2050})d"
check "a path through /proc is examined" \
    fails_with "$names_owner" env -C tmp pawld --init --data-dir /proc/self/cwd/d
check "the advice of the error works" \
    quietly env PAWLD_TRUSTED_UID="$third" pawlctl snapshot restore backup --data-dir tmp/d
check "--init does not create a mistyped directory" fails_with 'does not exist' pawld --init --data-dir tmp/typo

# The user moves the directory after root has entered it, so that it no longer looks planted.
start_over
install -d -o nobody home home/moved
install -m 600 backup secret
for input in "$dir/secret" -; do
    check "root's input $input is not restored for the owner of the working directory" \
        fails_with 'use an absolute path' env -C home/moved pawld --restore-from "$input" --data-dir data <secret
done
check "that user gets no data" has_only_marker home/moved
check "the advice of the error works" quietly pawld --restore-from secret --data-dir "$dir/home/moved/data"
install -o nobody backup home
check "that user's own backup is restored" quietly env -C home pawld --restore-from backup --data-dir data
check "--init works there" quietly env -C home/moved pawld --init --data-dir .

# A planted link has led root's shell into another mount namespace.
exec {holder}> >(exec unshare --mount sh -c ': >mounted && exec cat')
until_true test -e mounted
check "a working directory in another mount namespace is rejected" \
    fails quietly env -C "/proc/$!/root$dir/victim" pawld --restore-from "$dir/secret" --data-dir hidden
check "no data is written there" has_only_marker victim
exec {holder}>&-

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
mv tmp/pawld planted
ln -s ../planted tmp/pawld
check "also behind root's link" exits_with 0 "$names_owner" restore_with ./etcdutl
rm tmp/pawld
chmod 755 script
as nobody ln -s ../script tmp/pawld
check "a planted link to root's program is skipped" exits_with 0 "$names_owner" restore_with ./etcdutl
check "none of them has run" is_empty victim
check "a command that the user names is run, as in a shell" quietly bin/pawlctl lock job -- ./planted

start_over
printf '#!/bin/sh\nexec %s "$@"\n' "$dir/bin/etcd" >tmp/pawld
chmod 755 tmp/pawld
mkdir pawld # beside ./etcdutl
check "a directory is skipped, and the server may be a script" quietly restore_with ./etcdutl
check "the server is run by its descriptor, and not by its name" exits_with 0 AT_EMPTY_PATH \
    env ASAN_OPTIONS="${ASAN_OPTIONS:-}:detect_leaks=0" \
    strace -e trace=execveat bin/etcdutl snapshot restore backup --data-dir tmp/traced

start_over
as nobody cp bin/etcd bin/etcdutl tmp
check "root runs the programs that the user of sudo has unpacked" quietly restore_with tmp/etcdutl
check "a user runs their own server" \
    quietly as nobody env PATH="$dir/tmp" ./etcdutl snapshot restore backup --data-dir tmp/first
rm tmp/etcd
check "a user's own pawlctl runs root's server" \
    quietly as nobody env PATH="$dir/bin" tmp/etcdutl snapshot restore backup --data-dir tmp/second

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
check "it does not keep that file's owner and mode" is_file root 600 service/out

mkdir -m 700 private
install -d -o nobody private/below
check "a user saves below a directory that they cannot search" \
    quietly env -C private/below setpriv --reuid nobody "$dir/bin/pawlctl" snapshot save out
check "root saves through /proc" save "/proc/$$/cwd/service/new"
check "and to a pipe" save >(cat >/dev/null)
