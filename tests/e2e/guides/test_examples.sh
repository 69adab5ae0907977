#!/usr/bin/env bash
# test_examples.sh - the examples in C and the recipes of the documents do what is
# said there, also after a host and the leader of the cluster are killed. A recipe
# whose command fails destroys nothing.
#
# The recipes are read from the documents. Each must be run here, or be listed with
# the reason why it cannot. The C programs are compiled like those of a user, with
# pkg-config and the installed library.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

pids=()

clean_up() {
    for pid in "${pids[@]}"; do
        kill -9 -- "-$pid" 2>/dev/null # pawlctl's commands end with it
    done
    [ "$failed" -eq 0 ] || tail -n 20 "$dir"/*/output
}

# Each recipe becomes a file "DOCUMENT: HEADING", with " 2" for the second one of a
# section. A recipe is a block marked as sh, or an indented block or .nf block in
# which a line has one of these programs.
mkdir "$dir/recipes" "$dir/used"
awk -v to="$dir/recipes" '
    function end_block() {
        if (is_sh || text ~ /(^|\n|\| ) *(pawlctl|pawld|pawl-salvage|etcdctl|curl|sqlite3|openssl|systemctl) /) {
            name = FILENAME ": " heading
            sub(".*/", "", name)
            name = name (count[name]++ ? " " count[name] : "")
            printf "%s", text >(to "/" name)
        }
        text = fenced = is_sh = ""
    }
    /^<!-- download/, /^<!-- \/download/ { next } # tests/packaging/test_release.sh runs these
    fenced && /^( *```|\.fi)/ { end_block(); next }
    /^( *```|\.nf)/ { fenced = 1; is_sh = /sh$/; next }
    fenced && FILENAME !~ /md$/ { gsub(/\\-/, "-"); gsub(/\\\(aq/, "\047"); gsub(/\\e/, "\\") }
    fenced || (/^    / && (text != "" || previous == "")) { text = text $0 "\n"; next }
    text != "" { end_block() }
    /^(#+|\.SH) / { heading = substr($0, length($1) + 2); gsub("/", " ", heading) }
    { previous = $0 }
    END { end_block() }
' README.md SECURITY.md docs/*.md docs/{start,develop,deploy,operate,recover,about,internals}/*.md \
    client/c/README.md client/ctl/*.1 server/*/*.8

# recipe NAME [SED_SCRIPT]: its text; the script fills in placeholders
recipe() {
    touch "$dir/used/$1"
    sed -e "${2:-}" "$dir/recipes/$1" || echo false
}

cannot_run() { # NAME REASON
    touch "$dir/used/$1"
    check "$1 exists" test -e "$dir/recipes/$1"
}

# run HOST NAME [SED_SCRIPT]: in the directory of that host, until a command fails
run() {
    mkdir -p "$dir/$1"
    env -C "$dir/$1" bash -ec "$(recipe "${@:2}")" >"$dir/$1/output" 2>&1
}

# start HOST COMMAND...: in a directory and a process group of its own
start() {
    local host=$1
    shift
    mkdir -p "$dir/$host"
    HOSTNAME=$host setsid env -C "$dir/$host" "$@" >"$dir/$host/output" 2>&1 &
    pids+=($!)
    echo $! >"$dir/$host/pid"
    disown
}

# script FILE: standard input becomes an executable file
script() {
    mkdir -p "$(dirname "$dir/$1")"
    cat >"$dir/$1"
    chmod +x "$dir/$1"
}

last_line_is() { # FILE TEXT
    [ "$(tail -n 1 "$dir/$1" 2>/dev/null)" = "$2" ]
}

has_line() { # FILE TEXT
    grep -qxF -e "$2" "$dir/$1" 2>/dev/null
}

# ---- start everything ---------------------------------------------------------
make -s -o all install B="${B:-build/release}" DESTDIR= PREFIX="$dir/usr" \
    >"$dir/install.log" 2>&1 || exit
PATH=$dir/usr/bin:$PATH
export PKG_CONFIG_PATH=$dir/usr/lib/pkgconfig LD_LIBRARY_PATH=$dir/usr/lib
export ASAN_OPTIONS=${ASAN_OPTIONS:-}:verify_asan_link_order=0 # stdbuf preloads a library
compiles() { # SOURCE LINES_MAX [PACKAGE]
    local name=${1##*/}
    # shellcheck disable=SC2046 # several words
    check "$name compiles" cc -std=c11 -Wall -Wextra -Werror $(sanitizer_flag) "$1" \
        $(pkg-config --cflags --libs pawl "${@:3}") -o "$dir/usr/bin/${name%.c}"
    check "$name has at most $2 lines of code" \
        test "$(grep -cvE '^(/\*| \*|#include|$)' "$1")" -le "$2"
}
for example in examples/*.c; do
    case $example in
    */event_loop.c) compiles "$example" 50 libevent_core ;; # it has three callbacks
    */tinylock.c) ;; # test_tinylock.sh compiles it
    *) compiles "$example" 20 ;;
    esac
done
manual=$dir/usr/share/man/man3/libpawl.3
sed -n '/^\.nf/,/^\.fi/{/^\./d;s/\\-/-/g;p}' "$manual" >"$dir/from_manual.c"
compiles "$dir/from_manual.c" 20
check "libpawl.3 names only what pawl.h has" \
    test -z "$(grep -oiE '\bpawl_[a-z_]+' "$manual" |
        grep -vxFf <(grep -oiE '\bpawl_[a-z_]+' client/c/pawl.h))"

cluster_up pawld n1 n2 n3
until_true pawlctl put app/config 'workers = 4' >"$dir/start.log" 2>&1 || exit

check "libpawl.3: the example runs" from_manual "$PAWLCTL_ENDPOINTS"
check "libpawl.3: it writes its key" value_is state 'done'

for name in loop1 loop2 loop3; do
    start "$name" stdbuf -oL event_loop "$PAWLCTL_ENDPOINTS"
    [ "$name" != loop1 ] || until_true has_line loop1/output working
done
check "event_loop.c has other events while it waits" until_true has_line loop2/output waiting
until_true has_line loop3/output waiting
kill "$(cat "$dir/loop3/pid")"
check "event_loop.c ends its wait on SIGTERM" until_true has_line loop3/output stopped
kill "$(cat "$dir/loop1/pid")"
check "event_loop.c: the next one works" until_true has_line loop2/output working
until_true pawlctl del --prefix report/ >>"$dir/start.log" 2>&1
check "event_loop.c notices the loss of its lock" until_true has_line loop2/output lost

for host in host1 host2; do
    script "$host/serve-as-primary" <<'END'
#!/bin/sh
mkdir ../has-failed 2>/dev/null && exit 1 # the first one in the cluster
echo "$HOSTNAME" >>../primaries
exec sleep 1000
END
    script "$host/follow" <<'END'
#!/bin/sh
echo "$1" >>followed
cat # it must not get the next leaders
exit 1
END
    start "$host" bash -c "$(recipe 'recipes.md: Leader election for any service')"
done
script reload/app <<'END'
#!/bin/bash
trap 'cat app.conf >>applied' HUP
cat app.conf >>applied
while :; do
    sleep 1000 &
    wait
done
END
reload=$(recipe 'recipes.md: Configuration with live reload')
start reload bash -c "$reload"
start config stdbuf -oL config "$PAWLCTL_ENDPOINTS"
start leader1 leader "$PAWLCTL_ENDPOINTS" leader1
until_true value_is worker leader1
start leader2 leader "$PAWLCTL_ENDPOINTS" leader2

until_true test -s "$dir/primaries"
first=$(cat "$dir/primaries")
second=host$((3 - ${first#host}))
check "recipes.md: one host serves" test "$first" = host1 -o "$first" = host2
check "recipes.md: the other one follows it" \
    until_true last_line_is "$second/followed" "$first"
check "recipes.md: the program reads its configuration" \
    until_true last_line_is reload/applied 'workers = 4'
check_equal "recipes.md: only its user can read that file" 600 "$(stat -c %a "$dir/reload/app.conf")"
check "config.c reads the configuration" \
    until_true has_line config/output 'app/config = workers = 4'

# ---- the leader of the cluster is killed, and those of both elections ---------
dead=$(until_true leader_name)
cluster_kill "$dir" "$dead"
kill -9 -- "-$(cat "$dir/$first/pid")" "-$(cat "$dir/leader1/pid")"
until_true pawlctl put app/config 'workers = 8' >>"$dir/start.log" 2>&1
check "recipes.md: the program reads its configuration again" \
    until_true last_line_is reload/applied 'workers = 8'
check_equal "recipes.md: the new file is private too" 600 "$(stat -c %a "$dir/reload/app.conf")"
check "config.c receives the change" \
    until_true last_line_is config/output 'app/config = workers = 8'
large=$(printf '%0140000d' 1)
put_large() {
    printf %s "$large" | pawlctl put app/config
}
until_true put_large >>"$dir/start.log" 2>&1
check "recipes.md: a configuration can be larger than an environment variable" \
    until_true last_line_is reload/applied "$large"
check "recipes.md: the other host serves" until_true last_line_is primaries "$second"
check "recipes.md: it is announced" \
    until_true last_line_is "$second/followed" "$second"
check "leader.c: the next one works" until_true value_is worker leader2

# ---- a missing key, or no server, leaves the configuration --------------------
keeps_configuration() { # VARIABLE=VALUE
    script stale/app <<<'#!/bin/sh'
    echo old >"$dir/stale/app.conf"
    # The recipe ends where it would wait to retry.
    env -C "$dir/stale" "$1" timeout "${WAIT_TIMEOUT_S:-120}" bash -c "sleep() { exit; }; $reload" \
        >"$dir/stale/output" 2>&1
    last_line_is stale/app.conf old
}
no_server=PAWLCTL_ENDPOINTS=not:valid # pawlctl fails at once
ln "$dir/reload/app.conf" "$dir/reload/before"
until_true pawlctl del app/config >>"$dir/start.log" 2>&1
check "recipes.md: app.conf stays if the key is missing" keeps_configuration A=
check "recipes.md: app.conf stays if pawlctl fails" keeps_configuration "$no_server"
check "recipes.md: app.conf stays when the key is deleted" last_line_is reload/app.conf "$large"
until_true pawlctl put app/config 'workers = 2' >>"$dir/start.log" 2>&1
until_true last_line_is reload/applied 'workers = 2'
check "recipes.md: the program never read an empty app.conf" prints_no_line '^$' cat "$dir/reload/applied"
check "recipes.md: app.conf is replaced in one step" last_line_is reload/before "$large"

# ---- commands that end --------------------------------------------------------
export STATUS=0
script usr/bin/make-report <<'END'
#!/bin/sh
[ "$STATUS" -ne 0 ] || echo all is well
exit "$STATUS"
END
ln "$dir/usr/bin/make-report" "$dir/usr/bin/run-backup"
fenced='recipes.md: Locks with fencing tokens'
check "recipes.md: a fenced write, with the endpoints as a flag" run job "$fenced" \
    "s/^pawlctl/$no_server pawlctl --endpoints $PAWLCTL_ENDPOINTS/"
check "recipes.md: it stores the report" value_is report 'all is well'
STATUS=1 check "recipes.md: it fails with make-report" fails run job "$fenced"
check "recipes.md: then the report stays" value_is report 'all is well'
fenced='pawlctl.1: FENCED WRITES'
STATUS=1 check "$fenced fails with run-backup" fails run job "$fenced"
check "$fenced writes nothing then" value_is backup/last ''
check "$fenced" run job "$fenced"
check "$fenced writes the date" prints_line '[0-9]:[0-9]{2}:[0-9]{2}' ctl get backup/last
check "pawlctl.1: a transaction" run job 'pawlctl.1: EXAMPLES 8'
check "pawlctl.1: it creates the key" value_is colour blue

mkdir "$dir/backup" && ctl snapshot save "$dir/backup/backup.db" >>"$dir/start.log" 2>&1
cp "$dir/backup/backup.db" "$dir/backup/before"
check "backups.md: a backup fails without a server" fails run backup \
    'backups.md: Backups' "s/10.0.0.1[^ ]*/127.0.0.1:$(free_ports 1)/"
check "backups.md: then the old one stays" cmp "$dir/backup/backup.db" "$dir/backup/before"
check "backups.md: a backup" run backup 'backups.md: Backups' \
    "s/10.0.0.1[^ ]*/$PAWLCTL_ENDPOINTS/"
check "backups.md: regular backups" run backup 'backups.md: Regular backups' 's|/var/[^ ]*|.|'

# ---- maintenance and members --------------------------------------------------
kill -9 -- "-$(cat "$dir/$second/pid")" "-$(cat "$dir/leader2/pid")"
member_restart "$dir" "$dead"
until_true pawlctl endpoint health >>"$dir/start.log" 2>&1
check "upgrading.md: the checks before an upgrade" \
    until_true run backup 'upgrading.md: Perform a rolling upgrade'
for n in '' ' 2' ' 3' ' 4' ' 5' ' 6' ' 7'; do
    check "pawlctl.1: example$n" until_true run manual "pawlctl.1: EXAMPLES$n"
done
check "pawlctl.1: the change is undone" value_is shop/workers 8
check "pawlctl.1: the job has run" test -s "$dir/manual/report.txt"
at="s/REVISION/$(pawlctl get a -w json | jq .header.revision)/"
check "compaction.md: hashes" until_true run job 'compaction.md: Compare the members' "$at"
check "compaction.md: by hand" run job 'compaction.md: Manual compaction' "$at"

check "history.md: a prefix is retained" run job 'history.md: Key history'
check "history.md: look back" run job 'history.md: View and undo changes' "s/--at 10m/--at 0s/"
check "history.md: the change is undone" value_is app/workers 4
check "history.md: export and import" run job 'history.md: Export and import'

export GIT_CONFIG_GLOBAL=$dir/gitconfig
git config --global user.name Ann
git config --global user.email ann@pawl.test
git config --global init.defaultBranch main
git init -q --bare "$dir/shop.git" && git clone -q "$dir/shop.git" "$dir/author" 2>/dev/null
commit_pool_size() {
    mkdir -p "$dir/author/shop/db"
    printf 'size: %s' "$1" >"$dir/author/shop/db/pool.yaml"
    (cd "$dir/author" && git add . && git commit -qm "size $1" && git push -q origin main)
}
in_step='history.md: Sync configuration from git'
commit_pool_size 20
check "history.md: a checkout is imported" run deploy "$in_step" "s,REPOSITORY,$dir/shop.git,"
commit_pool_size 2000
check "history.md: the job" run deploy "$in_step 2" "1s/ -- / --ttl 1h -- /"
good=$(sed -n 's/^imported on top of revision \([0-9]*\).*/\1/p' "$dir/deploy/output")
check "history.md: the job has imported the commit" value_is shop/db/pool.yaml 'size: 2000'
check "history.md: the commit of the change is known" \
    prints 'Ann: size 2000' ctl get shop-commit --rev "$((good + 1))"
check "history.md: the job runs again" run deploy "$in_step 2"
check_equal "history.md: the commit is recorded once" 1 "$(ctl get shop-commit -w json | jq '.kvs[0].version')"
check "history.md: the bad change is found" run deploy 'history.md: Revert a bad change'
check "history.md: it is reverted" run deploy 'history.md: Revert a bad change 2' "s/GOOD/$good/"
check "history.md: the good value is back" value_is shop/db/pool.yaml 'size: 20'
check "history.md: the commit is reverted" run deploy 'history.md: Revert a bad change 3'
check "history.md: git and pawl agree" grep -qx 'no changes' "$dir/deploy/output"

check "compaction.md: a prefix is compacted and removed" \
    run job 'compaction.md: Retained prefixes' "s,PREFIX,shop/,; s/REVISION/$good/"

check "exactly-once.md: a put, twice" until_true run job 'exactly-once.md: How to use it' \
    "s/127.0.0.1:2379/$(pawlctl endpoint health 2>/dev/null | awk '/is healthy/ { print $1; exit }')/; /v3.kv.put/,\$H; \$G"
check "exactly-once.md: it is applied once" \
    test "$(pawlctl get hits -w json | jq '.kvs[0].version')" = 1

id_of() { # WORD of its line
    pawlctl member list | grep -F "$1" | cut -d, -f1
}
peer=127.0.0.1:$(free_ports 1)
check "members.md: add" until_true run job 'members.md: Add a member' "s/10.0.0.4:2380/$peer/"
check "members.md: remove" run job 'members.md: Remove a member' "s/ID/$(id_of "$peer")/"
cluster_kill "$dir" "$dead"
check "members.md: replace" until_true run job 'members.md: Replace a dead member' \
    "s/ID/$(id_of ", $dead, ")/; s/10.0.0.3:2380/$peer/"

# ---- recipes that start servers -----------------------------------------------
# Their ports are free ones, and the machines 10.0.0.N are 127.0.0.N.
mapfile -t ports < <(free_ports 2)
machines="s/10\.0\.0\./127.0.0./g; s/:2379/:${ports[0]}/g; s/:2380/:${ports[1]}/g"
serves() {
    pawlctl --command-timeout 100s put a b >>"$dir/start.log" 2>&1
}
stop() { # HOST...
    local host
    for host in "$@"; do
        kill -9 -- "-$(cat "$dir/$host/pid")"
        until_true fails kill -0 -- "-$(cat "$dir/$host/pid")" 2>/dev/null
    done
}
start_three() { # NAME
    for n in 1 2 3; do
        start three bash -c "$(recipe "$1" \
            "s/name n1/name n$n/; /listen/s/10.0.0.1/10.0.0.$n/; s,/var/lib/pawl,data$n,; $machines")"
        mkdir -p "$dir/n$n" && mv "$dir/three/pid" "$dir/n$n/pid"
    done
}
export PAWLCTL_ENDPOINTS=127.0.0.1:${ports[0]}
start_three 'pawld.8: EXAMPLES'
check "pawld.8: three members" until_true serves
stop n1 n2 n3

rm -r "$dir"/three/data?
for n in 1 2 3; do
    check "restore.md: restore n$n" run three 'restore.md: Restore a backup' \
        "s,FILE,../backup/backup.db,; s/NEW --name n1/data$n --name n$n/
         /advertise/s/10.0.0.1/10.0.0.$n/; $machines"
done
start_three 'pawld.8: EXAMPLES'
check "restore.md: the restored cluster has the data" until_true value_is colour blue
stop n1 n2 n3
rm -r "$dir"/three/data?

check "pawlctl.1: certificates" run job 'pawlctl.1: CERTIFICATES'

# One member with the default flags, but for its ports.
export PAWL_LISTEN_CLIENT_URLS=http://$PAWLCTL_ENDPOINTS
export PAWL_LISTEN_PEER_URLS=http://127.0.0.1:${ports[1]} PAWL_BCRYPT_COST=4
start manual bash -ec "$(recipe 'pawld.8: EXAMPLES 2')"
check "pawld.8: one member" until_true serves
stop manual
start manual bash -ec "unset PAWL_LISTEN_CLIENT_URLS; $(recipe 'pawld.8: EXAMPLES 3' "$machines")"
PAWLCTL_CACERT=$dir/manual/ca.crt PAWLCTL_CERT=$dir/manual/root.crt PAWLCTL_KEY=$dir/manual/root.key \
    check "pawld.8: one member with TLS" until_true serves
stop manual
start manual bash -ec "$(recipe 'pawld.8: EXAMPLES 4')"
check "pawld.8: a restored member" until_true value_is shop/workers 8
stop manual

# The files of a running member are copied. It is paused meanwhile, because a checkpoint between
# state.db and its WAL could make the copy inconsistent.
is_in_state_db() { # VALUE
    sqlite3 -readonly "$dir/live/default.pawl/member/state.db" \
        'SELECT whole_value FROM revisions_with_values' 2>/dev/null | grep -qxF "$1"
}
start live pawld
until_true serves
ctl put colour copied >>"$dir/start.log"
until_true is_in_state_db copied
kill -STOP -- "-$(cat "$dir/live/pid")"
cp -a "$dir/live/default.pawl" "$dir/live/COPY"
kill -CONT -- "-$(cat "$dir/live/pid")"
stop live
check "recovery.md: restore a copy of state.db" run live 'recovery.md: Disk and VM snapshots'
start live pawld --data-dir NEW
check "recovery.md: the restored copy has the data" until_true value_is colour copied
stop live

start quick pawld
until_true serves
check "disks.md: sqlite3" run quick 'disks.md: Read the data with SQLite'
check "disks.md: it prints the tables" grep -q 'CREATE TABLE' "$dir/quick/output"
check "compaction.md: an alarm" run job 'compaction.md: Alarms' "$machines"
check "compaction.md: it makes the cluster read-only" fails_with 'corrupt cluster' ctl put a b
pawlctl --command-timeout 100s alarm disarm >>"$dir/start.log" 2>&1
users='users.md: Set up RBAC with users and roles'
check "users.md: users need passwords" fails run job "$users" </dev/null
check "users.md: authentication stays off then" serves
# Each pawlctl reads all of its input, so each gets its own.
check "users.md: users" run job "$users" 's/^pawlctl/yes secret | &/'
check "users.md: app may write" pawlctl --user app:secret put app/a b >>"$dir/start.log"
check "users.md: others may not" fails_with 'user name is empty' ctl put a b
stop quick
start quick bash -ec "$(recipe 'users.md: JSON Web Tokens')"
check "users.md: a login with JWT" \
    until_true pawlctl --user app:secret put app/a b >>"$dir/start.log" 2>&1

# ---- all recipes --------------------------------------------------------------
rm "$dir"/recipes/tutorial.md:* # test_tutorial.sh runs them
cannot_run 'README.md: Install' 'it installs packages, and builds for minutes'
cannot_run 'README.md: Test' 'make check runs for minutes'
cannot_run 'upgrading.md: Check the restarted member' 'it needs TLS: test_upgrade_check.sh runs it'
cannot_run 'proxies.md: Unix sockets' 'it needs /run/pawl: test_unix_sockets.sh has such commands'
cannot_run 'members.md: Numbered members' 'its hosts do not exist: test_pawlctl.sh has such commands'
cannot_run 'salvage.md: Salvage corrupt files' 'it needs corruption: test_salvage.sh has such a command'
cannot_run 'restore.md: Patroni after a recovery' 'it needs Patroni: tests/clients/patroni runs it'
rm "$dir"/recipes/{install.md:,machines.md:,upgrading.md:\ Upgrade}* # tests/packaging/test_install.sh runs them
rm "$dir"/recipes/containers.md:* # they need Docker
rm "$dir"/recipes/{locks,lock-protocol,migrating}.md:* # tests/clients runs them
rm "$dir"/recipes/two-sites.md:* # the tests of sites/ run them
rm "$dir"/recipes/backups.md:\ Encrypted* # make check-s3 runs them
rm "$dir"/recipes/{fencing.md:,recipes.md:\ A\ prefix}* # make check-recipes runs them
rm "$dir"/recipes/disks.md:\ File* # make check-disks runs it
rm "$dir"/recipes/tinylock.md:* # test_tinylock.sh runs them
rm "$dir"/recipes/testing.md:* # test_testing.sh runs them
rm "$dir"/recipes/{monitoring,web-ui}.md:* # test_guides.sh runs them
rm "$dir"/recipes/building.md:* # tests/platforms tries what they do
rm "$dir"/recipes/{kubernetes,scaling}.md:* # make check-kubernetes tries what they do
cannot_run "restore.md: A planned migration: \`--keep-revisions\`" 'it is incomplete: test_etcd_files.sh'
rm "$dir"/recipes/{tls,certificates}.md:* # test_certificate_changes.sh does
check "each recipe of the documents is run here" \
    diff <(ls "$dir/recipes") <(ls "$dir/used")
