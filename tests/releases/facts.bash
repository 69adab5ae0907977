# shellcheck shell=bash
# facts.bash - what scripts/keep-release records, and what later versions must still show.
# Each function prints sorted lines. They need tests/lib.bash, $dir, and pawld and pawlctl in PATH.

# start_kept FLAG...: the member in $dir/kept.data, on free ports.
start_kept() {
    # shellcheck disable=SC2034 # for cluster_start
    member_flags=(--auto-compaction-retention 0 --disk-reserve-bytes 0 --bcrypt-cost 4 "$@")
    cluster_start "${dir:?}" pawld kept
    use_endpoints kept
    until_true is_healthy
}

as_root() { ctl --user root:secret "$@"; }

post_as_root() { auth_token=$(log_in root secret) post "$@"; }

# One line for each value of a result, and for the length of each list. So a later version
# may add fields.
result_of() { # COMMAND...
    as_root "$@" -w json | jq -r --arg command "$*" '
        del(.header, .cluster_id, .member_id, .raft_term, .ttl) | paths as $path | getpath($path) |
        select(type != "object") | if type == "array" then "\(length) items" else . end |
        "\($command): \($path | join(".")) = \(.)"'
}

# Only members and clients of feature level 2 have these.
retention_facts() {
    {
        result_of retention list | grep -v 'size' # the estimate and its limit may change
        result_of history retained/ --prefix
    } | LC_ALL=C sort
}

data_facts() {
    {
        result_of get '' --prefix
        result_of history a/changed
        result_of history b/changed
        result_of history b/deleted
        result_of locks
        result_of guard list
        result_of auth status
        result_of user list
        result_of user get b-user
        result_of role get a-role
        result_of lease timetolive a --keys
        result_of lease timetolive b --keys
        result_of lease list
        result_of alarm list
        pawlctl --user b-user:password get b/changed --print-value-only | sed 's/^/b-user reads: /'
    } | LC_ALL=C sort
}
