#!/usr/bin/env bash
# test_writeback.sh - large files are written at the pace of the disk, so that a sync of the
# Raft log never queues behind bulk data. strace shows how far each writer gets ahead.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
disable_leak_check

cat >"$dir/traced" <<END
#!/bin/sh
exec strace -D -ff -y -s 0 --seccomp-bpf -o "$dir/trace" \\
    -e trace=write,pwrite64,fsync,fdatasync,sync_file_range "\${PROGRAM:-pawld}" "\$@"
END
chmod +x "$dir/traced"

# is_paced REGEX MIB: the matching files got all the data, and at most MIB between two waits.
is_paced() {
    # shellcheck disable=SC2016 # for awk
    capture awk -v file="$1" -v limit="$2" '
        FNR == 1 { ahead = 0 }
        $1 !~ file { next }
        /^p?write/ { total += $NF; ahead += $NF; if (ahead > most) most = ahead }
        /^f(data)?sync|RANGE_WAIT/ { ahead = 0 }
        END {
            print most " of " total " bytes without a wait"
            exit total < 20e6 || most > limit * 2 ^ 20
        }' "$dir"/trace.*
}

member_flags+=(--snapshot-catchup-entries 5)
cluster_up "$dir/traced" n1 n2 n3
member_stop "$dir" n3
use_endpoints "$(endpoint n1),$(endpoint n2)"
for i in {1..24}; do
    head -c 1000000 /dev/urandom | ctl put "key$i" >/dev/null
done
ctl endpoint hashkv >/dev/null # writes state.db, so the logs are compacted
mkdir "$dir/backups"
PROGRAM=pawlctl require "a backup is saved" quietly "$dir/traced" snapshot save "$dir/backups/one"
restart n3
require "a member catches up" until_true at n3 is_healthy
# The defragmentation moves the second half of the values into the place of the first.
for i in {1..12}; do
    quietly ctl del "key$i"
done
quietly ctl compaction --physical "$(ctl get key24 --keys-only -w json | jq .header.revision)"
require "state.db is defragmented" quietly ctl defrag

check "the copy for a backup or a snapshot" is_paced 'outgoing.db>' 1
check "a received snapshot" is_paced 'incoming.db>' 1
check "the file of a backup" is_paced /backups/ 1
check "transactions of state.db" is_paced 'state.db-wal>' 8
check "checkpoints of state.db" is_paced 'state.db>' 16
