#!/usr/bin/env bash
# test_backups.sh - "Encrypted backups in S3" of docs/operate/backups.md, with a real S3 server. A pipe
# that fails or is truncated, in either direction, must never pass as a good backup.
#
# age and rclone are those of the system. The server is `rclone serve s3`, which the rclone
# of Debian 12 lacks. So micromamba installs a newer one, unless S3_SERVER names such a program.
# shellcheck disable=SC2016 # the commands in quotes run on the machines
set -u
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash

server=${S3_SERVER:-$PWD/build/s3/bin/rclone}
[ -x "$server" ] || scripts/deps --micromamba
if [ ! -x "$server" ] && ! micromamba create -q -y -p "$PWD/build/s3" -c conda-forge rclone; then
    echo "install micromamba, or set S3_SERVER to rclone 1.65 or later" >&2
    exit 1
fi

. tests/e2e/lib/machines.bash
unset "${!AWS_@}" "${!RCLONE_@}"
boot laptop n1 n2 n3
for name in laptop n1; do
    on "$name" 'echo export RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1 >>.profile'
done

address=10.0.0.200:9000
folder=$dir/objects/my-bucket/pawl
backup=$dir/10.0.0.100/pawl/backup.db

commands() {
    guide operate/backups.md 'Encrypted backups in S3' "$1" | sed "s,https://s3.example.com,http://$address,"
}
good_objects() { find "$folder" -name '*.age' | sort; }
upload() { on n1 'systemctl start pawl-backup'; }
fetch() { on laptop "$(commands 3); $(commands 4 | sed "s/NAME/$1/")"; }
restore() { on laptop "$(commands 3); rm -rf restored.pawl; $(commands 5 | sed "s/NAME/$1/")"; }
is_restored() { test -e "$dir/10.0.0.100/pawl/restored.pawl/member/state.db"; }

start_server() {
    member_restart "$dir" store
    until_true on laptop "curl -s http://$address"
}

# ---- a member, and an S3 server -------------------------------------------------
mkdir -p "$folder"
printf '%s\n' "$server" serve s3 --addr "$address" --auth-key ACCESS_KEY,SECRET_KEY \
    --dir-cache-time 0s "$dir/objects" >"$dir/store.command"
start_server
create_certificates
configure n1
on n1 "sed -i 's/,n2=.*//' /etc/pawl/pawld.env"
start n1
turn_on_users
# The backup is larger than the 5 MiB of one part of an upload.
check "the member has data" on laptop 'for i in 1 2 3 4 5 6; do
    head -c 1000000 /dev/urandom | pawlctl put "large/$i"; done; pawlctl put colour blue'

# ---- there and back -------------------------------------------------------------
touch -d '31 days ago' "$folder"/{pawl-old.db.gz.age,pawl-old.db.gz.age.part,other}
touch -d '29 days ago' "$folder/pawl-recent.db.gz.age"
check "the key and the settings" on laptop "$(commands 1)"
check "the first upload" on n1 "$(commands 2)"
check "it deletes only old backups" test "$(cd "$folder" && echo [!p]* pawl-[!2]*)" = \
    'other pawl-recent.db.gz.age'
rm "$folder/pawl-recent.db.gz.age"
check "the list has one backup" on laptop "$(commands 3) | grep -c . | grep -x 1"
name=$(basename "$(good_objects)")
check "it is encrypted" grep -q '^age-encryption.org/' <(head -n 1 "$folder/$name")
check "it is fetched" fetch "$name"
check "it has all keys" prints_on '"totalKey": ?7\b' laptop 'pawlctl snapshot status pawl/backup.db -w json'
check "pawld restores it from a pipe" restore "$name"
check "the data directory has the value" test "$(sqlite3 "$dir/10.0.0.100/pawl/restored.pawl/member/state.db" \
    .dump | grep -ci "$(printf blue | od -An -tx1 | tr -d ' ')")" -gt 0

# ---- uploads that fail ----------------------------------------------------------
# upload_fails_cleanly COMMANDS: after these commands the script fails. No backup is added
# or deleted.
upload_fails_cleanly() {
    local before
    touch -d '31 days ago' "$folder/pawl-old.db.gz.age"
    before=$(cksum "$folder"/*.age)
    fails on n1 "$1; set -a; . /etc/pawl/backup.env; /usr/local/bin/pawl-backup-s3" &&
        [ "$(cksum "$folder"/*.age)" = "$before" ]
}

lists_no_part() { on laptop "$(commands 3)" && prints_no_line '\.part' cat "$dir/output"; }

# Each of these programs in turn is killed after a part of its output.
mkdir "$dir/broken"
for program in pawlctl gzip age; do
    printf '#!/bin/sh\nPATH=${PATH#*:} %s "$@" | head -c 3000000; kill -9 $$\n' "$program" \
        >"$dir/broken/$program"
    chmod +x "$dir/broken/$program"
    check "$program dies during an upload" upload_fails_cleanly "PATH=$dir/broken:\$PATH"
    rm "$dir/broken/$program"
    part=$(basename "$folder"/*.part)
    check "the object that it leaves is not listed" lists_no_part
    check "that object exists" mv "$folder/$part" "$folder/$program-died"
done
member_stop "$dir" store
check "the S3 server is down" upload_fails_cleanly :
check "that fails the unit" fails upload
start_server
crash n1
check "the cluster is down" upload_fails_cleanly 'sed -i s/2m/1s/ "$(command -v pawlctl)"'

# ---- objects that are not good backups ------------------------------------------
size=$(stat -c %s "$folder/$name")
: >"$folder/empty"
head -c $((size / 2)) "$folder/$name" >"$folder/half"
cp "$folder/$name" "$folder/changed"
printf 'other bytes' | dd of="$folder/changed" bs=1 seek=$((size / 2)) conv=notrunc status=none
head -c -1 "$folder/$name" >"$folder/last-byte"
age-keygen 2>/dev/null | age -e -i - -o "$folder/other-key" "$backup"
cp "$backup" "$dir/good.db"
for object in {pawlctl,gzip,age}-died missing empty half changed last-byte other-key; do
    check "$object: the fetch fails" fails fetch "$object"
    check "$object: backup.db stays" cmp "$backup" "$dir/good.db"
    check "$object: the restore fails" fails restore "$object"
    check "$object: it leaves no data" fails is_restored
done
