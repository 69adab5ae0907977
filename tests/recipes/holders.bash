# shellcheck shell=bash
# holders.bash - what the tests of the recipes share: the real stores, and a holder of the
# lock "report" that is frozen at a chosen moment. Source it after test_begin.
#
#     gate_in_network or gate_before    choose the moment
#     freeze_holder COMMAND...          start the old holder, and freeze it at that moment
#     (the next holder writes)
#     resume_holder                     let the old holder go on until it ends
#
# Each test also runs its recipe without the fence, and expects a stale write. That shows that
# the chosen moment is one at which the fence matters.
# shellcheck disable=SC2034,SC2154 # the variables are shared with lib.bash and the tests

examples=$sources/examples
tools=$sources/build/recipes
python=$tools/python/bin/python
frozen=()

clean_up() {
    [ "${#frozen[@]}" -eq 0 ] || kill -9 "${frozen[@]}"
    [ ! -e "$dir/pg" ] || as_postgres pg_ctl stop -m immediate -D "$dir/pg/data"
} >/dev/null 2>&1

# changed FILE SED_SCRIPT prints the path of a changed copy, and fails if nothing has changed.
changed() {
    local copy
    copy=$(mktemp -d -p "$dir")/${1##*/}
    sed -E "$2" "$1" >"$copy" && chmod +x "$copy" && ! cmp -s "$1" "$copy" && echo "$copy"
}

# ---- stores ----------------------------------------------------------------------------

as_postgres() { # it does not run as root
    if [ "$(id -u)" -eq 0 ]; then
        setpriv --reuid postgres --regid postgres --clear-groups "$@"
    else
        "$@"
    fi
}

start_postgres() {
    local versions=(/usr/lib/postgresql/*/bin) # Debian keeps them out of PATH
    unset "${!PG@}"
    PGPORT=$(free_ports 1)
    export PATH=${versions[-1]}:$PATH PGHOST=127.0.0.1 PGPORT PGUSER=postgres
    chmod 755 "$dir"
    mkdir -m 777 "$dir/pg"
    as_postgres initdb --no-sync -A trust -U postgres -D "$dir/pg/data" &&
        as_postgres pg_ctl start -w -t 300 -D "$dir/pg/data" -l "$dir/pg/server.log" \
            -o "-h $PGHOST -p $PGPORT -k '' -F"
} >"$dir/postgres.log"

# create_tables SED_SCRIPT replaces all tables by those of the guide, after these changes.
create_tables() {
    {
        echo 'DROP SCHEMA public CASCADE; CREATE SCHEMA public;'
        guide develop/fencing.md 'Fencing a table in PostgreSQL' | sed -E "$1"
    } | quietly psql -v ON_ERROR_STOP=1
}

rows() { psql -Atc 'SELECT text FROM reports ORDER BY text' | xargs; }

# start_s3 creates my-bucket, for boto3 and for the remote s3 of rclone.
start_s3() {
    s3_port=$(free_ports 1)
    unset "${!AWS_@}" "${!RCLONE_@}"
    export MINIO_ROOT_USER=ACCESS_KEY MINIO_ROOT_PASSWORD=SECRET_KEY MINIO_BROWSER=off MINIO_UPDATE=off
    export AWS_ACCESS_KEY_ID=ACCESS_KEY AWS_SECRET_ACCESS_KEY=SECRET_KEY AWS_DEFAULT_REGION=us-east-1
    export AWS_ENDPOINT_URL=http://127.0.0.1:$s3_port no_proxy=127.0.0.1
    export RCLONE_CONFIG=$dir/rclone.conf
    printf '%s\n' '[s3]' 'type = s3' 'provider = Minio' 'env_auth = true' \
        "endpoint = $AWS_ENDPOINT_URL" >"$RCLONE_CONFIG"
    server_start minio "$tools/minio/bin/minio" server --address "127.0.0.1:$s3_port" \
        --certs-dir "$dir/minio-certificates" "$dir/objects"
    until_true quietly rclone mkdir s3:my-bucket
}

# restore_pawl BACKUP replaces the cluster, whose only member is n1.
restore_pawl() {
    local command
    mapfile -t command <"$dir/n1.command"
    member_stop "$dir" n1 && rm -r "$dir/n1.data" &&
        quietly "${command[@]}" --restore-from "$1" &&
        member_restart "$dir" n1 && until_true is_healthy
}

# ---- the moment ------------------------------------------------------------------------

# gate_in_network PORT REGEX [N] sets $gate_port, which leads to PORT. The Nth request that
# matches is held up there. So it arrives after the thaw, whatever its sender does then.
gate_in_network() {
    gate=$(mktemp -d -p "$dir")
    gate_port=$(free_ports 1)
    "$python" "$sources/tests/recipes/gate.py" "$gate_port" "$1" "$2" "${3:-1}" "$gate" &
    until_true test -e "$gate/listens"
}

# gate_before PROGRAM WORD: with $gate first in its PATH, a script waits before it runs the
# program with this first argument.
gate_before() {
    gate=$(mktemp -d -p "$dir")
    cat >"$gate/$1" <<END
#!/bin/sh
if [ "\$1" = $2 ]; then
    touch $gate/reached
    until [ -e $gate/open ]; do sleep 0.05; done
fi
exec $(command -v "$1") "\$@"
END
    chmod +x "$gate/$1"
}

# ---- the old holder --------------------------------------------------------------------

freeze_tree() { # PID
    local child
    kill -STOP "$1" 2>/dev/null || return 0
    frozen+=("$1")
    for child in $(ps -o pid= --ppid "$1"); do
        freeze_tree "$child"
    done
}

# A frozen holder cannot tell a break from the end of its lease, and a break saves the wait.
# test_cron.sh lets the lease expire.
freeze_holder() { # COMMAND...
    "$@" >>"$dir/old.log" 2>&1 &
    old_holder=$!
    until_true test -e "$gate/reached" || return
    freeze_tree "$old_holder"
    quietly ctl lock-break report --reason 'it is frozen'
}

has_ended() { [[ $(ps -o state= -p "$1") != [^Z] ]]; } # PID

# `pawlctl lock` and its supervisor kill the job when they wake up. The worst case is that
# the job runs first, so these two are thawed last.
resume_holder() {
    local n_supervisors=0
    [ "$(ps -o comm= -p "${frozen[0]}")" != pawlctl ] || n_supervisors=2
    touch "$gate/open"
    kill -CONT "${frozen[@]:n_supervisors}" 2>/dev/null
    until_true has_ended "${frozen[n_supervisors]}"
    kill -CONT "${frozen[@]}" 2>/dev/null
    frozen=()
    wait "$old_holder" || true
}

# A holder that is blocked forever must fail the test, and not hang it.
next_holder() { quietly timeout 120 "$@"; }
