#!/usr/bin/env bash
# test_cron.sh - three machines start the line of docs/develop/recipes.md for cron, seconds apart.
# Its job, examples/nightly.sh, writes to PostgreSQL and to a bucket.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin
. tests/recipes/holders.bash
cd "$dir" || exit

cluster_up pawld n1 n2 n3
require "PostgreSQL starts" start_postgres
require "S3 starts" start_s3
create_tables ''
quietly ctl guard add reports/ report

# The job notes each run. Only pawlctl has the machine's date, because S3 checks the clock.
cat >job <<END
#!/bin/sh
echo \$MACHINE >>$dir/runs
unset LD_PRELOAD
exec $examples/nightly.sh
END
chmod +x job
line=$(guide develop/recipes.md 'Cron on several machines' |
    sed -n "s,/usr/local/bin/nightly.sh,$dir/job,; s,/var/log,$dir,g; s/^0 2-5 .* root //p")
export TZ=EET-2EEST,M3.5.0/3,M10.5.0/4 # in Athens, midnight UTC lies between two starts

# cron MACHINE DATE fails if the line has output, which cron would mail.
cron() {
    MACHINE=$1 with_clock "$2" sh -c "$line" >"$1.log" 2>&1
    [ ! -s "$1.log" ]
}
runs_were() { prints_exactly "$1" xargs -a runs && : >runs; }
published() { rclone cat "s3:my-bucket/reports/$(ctl get reports/current --print-value-only)"; }

# Each machine starts when the one before it has ended, which is the worst case for a lock.
three_machines() { # DAY
    cron a "$1 02:00:00" && cron b "$1 02:00:03" && cron c "$1 02:00:07"
}
check "all machines succeed" three_machines 2031-05-06
check "the job has run once" runs_were a
check "cron has nothing to mail" test -z "$(cat a.log b.log c.log)"
check "the log says why a run was skipped" logged report 'Skipping the command'
check "it has published the table" prints_exactly "text"$'\n'"$(rows)" published

PGPORT=1 check "the next night, the first machine fails" fails cron a '2031-05-07 02:00:00'
cron b '2031-05-07 02:00:03' && cron c '2031-05-07 02:00:07'
check "then only the second one runs the job" runs_were 'a b'

# ---- the holder freezes in its transaction, and its lease expires ----------------
create_tables ''
gate_in_network "$PGPORT" COMMIT
PGPORT=$gate_port cron a '2031-05-08 02:00:00' &
old_holder=$!
until_true test -e "$gate/reached"
freeze_tree "$(pgrep -P "$(pgrep -P "$(pgrep -P "$old_holder" sh)" timeout)" pawlctl)"
cron b '2031-05-08 02:00:03' &
second=$!
cron c '2031-05-08 02:00:07' &
third=$!
for pid in $second $third; do
    WAIT_TIMEOUT_S=120 require "another machine ends" until_true has_ended "$pid"
    check "it succeeds" wait "$pid"
done
version=$(ctl get reports/current --print-value-only)
resume_holder
check "one of them has run the job" prints_line '^a [bc]$' xargs -a runs
check "the table has one row, for this period" prints_exactly 2031-05-08 rows
check "the old holder has published nothing" value_is reports/current "$version"
check "the bucket has the table" prints_exactly "text"$'\n'"$(rows)" published

# ---- an outage, and a job that hangs ---------------------------------------------
: >runs
PAWLCTL_ENDPOINTS=not:valid check "cron mails a failure of pawlctl" fails cron a '2031-05-09 02:00:00'
line=${line/$dir\/job/sh -c \'touch hangs; sleep 1000 \& exit 0\'} cron a '2031-05-09 03:00:00' &
hung=$!
until_true test -e hangs
kill -ALRM "$(pgrep -P "$(pgrep -P "$hung" sh)" timeout)" # its time is up
wait "$hung"
check "cron mails that a job was ended" logged a 'failed with status 124'
cron b '2031-05-09 04:00:00' && cron c '2031-05-09 05:00:00'
check "the next start runs the job, and the last one skips it" runs_were b

# ---- without --once-per ----------------------------------------------------------
line=${line/--once-per/--try --ttl}
PAWL_PERIOD=2031-05-09T00:00:00 three_machines 2031-05-09
check "with --try alone, the job runs on each machine" runs_were 'a b c'
