# shellcheck shell=bash
# workload.bash - the writes of scripts/keep-release and test_mixed_cluster.sh. They need
# facts.bash, `set -e -o pipefail`, and a cluster with authentication.

write_json() { post_as_root "$@" --fail-with-body; }
has_expired() { [ -z "$(as_root get "$1/expired")" ]; }

grant() { # ID TTL: prints the session
    write_json lease/grant "{\"ID\":$1,\"TTL\":$2}" -i |
        sed -n 's/^grpc-metadata-pawl-session: \([0-9a-f.]*\).*/\1/p'
}

acquire() { # NAME LEASE FIELDS
    write_json pawl/lock/acquire "{\"name\":\"$(printf %s "$1" | base64)\",\"lease\":$2$3}"
}

alarm() { # ACTION
    write_json maintenance/alarm "{\"action\":\"$1\",\"memberID\":1,\"alarm\":\"NOSPACE\"}"
}

# Uses every command of feature level 2. The keys that P names keep their history.
write_retained() { # P
    as_root retention add retained/
    as_root put "retained/$1" first
    as_root put "retained/$1" second
    as_root del "retained/$1"
    as_root retention add "$1-compacted/"
    as_root retention compact "$1-compacted/" "$(as_root put "$1-compacted/k" x -w json | jq .header.revision)"
    as_root retention add removed/
    as_root retention remove removed/
}

# Writes every kind of data of level 1, with every kind of command. P is a letter from a to f. It is the
# prefix of the keys, and also a lease id in hexadecimal. The alarm NOSPACE stays active.
write_all() { # P
    local p=$1 lease=$((16#$1)) id
    as_root put "$p/changed" compacted
    as_root compaction "$(as_root put "$p/changed" first -w json | jq .header.revision)"
    as_root put "$p/changed" second
    as_root put "$p/long" "$(seq -s ' ' 800)"
    as_root put "$p/deleted" x
    as_root del "$p/deleted"
    printf '\nput %s/txn-1 x\nput %s/txn-2 y\n\n\n' "$p" "$p" | as_root txn

    grant "$lease" 100000000 >"${dir:?}/session-$p"
    as_root put "$p/leased" x --lease "$p"
    write_json kv/put "{\"key\":\"$(printf %s "$p/once" | base64)\"}" \
        -H "pawl-session: $(cat "$dir/session-$p")" -H 'pawl-sequence: 1'
    grant 100 600
    as_root lease revoke 64

    acquire "$p-lock" "$lease" ',"value":"b3duZXI="'
    acquire "$p-shared" "$lease" ',"shared":true'
    acquire "$p-election" "$lease" ',"campaign":true,"value":"bGVhZGVy"'
    as_root lock "$p-released" -- true
    as_root guard add "$p/guarded/" "$p-lock"
    as_root guard add "$p/unguarded/" "$p-released"
    as_root lock "$p-released" -- pawlctl --user root:secret put --fenced "$p/unguarded/fenced" x
    as_root guard remove "$p/unguarded/"

    as_root role add "$p-role"
    as_root role grant-permission "$p-role" read "$p/" --prefix
    as_root user add "$p-user:password"
    as_root user grant-role "$p-user" "$p-role"
    as_root role add gone
    as_root role grant-permission gone write gone
    as_root role revoke-permission gone gone
    as_root user add gone:first
    as_root user passwd gone --interactive=false <<<second
    as_root user grant-role gone gone
    as_root user revoke-role gone gone
    as_root user delete gone
    as_root role delete gone
    as_root auth disable
    ctl auth enable

    as_root member add gone --learner --peer-urls http://127.0.0.1:1
    id=$(as_root member list | grep -F 'http://127.0.0.1:1,' | cut -d, -f1)
    as_root member update "$id" --peer-urls http://127.0.0.1:2
    as_root member remove "$id"

    # The leader records lease checkpoints meanwhile, and may renew logins.
    grant 101 12
    as_root put "$p/expired" x --lease 65
    until_true has_expired "$p"
    alarm ACTIVATE
}
