#!/usr/bin/env bash
# test_salvage.sh - corruption that no member can repair (F2): what the operator sees and does.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
. tests/e2e/lib/alerts.bash
test_begin

restore() { "$build/pawld" --name one --data-dir "$dir/$1" --restore-from "${@:2}"; }
salvage() { "$build/pawl-salvage" --output "$dir/$1" "${@:2}"; }
hash_of_files() { find "$dir"/n?.data -type f -print0 | sort -z | xargs -0 sha256sum; }

preload slowdisk
member_flags=(--snapshot-catchup-entries 2 --heartbeat-interval 20 --election-timeout 200 --log-level debug)
cluster_up "$dir/member" n1 n2 n3
for i in {1..9}; do
    until_true prints OK ctl put "k$i" "$(printf %02000d "$i")" || exit
done
check "a metric has the end of the scrub" \
    until_true prints_line '^[1-9]' metric pawl_last_scrub_timestamp_seconds
for i in 1 2 3; do
    # The compaction needs a checkpoint, so wait for it first: a reader could postpone the
    # checkpoint until the next write.
    until_true grep -q 'compacting the Raft log' "$dir/n$i.log" || exit
    until_true prints k9 sqlite3 -readonly "$dir/n$i.data/member/state.db" 'SELECT key FROM revisions' || exit
done
until_true prints OK ctl put k-last 'probably only in raft.db' || exit
all=$(ctl get k --prefix)

# ---- each member has lost another row -----------------------------------------
for i in 1 2 3; do
    member_stop "$dir" "n$i"
    sqlite3 "$dir/n$i.data/member/state.db" "DELETE FROM revisions WHERE key = CAST('k$i' AS BLOB)"
done
for i in 1 2 3; do
    member_restart "$dir" "n$i"
done
check "doctor names the command" until_true prints pawl-salvage ctl doctor --command-timeout 1s
check "an alert fires" until_true alert_fires "n1 n2 n3" PawlNoLeader
check "a call without a source prints the usage" fails_with --output salvage out
check "a running member is rejected" prints 'another pawld' salvage out "$dir/n1.data"
cluster_stop "$dir"
check "a file that waits for a snapshot is rejected" prints 'contains no data' restore new "$dir/n1.data/member/state.db"
check "a restore names the command" prints pawl-salvage restore new "$dir/n1.data/member/state.db.corrupt-1"
files=$(hash_of_files)
check "a source is rejected as the output" prints 'use an empty or new directory' salvage n1.data/member "$dir/n1.data"
# The second source is a directory with the bare files.
check "the salvage loses nothing" prints 'No current data was lost' \
    salvage out "$dir/n1.data" "$dir/n2.data/member" "$dir/n3.data"
salvage keys "$dir/n1.data" >"$dir/keys.log" 2>&1
check "one member alone gives no backup" test $? = 4 -a ! -e "$dir/keys/backup.db"
check "the sources are unchanged" test "$(hash_of_files)" = "$files"
check "a restore accepts the result" prints 'created member' restore one.data "$dir/out/backup.db"
cluster_up "$dir/member" one
check "all keys are back" until_true prints "$all" ctl get k --prefix
ctl del k5 >/dev/null
check "pawlctl imports the keys of one member" ctl import --format pawlctl "$dir/keys/possibly-outdated-keys.json"
check "they have their values" prints "$all" ctl get k --prefix

# ---- the only member has a transient read error -------------------------------
member_stop "$dir" one TERM
file=$dir/one.data/member/state.db
fail_reads one "$file" "$(sqlite3 "$file" "SELECT (rootpage - 1) * page_size
    FROM sqlite_schema, pragma_page_size WHERE name = 'revisions'")"
member_restart "$dir" one
check "the member exits" until_true member_has_ended "$dir" one
check "its log names the command" grep -q 'Input/output error.*pawl-salvage' "$dir/one.log"
check "its file stays in place" test ! -e "$file.corrupt-1"
rm "$dir/one.disk"
member_restart "$dir" one
check "the next start has all keys" until_true prints "$all" ctl get k --prefix

# ---- the last transaction of the log's WAL is invalid -------------------------
# change_last_frame OFFSET PERL: changes $_, which is four bytes of the WAL's newest frame.
change_last_frame() {
    perl -0777 -i -spe 'my $at = rindex($_, substr($_, 16, 8)) - 8;
        eval $change for substr($_, $at + $offset, 4)' \
        -- -offset="$1" -change="$2" "$dir/one.data/member/raft.db-wal"
}

start_with_new_log() { rm "$dir/one.log" && restart one && until_true is_healthy; }

member_stop "$dir" one TERM
start_with_new_log
check "nothing is discarded after a clean stop" fails logged one discarded
for offset in 8 12 2000; do # the two salts, and the page
    member_stop "$dir" one TERM
    change_last_frame $offset "\$_ ^= chr 1"
    check "a salvage reports a flipped bit at byte $offset" \
        exits_with 3 'lost: any later writes' salvage "flipped$offset" "$dir/one.data"
    start_with_new_log
    check "the member warns about it" logged one 'warn .*discarded an invalid transaction'
done
member_stop "$dir" one TERM
check "a later salvage refers to that warning" prints 'discarded an invalid transaction' salvage later "$dir/one.data"
change_last_frame 4 "\$_ = pack 'N', 0" # no commit mark, as after kill -9 between two frames
start_with_new_log
check "an incomplete transaction is not a warning" logged one 'info .*discarded an incomplete transaction'

check "an abbreviated flag is rejected" \
    exits_with 2 'invalid flag*: --accept' pawl-salvage --accept --output "$dir/abbreviated" "$dir"
