#!/usr/bin/env bash
# test_pawlctl.sh - pawlctl with a cluster of three members: options of get and
# watch, transactions, maintenance, limits, and the environment that `member add`
# prints. The man pages have every flag and command.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

# prints_words WORDS COMMAND...: it succeeds, and these are the words of its output
prints_words() { printed=$("${@:2}") && [ "$(xargs <<<"$printed")" = "$1" ]; }

# ---- man pages ----------------------------------------------------------------
# page_has_all PAGE: each line of standard input, a flag or a command, is in it
page_has_all() {
    local text word missing=0
    text=$(sed 's/\\-/-/g; s/"//g' "$1")
    while read -r word; do
        if ! grep -qE -e "(^|[ ,])$word([ ,=]|\$)" <<<"$text"; then
            echo "$1 lacks $word"
            missing=1
        fi
    done
    return "$missing"
}
check "pawld --help has at most 80 columns" test "$(pawld --help | wc -L)" -le 80
commands=$(pawlctl --help | sed '/^global flags/,$d' | grep -oE '^  [a-z-]+( [a-z-]+)*' | cut -c3-)
flags=$(xargs -L1 pawlctl help <<<"$commands" | grep -oE '^  (-., |    )--[a-z-]+' | cut -c7- | sort -u)
check "pawlctl.1 has each command" page_has_all client/ctl/pawlctl.1 <<<"$commands"
# grep -v: these flags are pawld's, except that --min and --max stand for several
check "pawlctl.1 has each flag, and no others" diff <(echo "$flags") \
    <(sed 's/\\-/-/g' client/ctl/pawlctl.1 | grep -oE -e '--[a-z][a-z-]*' |
        grep -vxE -e '--(restore-from|client-cert-auth|listen-client-urls|auto-compaction-retention|leader-priority|quota-.*|.*-crl-file|min|max)' | sort -u)

# ---- flags that exclude each other --------------------------------------------
check "--discovery-srv with --endpoints is rejected" grep -q 'cannot be used with --endpoints' \
    <(pawlctl --endpoints 127.0.0.1:1 get a --discovery-srv pawl.test 2>&1)
check "but not with endpoints in the environment" grep -q 'pawlctl version' \
    <(PAWLCTL_ENDPOINTS=127.0.0.1:1 pawlctl --discovery-srv pawl.test version)
check "--discovery-srv-name alone is rejected" grep -q 'requires --discovery-srv' \
    <(pawlctl --discovery-srv-name a get a 2>&1)

# ---- a cluster ----------------------------------------------------------------
export ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=100ms ETCD_QUOTA_BACKEND_BYTES=3000000
cluster_up pawld n1 n2 n3
until_true pawlctl put a 1 >"$dir/start.log" 2>&1 || exit
for change in "b 2" "c 3" "a last"; do
    # shellcheck disable=SC2086 # key and value
    pawlctl put $change >>"$dir/start.log"
done

# The command fails at the last change, which ends the watch.
# shellcheck disable=SC2016 # for the other shell
keys=$(pawlctl watch a c --rev 2 -- \
    sh -c 'echo "$PAWL_KEY"; [ "$PAWL_VALUE" != last ]' | tr '\n' ' ')
check "a watch of a range ends before END" test "$keys" = "a b a "

owner() { pawlctl lock job --ttl 600 "$@" -- pawlctl lock-check job | sed -n 3p; }
check "the owner of a lock is user, host and process" \
    grep -qx "$(id -un)@$(uname -n), pid [0-9]*" <(owner)
check "--owner sets another" test "$(owner --owner 'night shift')" = "night shift"

ctl put piped kept >/dev/null
false | ctl put piped 2>/dev/null
check "put rejects an empty input" test "$? $(ctl get piped --print-value-only)" = "2 kept"
check "put accepts an empty argument" test "$(ctl put piped '')" = OK

# command_gets SIZE: a watch's command gets the file "value" as its input, and
# PAWL_VALUE has SIZE bytes
command_gets() {
    ctl put value <"$dir/value" >/dev/null
    # shellcheck disable=SC2016 # for the other shell
    [ "$(PAWL_VALUE=inherited timeout 120 pawlctl watch value --rev "$(revision)" -- \
        sh -c 'cmp - "$0" && echo ${#PAWL_VALUE}; false' "$dir/value" \
        2>"$dir/watch.log")" = "$1" ]
}
printf '%0131060d' 1 >"$dir/value"
check "the longest variable is set" command_gets 131060
printf 1 >>"$dir/value"
check "a longer value is on standard input only" command_gets 0
check "a message has size and limit" grep -q 'PAWL_VALUE .*131061.*131060' "$dir/watch.log"
printf 'a\0b' >"$dir/value"
check "a value with a zero byte is on standard input only" command_gets 0

# ---- ranges, filters, transactions --------------------------------------------
first=$(($(revision) + 1))
for key in r/1 r/2 r/3 r/1; do
    ctl put $key x >/dev/null
done
for row in "min-mod r/1 r/2 r/3" "max-mod r/2" "min-create r/2 r/3" "max-create r/1 r/2"; do
    flag=--${row%% *}-rev
    check "get $flag" prints_words "${row#* }" ctl get r/ --prefix --keys-only "$flag" $((first + 1))
done
check "get --min-mod-rev leaves older changes out" \
    prints_words r/1 ctl get r/ --prefix --keys-only --min-mod-rev $((first + 3))
check "get --stream" prints_words "r/1 x r/2 x" ctl get r/ --prefix --stream --limit 2
check "get --stream has one order" \
    grep -q RangeStream <(ctl get r/ --prefix --stream --order descend 2>&1)

first_change() { # FLAG...
    # shellcheck disable=SC2016 # for the other shell
    ! timeout 120 pawlctl watch r/ --prefix "$@" -- sh -c 'echo "$PAWL_EVENT $PAWL_KEY"; false'
}
ctl del r/2 >/dev/null
ctl put r/4 x >/dev/null
check "watch --no-puts" prints_words "delete r/2" first_change --no-puts --rev $first
check "watch --no-deletes" prints_words "put r/4" first_change --no-deletes --rev $((first + 4))
check "watch --progress-notify" \
    grep -qx "progress notify: $(revision)" <(timeout 120 pawlctl watch idle --progress-notify 2>&1)

printf '%s\n' '' txn 'ver("r/2") > "0"' '' '' 'get r/3' '' 'put t 1' '' '' >"$dir/txn"
check "a nested transaction" prints_words "SUCCESS FAILURE r/3 x OK" ctl txn <"$dir/txn"
check "a nested transaction in JSON" \
    grep -q 'ResponseTxn.*ResponseRange.*ResponsePut' <(ctl txn -w json <"$dir/txn")
check "txn -i prompts for each list" test "compares: success failure SUCCESS" = \
    "$(printf '\n\n\n' | ctl txn -i 2>&1 | cut -d' ' -f1 | xargs)"

# ---- a directory of backups ---------------------------------------------------
mkdir "$dir/backups" "$dir/backups/pawl-20010101T000000Z.db"
ln -s notes "$dir/backups/pawl-20020101T000000Z.db"
touch "$dir/backups/"{notes,pawl-20030101T000000Z.db.gz,pawl-2004011T000000Z.db} \
    "$dir/backups/"pawl-{2005,2006,2007,2999}0101T000000Z.db
before=$(ls "$dir/backups")
changes() { # since then: removed files with <, new ones with >
    diff <(echo "$before") <(ls "$dir/backups") | sed -n 's/^>.*-20......T......Z.db$/> new/; /^[<>]/p'
}
ctl snapshot save "$dir/backups" --keep 1 --endpoints 127.0.0.1:1 --command-timeout 1ms 2>/dev/null
check "a backup that fails removes nothing" prints_words "" changes
ctl snapshot save "$dir/backups" --keep 1 --stale 2>/dev/null
check "nor does one that may be stale" prints_words "" changes
ctl snapshot save "$dir/backups" --keep 2 >"$dir/backups.log"
check "--keep removes only its own older files" \
    prints_words "< pawl-20050101T000000Z.db < pawl-20060101T000000Z.db > new" changes

check "a terminal shows the progress of a backup" prints '100 % of' \
    script -qec "pawlctl --command-timeout 100s snapshot save $dir/shown.db" /dev/null </dev/null

# The same directory for an empty cluster, as after the loss of all data.
mkdir "$dir/empty" "$dir/went-back"
cluster_start "$dir/empty" pawld one
save_empty() { at empty ctl snapshot save "$dir/went-back" --keep 1 >"$dir/went-back.log" 2>&1; }
good=$dir/went-back/pawl-20050101T000000Z.db
ctl snapshot save "$good" >/dev/null
revision=$(ctl snapshot status "$good" -w json | jq -r .revision)
at empty ctl get key # waits for the server; a backup makes only one attempt
save_empty
check "--keep fails if the revision went back" test $? = 1
check "it names the last good backup" grep -q "went backwards: $good has revision $revision," "$dir/went-back.log"
mv "$dir"/went-back/pawl-20[1-9]* "$dir/went-back/pawl-20060101T000000Z.db"
for ((i = 0; i < revision; i++)); do at empty ctl put key value >/dev/null; done
save_empty
check "it still fails when the revision has passed the old one" test $? = 1 -a -e "$good"
rm "$good"
check "it works again without the old backup" save_empty
check "and keeps one" test "$(find "$dir/went-back" -type f | wc -l)" = 1
cp "$dir/shown.db" "$dir/went-back/pawl-20040101T000000Z.db"
cp "$dir/shown.db" "$good"
mv "$dir"/went-back/pawl-20[1-9]* "$dir/went-back/pawl-20060101T000000Z.db"
check "a backup of another cluster with a higher revision succeeds" save_empty
check "the last backup of the old cluster stays, and no other" \
    prints_exactly "$good" find "$dir/went-back" -name 'pawl-200*'
check "a warning names it" grep -q "keeping $good" "$dir/went-back.log"
gunzip <"$sources/tests/e2e/etcdfiles/3.7.snapshot.gz" >"$good"
revision=$(ctl snapshot status "$good" -w json | jq -r .revision)
for ((i = 0; i < revision; i++)); do at empty ctl put key value >/dev/null; done
rm "$dir"/went-back/pawl-20[1-9]*
save_empty
check "a backup without a cluster ID is removed as usual" test ! -e "$good"
cluster_stop "$dir/empty"

# ---- the members --------------------------------------------------------------
check "--cluster asks all members" \
    test "$(pawlctl --endpoints "${PAWLCTL_ENDPOINTS%%,*}" endpoint status \
        --cluster | wc -l)" -eq 3
check "the status has the version of pawl" \
    test "$(ctl endpoint status | grep -cF ", $(cat VERSION), ")" -eq 3
check "in JSON, beside that of etcd" prints_words "$(cat VERSION) 3.7" jq -r \
    '.[0].Status | .pawlVersion, .version[:3]' <(ctl endpoint status -w json)
check "pawld --version has etcd's line too" \
    grep -qxE 'etcd Version: 3\.7\.[0-9]+' <(pawld --version)
check_equal "under the name etcd, that line is the first" "$(pawld --version | tac)" \
    "$(exec -a /opt/bin/etcd pawld --version)"

move_leader() { # ENDPOINT ID
    pawlctl --endpoints "$1" move-leader --cluster "$2" >>"$dir/move.log" 2>&1 &&
        pawlctl endpoint status | grep -q "^$1, .* true, false, "
}
for endpoint in ${PAWLCTL_ENDPOINTS//,/ }; do
    id=$(pawlctl member list | grep -F "$endpoint" | cut -d, -f1)
    check "the leader moves to $endpoint" \
        until_true move_leader "$endpoint" "$id"
done
check "the old leader logs the client" \
    until_true grep -qs 'transferring leadership to .*, at the request of client 127.0.0.1:' "$dir"/n?.log
check "a member's name is as good as its id" \
    until_true move_leader "${PAWLCTL_ENDPOINTS%%,*}" n1
check "an unknown name gets the list" \
    grep -qx '  [0-9a-f]* n2' <(ctl member remove n9 2>&1)
lease=$(ctl lease grant 600 -w json --hex | jq -r .ID)
check "an id goes through jq" ctl lease revoke "$lease"

# ---- calls without a command --------------------------------------------------
downgrade() { # ACTION VERSION TEXT: the response has the text
    post maintenance/downgrade "{\"action\":\"$1\",\"version\":\"$2\"}" | grep -q "$3"
}
check "VALIDATE accepts one minor version less" downgrade VALIDATE 3.6 '"version":"3.7"'
check "ENABLE rejects it" downgrade ENABLE 3.6 'invalid downgrade target'
for action in VALIDATE ENABLE; do
    check "$action rejects two less" downgrade $action 3.5 'invalid downgrade target'
    check "$action needs a version" downgrade $action three 'version format'
done
check "CANCEL of a downgrade succeeds" downgrade CANCEL '' '"version":"3.7"'

# ---- endpoints of two clusters ------------------------------------------------
other_cluster() { # NAME
    mapfile -t ports < <(free_ports 2)
    server_start "$1" pawld --name "$1" --data-dir "$dir/$1.data" \
        --listen-client-urls "http://127.0.0.1:${ports[0]}" \
        --listen-peer-urls "http://127.0.0.1:${ports[1]}" \
        --initial-cluster "$1=http://127.0.0.1:${ports[1]}"
    until_true pawlctl --endpoints "127.0.0.1:${ports[0]}" put k "$1" >>"$dir/start.log" 2>&1
    endpoint=127.0.0.1:${ports[0]}
}
other_cluster x
both=$endpoint
other_cluster y
both+=,$endpoint
is_rejected() { fails_with 'different clusters' at "$both" ctl --dial-timeout 100s "$@"; }
check "a lock is rejected with endpoints of two clusters" is_rejected lock job -- true
check "such endpoints are not healthy" is_rejected endpoint health
cluster_kill "$dir" y
timeout 120 pawlctl --command-timeout 100s --endpoints "$both" watch k --rev 1 >"$dir/both.log" 2>&1 &
watch=$!
until_true grep -qx x "$dir/both.log"
cluster_kill "$dir" x
member_restart "$dir" y
wait "$watch"
check "a watch does not continue in a cluster that was down at its start" \
    grep -q 'cluster ID mismatch: member y' "$dir/both.log"
cluster_kill "$dir" y

# ---- a new member -------------------------------------------------------------
mapfile -t ports < <(free_ports 2)
pawlctl member add n4 --peer-urls "http://127.0.0.1:${ports[0]}" >"$dir/n4.added"
mapfile -t variables < <(grep "=" "$dir/n4.added" | tr -d '"')
server_start n4 env "${variables[@]}" pawld --data-dir "$dir/n4.data" \
    --listen-client-urls "http://127.0.0.1:${ports[1]}"
is_voter() {
    pawlctl member list | grep -q ", started, n4, .*, false$"
}
check "a member starts with what 'member add' prints, and votes" \
    until_true is_voter
check "a voter cannot be promoted" fails_with 'can only promote a learner' \
    ctl member promote "$(ctl member list | awk -F ', ' '$3 == "n4" { print $1 }')"

# ---- numbered members ---------------------------------------------------------
scale() { # N FLAG...
    pawlctl member scale --peer-urls 'http://127.0.0.1{}:1' "$@" >>"$dir/scale.log" 2>&1
}
has_numbers() { # the numbers of the members of scale()
    [ "$(pawlctl member list | sed -n 's|.*//127.0.0.1\([0-9]\):1,.*|\1|p' | sort | xargs)" = "$*" ]
}
scale 2
check "member scale adds members" has_numbers 0 1
check "it is idempotent" scale 2
scale 3
check "it adds only the missing member" has_numbers 0 1 2
scale 0
check "it refuses to remove all voters" test $? = 2
scale 1 --peer-urls http://127.0.0.10:1
check "it rejects a URL without a place for the number" test $? = 2
scale 1
check "it removes the higher numbers" has_numbers 0
deployed=(--deployed "$dir/deployed")
check "with --deployed, a first deployment needs no member" scale 2 "${deployed[@]}" --endpoints 127.0.0.1:1
echo 2 >"$dir/deployed"
check "neither does one that keeps the number" scale 2 "${deployed[@]}" --endpoints 127.0.0.1:1
scale 3 "${deployed[@]}" --endpoints 127.0.0.1:1
check "another number is rejected if no member responds" logged scale 'from 2 to 3 members requires a quorum'
scale 2 "${deployed[@]}" --endpoints "127.0.0.1:1,$PAWLCTL_ENDPOINTS"
check "it changes a cluster that runs" has_numbers 0 1
scale 0 --learner
voter=$(cut -d, -f1 "$dir/members" | cut -d= -f2)
scale 0 --learner --peer-urls "${voter/.1:/.\{\}:}"
check "with --learner, it refuses to remove a voter" grep -q 'is a voting member' "$dir/scale.log"
check "it leaves the other members alone" test "$(pawlctl member list | wc -l)" = 4

for words in "user add twice --no-password" "role add twice"; do
    read -ra words <<<"$words"
    check "${words[*]} --if-not-exists adds it" \
        grep -q created <(pawlctl "${words[@]}" --if-not-exists)
    check "the command is idempotent" pawlctl "${words[@]}" --if-not-exists
    check "without the flag, it is an error" grep -q 'already exists' <(ctl "${words[@]}" 2>&1)
done
check "user provision accepts old and new users" ctl user provision twice app:read:/a: app:write:/b
check "a user has each of its permissions" prints_words \
    "User: app Role app KV Read: [/a:, /a;) (prefix /a:) KV Write: [/b, /c) (prefix /b)" \
    ctl user get app --detail
for word in app:read app:read: app:raed:/a :read:/a; do
    check "user provision rejects $word" grep -q 'expected USER' <(ctl user provision $word 2>&1)
done

# ---- limits -------------------------------------------------------------------
stats() { # FILTER: of the stats of all members, at n2
    at n2 post pawl/maintenance/clusterstats '' |
        jq -e "[.members[].stats] | $1" >/dev/null
}
check "one member has the stats of all" until_true stats \
    'length == 4 and all and (map(.applied_index) | unique | length == 1)'
cluster_kill "$dir" n4
until_true move_leader "$(cut -d, -f2 <<<"$PAWLCTL_ENDPOINTS")" n2
# shellcheck disable=SC2016 # for jq
check "a new leader knows which entries a dead member has" until_true stats \
    'map(select(.lags)) | length == 1 and (.[0] | (.applied_index | tonumber) as $all |
        .leader == .header.member_id and
        (.lags | map(.entries // 0 | tonumber) | max | . > 0 and . < $all / 2))'
check "member list shows that it does not respond" \
    grep -q ", unreachable, n4, " <(ctl member list)
restart n4 --max-concurrent-streams=1
until_true pawlctl --endpoints "127.0.0.1:${ports[1]}" get a >>"$dir/start.log" 2>&1
check "the log names a client that has reached the limit of streams" until_true \
    grep -q 'client 127.* limit of 1 .* --max-concurrent-streams' "$dir/n4.log"

has_alarm() {
    ctl alarm list | grep -q '^memberID:[0-9]* alarm:NOSPACE'
}
fill() {
    printf '%0140000d' 1 | ctl put large >>"$dir/fill.log" 2>&1
    has_alarm
}
is_small_after_defrag() {
    ctl defrag >"$dir/defrag.log" &&
        [ "$(ctl endpoint status | grep -c ' kB, ')" -eq 3 ]
}
check "there is no alarm at first" prints_words "" ctl alarm list
check "alarm list shows an exceeded quota" until_true fill
check "alarm disarm succeeds" ctl alarm disarm
until_true ctl del large >>"$dir/fill.log"
last=$(revision)
check "compaction" prints_words "compacted revision $last" ctl compaction "$last" --physical
check "older revisions are compacted" grep -q compacted <(ctl get a --rev $((last - 1)) 2>&1)
check "defrag returns the free space" until_true is_small_after_defrag
check "defrag names each endpoint" test "$(grep -c ^Finished "$dir/defrag.log")" -eq 3
check "the alarm ends" until_true fails has_alarm

# ---- no quorum ----------------------------------------------------------------
check "top --once succeeds with a quorum" ctl top --once
cluster_kill "$dir" n3
cluster_kill "$dir" n4
pawlctl --command-timeout 1s top --once >"$dir/top" 2>"$dir/top.log"
check "top --once fails without one" test $? -eq 5
check "top fits 80 columns, with its errors" test "$(wc -L <"$dir/top")" -le 80
has_stale_list() {
    pawlctl --command-timeout 200ms member list >"$dir/list" 2>"$dir/list.log"
    [ $? -eq 5 ] && [ "$(cut -d, -f2 "$dir/list" | sort | xargs)" = \
        "started started unreachable unreachable" ]
}
check "member list works without a quorum, and fails" until_true has_stale_list
