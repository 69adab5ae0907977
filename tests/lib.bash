# shellcheck shell=bash
# lib.bash - the library of all shell tests with real processes. tests/e2e/README.md
# shows a test. `make lint` fails if a test defines one of these functions again.

sources=$(realpath "${BASH_SOURCE[0]%/*}/..")
# shellcheck source=scripts/cluster.bash
. "$sources/scripts/cluster.bash"
PATH=$sources/build/tools/bin:$PATH # the toolchains of scripts/deps
delay_ms_max=300 # most attempts of until_true start several processes

# ---- setup and teardown ----------------------------------------------------------------

# test_begin creates the directory $dir, and puts the programs of $build into PATH. The
# variable B names that build. The current directory must be $sources.
test_begin() {
    set -u
    build=$(realpath "${B:-build/release}")
    dir=$(mktemp -d "${TMPDIR:-/tmp}/pawl-e2e-XXXXXX")
    PATH=$build:$PATH
    unset "${!PAWLCTL_@}" "${!ETCDCTL_@}"
    export OPENSSL_CONF=/dev/null # see scripts/run-test
    passed=0 failed=0 failures=
    trap test_end EXIT
}

# test_end calls clean_up, if the test has such a function. Then it kills the background
# jobs, and the servers of $dir and of its subdirectories.
test_end() {
    local status=$? job cluster
    if declare -F clean_up >/dev/null; then
        clean_up
    fi
    for job in $(jobs -pr); do
        kill "$job" && await_exit "$job"
    done 2>/dev/null
    [ "$failed" -eq 0 ] || status=1
    [ "$status" -eq 0 ] || find "$dir" -maxdepth 2 -name '*.log' -exec tail -vn 20 {} +
    for cluster in "$dir" "$dir"/*/; do
        cluster_stop "${cluster%/}"
    done
    rm -rf "$dir"
    echo "$failures$passed passed, $failed failed"
    exit "$status"
}

# A program that links a library of $build needs this compiler flag, which may be empty.
sanitizer_flag() { grep -o -e '-fsanitize=[a-z,]*' "$build/flags" | head -n 1; }

# The leak check of the address sanitizer does not work under strace.
disable_leak_check() { export ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0; }

# ---- checks ----------------------------------------------------------------------------

# check NAME COMMAND... counts one test, which passes if the command succeeds.
check() {
    local name=${1//$'\n'/; }
    printed=
    if "${@:2}"; then
        passed=$((passed + 1))
        echo "ok $name"
    else
        failed=$((failed + 1))
        failures+="FAILED: $name${printed:+; the output was: ${printed:0:2000}}"$'\n'
        echo "not ok $name"
        return 1
    fi
}

# require NAME COMMAND... is a check that all later ones depend on.
require() { check "$@" || exit; }

check_equal() { # NAME WANTED GOT
    check "$1" prints_exactly "$2" printf %s "$3" || failures+="  wanted: $2"$'\n'
}

# ---- time limits -----------------------------------------------------------------------

# await_exit PID is `wait` with the time limit of until_true. A job that exceeds the limit is
# killed, and counts as a failed check even if the caller ignores the status.
await_exit() {
    if ! until_true fails kill -0 "$1" 2>/dev/null; then
        check "the background job exits: $(xargs -0 <"/proc/$1/cmdline")" false
        kill -KILL "$1"
    fi
    wait "$1"
}

# bounded PROGRAM [ARGUMENT...] ends the program at the same limit; the status is then 124 or
# 137. It is for commands such as `pawlctl lock`, which --command-timeout does not end.
bounded() { timeout --foreground -k 10 "${WAIT_TIMEOUT_S:-120}" "$@"; }

# ---- conditions, for check and until_true ----------------------------------------------

# `fails` accepts any error, unless the command cannot be run at all. Prefer fails_with. To
# check that a line is absent, use prints_no_line.
fails() {
    "$@"
    [[ $? != @(0|126|127) ]]
}

quietly() { "$@" >/dev/null 2>>"$dir/client.log"; }
logged() { grep -qsE -e "$2" "$dir/$1.log"; }   # SERVER REGEX
has_lines() { [ "$(wc -l <"$2")" -ge "$1" ]; } # N FILE: at least N

# capture COMMAND... sets $printed to the output and the errors of the command. It is not
# for background jobs, and neither are the conditions below.
capture() {
    "$@" >"$dir/printed" 2>&1
    local status=$?
    printed=$(<"$dir/printed")
    return "$status"
}

# These three accept any exit status.
prints() { capture "${@:2}"; [[ $printed == *"$1"* ]]; }              # TEXT COMMAND...
prints_exactly() { capture "${@:2}"; [[ $printed == "$1" ]]; }        # TEXT COMMAND...
prints_line() { capture "${@:2}"; grep -qE -e "$1" "$dir/printed"; } # REGEX COMMAND...

# The command must succeed: one that fails would not print the line either.
prints_no_line() { capture "${@:2}" && [ "$(grep -cE -e "$1" "$dir/printed")" = 0 ]; } # REGEX COMMAND...

fails_with() { ! capture "${@:2}" && [[ $printed == *"$1"* ]]; } # TEXT COMMAND...

exits_with() { # STATUS GLOB COMMAND...
    capture "${@:3}"
    [[ $? == "$1" && $printed == *$2* ]]
}

# ---- servers ---------------------------------------------------------------------------

# cluster_up PROGRAM NAME... starts a cluster in $dir, with $member_flags, and waits for it.
# The clients use it from now on.
cluster_up() {
    cluster_start "$dir" "$@"
    use_endpoints "$(<"$dir/endpoints")"
    until_true quietly cluster_is_listed || exit
}

# A member serves requests before the member list has its client URLs. Until then,
# `pawlctl --cluster` leaves out that member.
cluster_is_listed() {
    local list url
    list=$(pawlctl member list) || return
    for url in ${PAWLCTL_ENDPOINTS//,/ }; do
        [[ $list == *"$url"* ]] || return
    done
}

# cluster_use_tls DIR: the next cluster uses mutual TLS, and so do all clients.
# PAWL_CERTS is the directory of the certificates: ca.crt, and for the users root and
# app USER.crt and USER.key.
cluster_use_tls() {
    export PAWL_CERTS=$1/certificates
    mkdir "$PAWL_CERTS"
    (cd "$PAWL_CERTS" && pawlctl cert all 127.0.0.1 && pawlctl cert client app) \
        >"$1/certificates.log" || return
    scheme=https
    member_flags=(--cert-file "$PAWL_CERTS/server.crt"
        --key-file "$PAWL_CERTS/server.key"
        --trusted-ca-file "$PAWL_CERTS/ca.crt" --client-cert-auth
        --bcrypt-cost 4) # otherwise logins take most of the time of a test
    unset ETCDCTL_USER # there are no users yet
    export ETCDCTL_CACERT=$PAWL_CERTS/ca.crt
    export ETCDCTL_CERT=$PAWL_CERTS/root.crt ETCDCTL_KEY=$PAWL_CERTS/root.key
}

# cluster_enable_auth creates the users root and app; clients are root from now on.
# A user's password is its name. app may read and write the keys below /app/.
cluster_enable_auth() {
    local line
    while read -r line; do
        # shellcheck disable=SC2086 # word splitting is intended
        ctl $line </dev/null >/dev/null || return
    done <<'END'
user add root:root
user grant-role root root
user add app:app
role add app
role grant-permission app readwrite /app/ --prefix
user grant-role app app
auth enable
END
    export ETCDCTL_USER=root:root
}

# server_start NAME COMMAND... starts any server. An argument must be a path below $dir.
server_start() {
    printf '%s\n' "${@:2}" >"$dir/$1.command"
    member_restart "$dir" "$1"
}

# restart NAME [FLAG...] kills the server if it runs. The flags stay for later starts.
restart() {
    [ ! -e "$dir/$1.pid" ] || member_stop "$dir" "$1"
    [ $# -eq 1 ] || printf '%s\n' "${@:2}" >>"$dir/$1.command"
    member_restart "$dir" "$1"
}

# ---- clients ---------------------------------------------------------------------------

# endpoint WHERE prints the client addresses of a member of $dir, or of the cluster in a
# subdirectory. WHERE may also be the addresses themselves.
endpoint() {
    if [[ $1 == *:* ]]; then
        echo "$1"
    elif [ -e "$dir/$1.endpoint" ]; then
        echo "$(<"$dir/$1.endpoint")"
    else
        echo "$(<"$dir/$1/endpoints")"
    fi
}

# use_endpoints WHERE chooses the servers for pawlctl, and for all functions below.
use_endpoints() {
    PAWLCTL_ENDPOINTS=$(endpoint "$1")
    export PAWLCTL_ENDPOINTS
}

# at WHERE COMMAND... chooses them for one command.
at() { PAWLCTL_ENDPOINTS=$(endpoint "$1") "${@:2}"; }

# ctl is pawlctl with enough time for a busy machine. A background job calls pawlctl
# itself, so that a signal to $! reaches it.
ctl() { pawlctl --command-timeout 100s "$@"; }

revision() { ctl get a -w json | jq .header.revision; }
value_is() { prints_exactly "$2" ctl get "$1" --print-value-only "${@:3}"; } # KEY VALUE [FLAG...]
is_healthy() { quietly pawlctl endpoint health; }

# leader_name prints the name of the leader, and fails if no member of $dir leads.
leader_name() {
    local address file
    address=$(pawlctl endpoint status 2>/dev/null | awk -F ', ' '$5 == "true" { print $1; exit }')
    file=$(grep -lxF "${address#*://}" "$dir"/*.endpoint) && basename "$file" .endpoint
}

# http PATH [CURL_FLAG...] sends a request to the first endpoint, with $auth_token if it is set.
http() {
    local address=${PAWLCTL_ENDPOINTS%%,*}
    curl -s -m 120 ${auth_token:+-H "Authorization: $auth_token"} \
        ${ETCDCTL_CERT:+--cacert "$ETCDCTL_CACERT" --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY"} \
        "$scheme://${address#*://}$1" "${@:2}"
}

post() { http "/v3/$1" -d "${@:2}"; } # METHOD JSON [CURL_FLAG...]
encode() { printf %s "$1" | base64 -w 0; }
metric() { http /metrics | awk -v name="$1" '$1 == name { print $2 }'; }
metric_is() { prints_exactly "$2" metric "$1"; } # NAME VALUE

# check_metric SERIES CONDITION checks that awk's condition becomes true for the value v.
# scripts/check-monitoring looks for these two functions.
check_metric() { check "$1: $2" until_true metric_meets "$@"; }
metric_meets() { capture metric "$1" && awk -v v="$printed" "BEGIN { exit !(v != \"\" && ($2)) }"; }

log_in() { # USER PASSWORD: prints the token
    auth_token='' post auth/authenticate "{\"name\":\"$1\",\"password\":\"$2\"}" |
        grep -oP '"token":"\K[^"]+'
}

# sign NAME CA DAYS USAGE HOST creates NAME.crt and NAME.key with the common name "member".
# HOST is DNS:NAME or IP:ADDRESS. With 0 days, the certificate has expired.
sign() {
    openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=member -keyout "$1.key" |
        openssl x509 -req -CA "$2.crt" -CAkey "$2.key" -days "$3" -out "$1.crt" \
            -extfile <(printf 'extendedKeyUsage=%s\nsubjectAltName=%s\n' "$4" "$5")
} 2>>"$dir/certificates.log"

# set_validity NAME CA BEGIN END issues NAME.crt again with another validity period. CA is NAME for
# a self-signed certificate. BEGIN and END are dates for `date -d`, such as "-9 days".
set_validity() {
    local format=+%Y%m%d%H%M%SZ
    : >"$dir/issued"
    printf '%s\n' '[ca]' default_ca=test '[test]' "database=$dir/issued" "new_certs_dir=$dir" \
        rand_serial=yes policy=any copy_extensions=copyall '[any]' >"$dir/ca.conf"
    openssl x509 -x509toreq -copy_extensions copyall -in "$1.crt" -signkey "$1.key" -out "$dir/request" &&
        openssl ca -batch -notext -preserveDN -md sha256 -config "$dir/ca.conf" \
            -cert "$2.crt" -keyfile "$2.key" -in "$dir/request" -out "$1.crt.new" \
            -startdate "$(date -u -d "$3" $format)" -enddate "$(date -u -d "$4" $format)" &&
        mv "$1.crt.new" "$1.crt"
} 2>>"$dir/certificates.log"

# ---- faults ----------------------------------------------------------------------------

# preload LIBRARY... creates the program $dir/member for cluster_up. It runs pawld, or
# NAME.program, with these libraries of tests/e2e/preload/. They read NAME.dns, NAME.disk and
# NAME.clock; tests/e2e/lib/slowdisk.h and wallclock.h have the structs of the last two.
preload() {
    cat >"$dir/member" <<END
#!/bin/sh
own=\${0%/*}/\$2 program=pawld # the arguments begin with --name NAME
truncate -s 64 "\$own.disk" "\$own.clock"
[ -e "\$own.dns" ] || printf 127.0.0.1 >"\$own.dns"
[ ! -e "\$own.program" ] || program=\$own.program
export PAWL_TEST_SLOWDISK="\$own.disk" PAWL_TEST_WALLCLOCK="\$own.clock" PAWL_TEST_RESOLVER="\$own.dns"
export LD_PRELOAD="$(printf '%s.so ' "${@/#/$build/tests/e2e/preload/}")"
exec "\$program" "\$@"
END
    chmod +x "$dir/member"
}

poke() { # FILE OFFSET FORMAT VALUE...: the format is that of Perl's pack
    perl -e 'open(F, "+<", shift) or die; seek(F, shift, 0); print F pack(shift, @ARGV)' \
        "$dir/$1" "${@:2}"
}

# with_clock DATE COMMAND...: the wall clock of the command begins at that date.
with_clock() {
    local file=$BASHPID.clock
    truncate -s 64 "$dir/$file"
    poke "$file" 0 q $(($(date -d "$1" +%s) - EPOCHSECONDS))
    PAWL_TEST_WALLCLOCK=$dir/$file LD_PRELOAD=$build/tests/e2e/preload/wallclock.so "${@:2}"
}

delay_syncs() { poke "$1.disk" 0 L2 "$2" "$2"; }                     # NAME MS
stall_syncs() { poke "$1.disk" 8 L "$2"; }                           # NAME 1|0
stall_reads() { poke "$1.disk" 24 a16 "$2"; }                        # NAME THREAD; '' ends it
stall_syncs_of() { stall_syncs "$1" 2 && stall_reads "$@"; }         # NAME THREAD
read_waits() { [ "$(od -An -tu4 -j20 -N4 "$dir/$1.disk")" -gt 0 ]; } # NAME
fail_reads() { poke "$1.disk" 40 QQ "$(stat -c %i "$2")" "$3"; }     # NAME FILE OFFSET

# lock_state NAME [SQL]: another process locks the member's state.db, until unlock_states.
lock_state() {
    mkfifo "$dir/$1.sql"
    sqlite3 -cmd '.timeout 120000' -cmd "${2:-BEGIN IMMEDIATE}" -cmd ".system touch $dir/$1.locked" \
        "$dir/$1.data/member/state.db" <>"$dir/$1.sql" &
    state_lockers+=($!)
    until_true test -e "$dir/$1.locked"
}

unlock_states() {
    kill "${state_lockers[@]}" && wait "${state_lockers[@]}"
    state_lockers=()
    rm "$dir"/*.sql "$dir"/*.locked
} 2>/dev/null

# ---- documents -------------------------------------------------------------------------

# guide FILE HEADING [N] prints block N of that section of docs/FILE, or else "false". It does
# not count the blocks that packaging/set-names adds.
guide() {
    awk -v heading="$2" -v wanted="${3:-1}" '
        /^<!-- download/, /^<!-- \/download/ { next }
        /^```/ { in_block = !in_block; n += in_block; next }
        !in_block && /^#/ { sub(/^#+ /, ""); in_section = $0 == heading; n = 0 }
        in_block && in_section && n == wanted { print; found = 1 }
        END { if (!found) print "false" }' "$sources/docs/$1"
}
