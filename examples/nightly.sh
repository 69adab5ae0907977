#!/bin/sh
# nightly.sh - a cron job that writes to PostgreSQL, and publishes the table in a bucket.
#
# Run it under `pawlctl lock report --once-per 1d`: see docs/develop/recipes.md. It needs the SQL of
# docs/develop/fencing.md, publish.sh in the same directory, an rclone remote named s3, and the
# variables of psql, such as PGHOST.
set -eu
out=$(mktemp -d)
trap 'rm -r "$out"' EXIT

# The first fence() claims the database.
# The DELETE makes the job idempotent: another holder may have failed after its commit.
psql --quiet -v ON_ERROR_STOP=1 -v day="${PAWL_PERIOD%T*}" \
    -v token="$PAWL_FENCING_TOKEN" -v holder_token="$PAWL_HOLDER_TOKEN" >/dev/null <<'END'
SELECT fence('report', :token, :holder_token);
BEGIN;
SELECT fence('report', :token, :holder_token);
DELETE FROM reports WHERE text = :'day';
INSERT INTO reports VALUES (:'day');
COMMIT;
END

# This read needs no fence, because an old holder cannot publish what it has read.
psql --csv -c 'TABLE reports' >"$out/reports.csv"
"$(dirname "$0")/publish.sh" "$out" s3:my-bucket/reports reports/current
