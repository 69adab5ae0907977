#!/usr/bin/env bash
# test_postgres.sh - the recipe for PostgreSQL, with psql, psycopg, database/sql and JDBC.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin
. tests/recipes/holders.bash
cd "$dir" || exit

cluster_up pawld n1
require "PostgreSQL starts" start_postgres
guide develop/fencing.md 'Each transaction' 1 | sed "s/'all is well'/:'text'/" >report.sql
class_path="$tools/java/classes:$tools/java/lib/*:/usr/share/java/postgresql.jar"

# Sets $command to a holder that inserts TEXT through PORT.
set_command() { # CLIENT PORT TEXT
    local url=postgresql://postgres@127.0.0.1:$2/postgres
    case $1 in
    psql) command=(env PGPORT="$2" sh -c "exec $(guide develop/fencing.md 'Each transaction' 2 |
        sed "s/psql/psql -v text=$3/; s/ -- / --ttl 1h -- /")") ;;
    psycopg) command=("$python" "$examples/fence_postgres.py" "$url" "$3") ;;
    database/sql) command=("$tools/go/fence_postgres" "$url" "$3") ;;
    JDBC) command=(java -XX:TieredStopAtLevel=1 -cp "$class_path:$tools/java/example" FencePostgres
        "jdbc:postgresql://127.0.0.1:$2/postgres?user=postgres" "$3") ;;
    esac
}

freeze_at() { # CLIENT REGEX: when it has sent this statement
    gate_in_network "$PGPORT" "$2"
    set_command "$1" "$gate_port" old
    freeze_holder "${command[@]}"
}

writes() { set_command "$1" "$PGPORT" "$2" && next_holder "${command[@]}"; } # CLIENT TEXT

# overtake CLIENT REGEX ROWS: the next holder writes, the old one goes on, and these rows are left.
overtake() {
    freeze_at "$1" "$2" || return
    writes "$1" new
    local status=$?
    resume_holder
    [ "$status" -eq 0 ] && prints_exactly "$3" rows
}

for client in psql psycopg database/sql JDBC; do
    for statement in 'SELECT fence' '(?i)BEGIN\b' '(?i)COMMIT\b'; do
        create_tables ''
        check "$client, frozen at $statement: only the next holder writes" \
            overtake "$client" "$statement" new
    done
    psql -qc 'UPDATE fences SET highest = 1000000'
    set_command "$client" "$PGPORT" late
    check "$client: a lower token is an error" fails_with 'is older than 1000000' "${command[@]}"
done

# ---- transient errors ------------------------------------------------------------
for client in psycopg database/sql JDBC; do
    create_tables ''
    psql -q <<'SQL'
CREATE SEQUENCE attempts;
CREATE FUNCTION fail_three_times() RETURNS trigger AS $$
BEGIN
    CASE nextval('attempts')
        WHEN 1 THEN RAISE serialization_failure;
        WHEN 2 THEN RAISE deadlock_detected;
        WHEN 3 THEN RAISE lock_not_available;
        ELSE RETURN NULL;
    END CASE;
END $$ LANGUAGE plpgsql;
CREATE TRIGGER flaky AFTER INSERT ON reports EXECUTE FUNCTION fail_three_times();
ALTER ROLE postgres SET default_transaction_isolation = serializable;
SQL
    check "$client retries after transient errors" writes "$client" once
    check "$client has written one row" prints_exactly once rows
done
psql -qc 'ALTER ROLE postgres RESET default_transaction_isolation'

# ---- partitions ------------------------------------------------------------------
create_tables 's/reports \(text text\)/& PARTITION BY LIST (text)/'
guide develop/fencing.md Partitions | psql -q
psql -qc 'CREATE TABLE part PARTITION OF reports DEFAULT'
check "a holder writes to a partitioned table" writes psql new
for statement in "INSERT INTO part VALUES ('old')" "UPDATE part SET text = 'old'" 'DELETE FROM part'; do
    check "$statement needs the fence" fails_with 'has not called fence()' psql -c "$statement"
done

# ---- autocommit ------------------------------------------------------------------
create_tables ''
rejection='is autocommit on?'
url=postgresql://postgres@127.0.0.1:$PGPORT/postgres
psycopg_autocommit=("$python"
    "$(changed "$examples/fence_postgres.py" 's/with database.transaction\(\)/if True/')" "$url" unfenced)
check "psycopg: autocommit is an error" fails_with "$rejection" "${psycopg_autocommit[@]}"
check "database/sql: statements outside the transaction are an error" fails_with "$rejection" \
    go -C "$tools/go" run "$(changed "$examples/fence_postgres.go" 's/tx.Exec/db.Exec/')" "$url" unfenced
check "JDBC: autocommit is an error" fails_with "$rejection" \
    java -XX:TieredStopAtLevel=1 -cp "$class_path" "$(changed "$examples/FencePostgres.java" /setAutoCommit/d)" \
    "jdbc:postgresql://127.0.0.1:$PGPORT/postgres?user=postgres" unfenced
check "they have written nothing" prints_exactly '' rows

# ---- without each part of the fence ----------------------------------------------
create_tables 's/IF TG_ARGV.* THEN/IF false THEN/'
quietly "${psycopg_autocommit[@]}"
check "without the trigger, autocommit goes unnoticed" prints_exactly unfenced rows

create_tables 's/IF token < seen/IF false/'
check "without the comparison, the old holder writes" overtake psql 'SELECT fence' 'new old'

has_waited_too_long() {
    [ "$(psql -Atc "SELECT count(*) FROM pg_stat_activity
        WHERE wait_event_type = 'Lock' AND query_start < now() - interval '12s'")" = 1 ]
}
create_tables /idle_in_transaction/d
freeze_at psql COMMIT
writes psql new &
waiter=$!
WAIT_TIMEOUT_S=120 check "without the timeout, the next holder is blocked" until_true has_waited_too_long
resume_holder
wait "$waiter"
