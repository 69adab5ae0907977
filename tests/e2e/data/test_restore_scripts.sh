#!/usr/bin/env bash
# test_restore_scripts.sh - the commands of backup and restore scripts that were written for etcd.
# With ETCD_TOOLS=DIRECTORY, as in `make check-etcdctl`, the same rows run with the real etcd,
# etcdctl and etcdutl 3.7. Each call of `either` is a difference in docs/reference/etcd-differences.md. Needs root.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
self=$PWD/tests/e2e/data/${0##*/}

# As after an installation by an Ansible role, the programs are copies under etcd's names.
chmod 755 "$dir"
if [ -n "${ETCD_TOOLS:-}" ]; then
    install -D -t "$dir/bin" "$ETCD_TOOLS"/etcd{,ctl,utl}
    either() { echo "$1"; } # WITH_ETCD WITH_PAWL
else
    install -D "$build/pawld" "$dir/bin/etcd"
    install "$build/pawlctl" "$dir/bin/etcdctl"
    install "$build/pawlctl" "$dir/bin/etcdutl"
    either() { echo "$2"; }
fi
PATH=$dir/bin:$PATH
cd "$dir" || exit

restore() { quietly etcdutl snapshot restore backup.db "$@"; }
outcome() { if "$@"; then echo succeeds; else echo fails; fi; }
has_backup() { until_true prints_exactly saved pawlctl get k --print-value-only; }
accepts_writes() { until_true quietly pawlctl put k later; }

require "a cluster starts" cluster_up etcd n1 n2 n3
quietly ctl put k saved
quietly ctl put deleted v
quietly ctl del deleted
until_true quietly at n1 ctl get k
require "a backup is saved" quietly etcdctl --endpoints "$(endpoint n1)" --dial-timeout 100s \
    snapshot save backup.db
quietly ctl put k later
for name in n1 n2 n3; do
    member_stop "$dir" $name
    mv $name.data $name.old
done
head -c 5000 backup.db >truncated.db
head -c -32 backup.db >unhashed.db
LC_ALL=C sed 's/saved/SAVED/g' backup.db >changed.db

# ---- snapshot status and version -------------------------------------------------------
status() { etcdutl snapshot status "$@"; }
check "status prints a hash, the revision, the keys and the size" \
    prints_line "^[0-9a-f]{1,8}, 4, 1, [0-9]+ kB, $(either 3.7.0 '')$" status backup.db
check "its JSON has numbers" prints_line \
    '^\{"hash":[0-9]+,"revision":4,"totalKey":1,"totalSize":[0-9]+,"version":"[0-9.]*"\}$' \
    status backup.db --write-out=json --timeout 1s
check "its table has five columns" prints_line 'HASH .* REVISION .* TOTAL KEYS .* TOTAL SIZE .* VERSION' \
    etcdutl -w table snapshot status backup.db
check "its fields include the revision" prints_line '^"Revision" : 4$' status backup.db -w fields
ETCDCTL_WRITE_OUT=json check "etcdutl ignores etcdctl's variables" prints ", 4, 1, " status backup.db
check "a missing file is an error" exits_with 1 missing.db status missing.db
check "so is a missing argument" exits_with 128 '' status
check "a truncated backup is an error" fails quietly status truncated.db
check_equal "status of a backup with a changed value" "$(either succeeds fails)" \
    "$(outcome quietly status changed.db)"
check "etcdutl has a version" prints_line '^etcdutl version: 3\.7\.[0-9]+$' etcdutl version
check "etcd's version is in the first line" prints_line '^1:etcd Version: 3\.7\.' grep -n . <(etcd --version)

# ---- the flags of snapshot restore -----------------------------------------------------
while read -r wanted flags; do
    rm -rf out wal
    # shellcheck disable=SC2086 # word splitting is intended
    check_equal "a restore with $flags" "$wanted" "$(outcome restore --data-dir out $flags)"
done <<END
succeeds --skip-hash-check
succeeds --skip-hash-check=true --timeout 1s --write-out json
succeeds --initial-memory-map-size 1000000
succeeds --wal-dir wal
succeeds --initial-cluster-token other
succeeds --initial-cluster-token= --wal-dir= --bump-revision=0
succeeds --name a --initial-cluster a=http://localhost:2380
succeeds --bump-revision 10 --mark-compacted
fails --name a --initial-cluster b=http://localhost:2380
fails --initial-cluster default=http://127.0.0.1:1 --initial-advertise-peer-urls http://127.0.0.1:2
fails --initial-cluster=
fails --initial-advertise-peer-urls=
fails --name=
fails --bump-revision x
fails --no-such-flag
fails surplus
$(either fails succeeds) --bump-revision 10
$(either fails succeeds) --mark-compacted
$(either fails succeeds) --name a
END
if [ -n "${ETCD_TOOLS:-}" ]; then
    for flag in $(etcdutl snapshot restore --help | grep -oP '^ +(-., )?\K--[a-z-]+'); do
        check "$flag has a row" grep -qEe "$flag( |=|\$)" "$self"
    done
fi

# ---- failures --------------------------------------------------------------------------
for file in truncated.db changed.db missing.db ''; do
    check "the backup '$file' is rejected" fails quietly etcdutl snapshot restore "$file" --data-dir "$file.out"
done
check "a file without a checksum is restored on request" \
    quietly etcdutl snapshot restore unhashed.db --data-dir unhashed --skip-hash-check
check_equal "the same without the flag" "$(either fails succeeds)" \
    "$(outcome quietly etcdutl snapshot restore unhashed.db --data-dir unasked)"
check_equal "a wrong checksum with that flag" "$(either succeeds fails)" \
    "$(outcome quietly etcdutl snapshot restore changed.db --data-dir changed --skip-hash-check)"
cp -a n1.old n1.copy
check "a directory with a member's data is rejected" fails restore --data-dir n1.old
check "it is unchanged" diff -r n1.copy n1.old
mkdir -p empty other/lost+found
check "an empty directory is accepted" restore --data-dir empty
check_equal "one with other files" "$(either fails succeeds)" "$(outcome restore --data-dir other)"

# ---- procedures ------------------------------------------------------------------------
IFS=, read -ra peers <members
for member in "${peers[@]}"; do
    name=${member%%=*}
    check "$name of three members is restored" restore --name "$name" --data-dir "$name.data" \
        --initial-cluster "$(<members)" --initial-cluster-token new \
        --initial-advertise-peer-urls "${member#*=}" --bump-revision 5000000000000000 --mark-compacted
    restart "$name" --initial-cluster-state existing
done
check "they serve the backup with their usual flags" has_backup
check "the revision is raised" test "$(revision)" -gt 5000000000000000
check "they accept writes" accepts_writes
for name in n1 n2 n3; do member_stop "$dir" $name; done

use_endpoints n1
peer=${peers[0]#*=}
usual=(--name n1 --initial-cluster "n1=$peer" --initial-advertise-peer-urls "$peer")
server=(etcd "${usual[@]}" --listen-peer-urls "$peer" --initial-cluster-token "$dir/"
    --listen-client-urls "http://$PAWLCTL_ENDPOINTS" --advertise-client-urls "http://$PAWLCTL_ENDPOINTS")
serves_backup() { # COMMAND...
    [ ! -e n1.pid ] || member_stop "$dir" n1
    server_start n1 "$@"
    has_backup && accepts_writes
}

restore --data-dir only
check "after a restore with only --data-dir, the member starts under its usual name" \
    serves_backup "${server[@]}" --data-dir only
check_equal "the revision is raised by default" "$(either fails succeeds)" \
    "$(outcome test "$(revision)" -gt 1000000000)"

restore "${usual[@]}"
check "the default directory is NAME.etcd" test -d n1.etcd/member
check "a member without --data-dir uses it" serves_backup "${server[@]}"

ETCD_NAME=x ETCD_DATA_DIR=x ETCD_INITIAL_CLUSTER=$(<members) ETCD_INITIAL_CLUSTER_STATE=existing \
    ETCD_CONFIG_FILE=missing ETCD_CERT_FILE=missing PAWL_DATA_DIR=x restore
check "the server's variables have no effect on a restore" \
    serves_backup "${server[@]}" --data-dir default.etcd

for part in '' /member; do
    temporary=$(mktemp -d -p "$dir") home=$(mktemp -d -p "$dir")
    restore "${usual[@]}" --data-dir "$temporary/restored"
    mv -T "$temporary/restored$part" "$home$part"
    chown -R 901:901 "$home"
    check "root moves DIR$part into place, and gives it to the member's user" \
        serves_backup setpriv --reuid 901 --regid 901 --clear-groups "${server[@]}" --data-dir "$home"
done
[ -z "${ETCD_TOOLS:-}" ] || exit 0

# ---- only pawl -------------------------------------------------------------------------
for name in etcdctl pawlctl; do
    check "$name restores too, and ignores the connection flags" quietly \
        $name --endpoints https://nowhere:1 --cacert missing snapshot restore backup.db --data-dir $name.out
    check "the member serves the result" serves_backup "${server[@]}" --data-dir $name.out
done
check "etcdctl's status has etcdutl's format" prints ", 4, 1, " etcdctl snapshot status backup.db
member_stop "$dir" n1
for file in truncated.db missing.db ''; do
    check "no member starts after a failed restore of '$file'" \
        exits_with 1 restore timeout 100 "${server[@]}" --data-dir "$file.out"
done
quietly etcdutl snapshot restore truncated.db --name n9
check "nor in the default directory" \
    exits_with 1 restore timeout 100 "${server[@]}" --name n9 --initial-cluster "n9=$peer"
quietly pawlctl snapshot restore backup.db "${usual[@]}"
check "pawld does not choose between two default directories" \
    fails_with "both n1.pawl and n1.etcd exist" timeout 100 "${server[@]}"
rm -r n1.etcd
quietly etcdutl snapshot restore missing.db --name n1
check "a failed restore does not block the member in NAME.pawl" serves_backup "${server[@]}"
for words in defrag hashkv migrate "snapshot save"; do
    # shellcheck disable=SC2086 # word splitting is intended
    check "etcdutl $words fails with advice" exits_with 1 "'*$words'" etcdutl $words --data-dir only
done

install -D -t alone bin/etcdutl
printf '#!/bin/sh\n: >%s/has-run\n' "$dir" | install /dev/stdin alone/etcd
restore_with_path() { env PATH="$1" alone/etcdutl snapshot restore backup.db --data-dir "$2"; }
check "without pawl's server, a restore fails" fails_with "was not found" restore_with_path "$dir/alone" a
check "the server is found in PATH as etcd" quietly restore_with_path "$dir/alone:$dir/bin" b
check "or as pawld" quietly restore_with_path "$dir/alone:$build" c
check "or beside the program" quietly env PATH= bin/etcdutl snapshot restore backup.db --data-dir d
check "another etcd is never run" test ! -e has-run
