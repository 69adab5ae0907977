#!/usr/bin/env bash
# test_pools.sh - runs pools.py, with direct connections to PostgreSQL and through PgBouncer.
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
test_begin
. tests/recipes/holders.bash
PATH=$PATH:/usr/sbin
cd "$dir" || exit

require "PostgreSQL starts" start_postgres
bouncer_port=$(free_ports 1)
cat >pgbouncer.ini <<END
[databases]
postgres = host=$PGHOST port=$PGPORT user=postgres
[pgbouncer]
listen_addr = $PGHOST
listen_port = $bouncer_port
unix_socket_dir =
auth_type = any
pool_mode = transaction
END
[ "$(id -u)" -ne 0 ] || echo 'user = postgres' >>pgbouncer.ini
server_start pgbouncer pgbouncer "$dir/pgbouncer.ini"
require "PgBouncer starts" until_true quietly psql -p "$bouncer_port" -c SELECT

run_tests() { # PORT SELECTION
    PGPORT=$1 "$python" -B -m pytest -q -x -p no:cacheprovider "$sources/tests/recipes/pools.py" -k "$2"
}

create_tables ''
check "a frozen pool" run_tests "$PGPORT" frozen
check "a frozen pool, through PgBouncer" run_tests "$bouncer_port" frozen

# On a busy machine, the timeout would end transactions that the other tests keep open.
no_timeout=/idle_in_transaction/d
create_tables $no_timeout
check "each isolation level" run_tests "$PGPORT" 'not frozen'
check "each isolation level, through PgBouncer" run_tests "$bouncer_port" 'not frozen'

# ---- without each part of the fence ----------------------------------------------
fails_without() { # SED_SCRIPT TEST
    create_tables "$no_timeout; $1" && fails_with '1 failed' run_tests "$PGPORT" "$2"
}
check "without advisory locks, an old pool overtakes the claim" fails_without /pg_advisory/d overtake
check "without FOR SHARE, an old snapshot passes" fails_without 's/ FOR SHARE;/;/' old_snapshot
check "without the check of the claim, a commit is missed" \
    fails_without 's/IF current_setting/IF false AND current_setting/' last_commit
