#!/usr/bin/env bash
# test_etcd_setups.sh - scripts, flags and volumes that were made for etcd either work, or
# get a message that says what to do.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
cd "$dir" || exit

# ---- the commands of etcdctl ----------------------------------------------------
# The help of a command, or the advice on what replaces it, is the same for its abbreviation.
is_known() { # WORD...
    local whole
    whole=$(pawlctl "$@" --help 2>&1) || [[ $whole == *"unknown command '"*"'; "[!d]* ]] || return
    prints_exactly "$whole" pawlctl "${@:1:$#-1}" "${!#:0:-1}" --help
}
n_commands=0
while read -ra words; do
    n_commands=$((n_commands + 1))
    # "de" is ambiguous, help has no help, and pawlctl has no completion for PowerShell.
    [[ ${words[*]} =~ ^(del|help|completion\ powershell)$ ]] || check "${words[*]}" is_known "${words[@]}"
done < <(etcdctl --help | sed -nE '/^COMMANDS/,/^OPTIONS/s/^\t([a-z -]+)\t.*/\1/p')
check "help" exits_with 0 'usage: pawlctl compaction' pawlctl hel compact
check "etcdctl has listed its commands" test "$n_commands" -gt 40

# ---- the log line that scripts wait for -----------------------------------------
ready='ready to serve client requests'
cluster_start "$dir" pawld n1 n2
use_endpoints n1
require "a new member logs that it is ready" until_true logged n1 "$ready"
check "it is listed by then" prints "$(endpoint n1)" ctl member list
check "it serves a write" quietly ctl put k v
member_stop "$dir" n2
member_stop "$dir" n1
rm n1.log
member_restart "$dir" n1
until_true logged n1 'no quorum'
check "a member without a quorum does not log the line" prints_no_line "$ready" cat n1.log
member_restart "$dir" n2
check "it does when the quorum is back" until_true logged n1 "$ready"
quietly ctl put k v
check_equal "it logs the line once" 1 "$(grep -c "$ready" n1.log)"

# ---- pawlctl in place of etcdctl ------------------------------------------------
ln -s "$build/pawlctl" etcdctl
# The help of etcdctl has each flag with its default, as --name=VALUE or --name[=VALUE].
mapfile -t flags < <(etcdctl --help | sed -n '/^OPTIONS/,$p' | grep -oE ' --[a-z-]+\[?=\S+' |
    tr -d ' []"' | grep -vE '^--(endpoints|help)=|=$')
check "etcdctl has listed its global flags" test "${#flags[@]}" -ge 10
for flag in "${flags[@]}" --debug; do
    check "$flag is accepted before and after the command" \
        prints_exactly v ./etcdctl "$flag" get k --print-value-only "$flag" --command-timeout 100s
done
for flag in --max-{request,recv}-bytes=10485760; do
    check "$flag is accepted with a warning" exits_with 0 "are ignored" ctl "$flag" get k
done
check "pawlctl warns about a variable that only etcdctl follows" \
    exits_with 0 "ignores ETCDCTL_HEX" env ETCDCTL_HEX=true pawlctl version
check "the output for a dead member does not contain 'healthy'" \
    test -z "$(./etcdctl --endpoints unix://missing.sock endpoint health 2>/dev/null)"
check "del accepts --range" prints_exactly 1 ./etcdctl --command-timeout 100s del --range k l
check "-d is --discovery-srv" fails_with "cannot be used with --endpoints" ./etcdctl -d a.test --endpoints a:1 get k

# A waiter reads the last write of the previous holder at its ETCD_LOCK_REV.
has_two_keys() { [ "$(ctl get job/ --prefix --keys-only | grep -c job/)" = 2 ]; }
lease=7 # `lease grant` would print an ID with leading zeros, which a lock key must not have.
for program in etcdctl ./etcdctl; do
    quietly post lease/grant "{\"ID\": $lease, \"TTL\": 3600}"
    quietly ctl put "job/$lease" '' --lease "$lease"
    require "the lock is held before $program asks for it" prints "job/$lease" ctl lock-check job
    "$program" --endpoints "$PAWLCTL_ENDPOINTS" --dial-timeout 100s --command-timeout 100s \
        lock job --ttl 3600 printenv ETCD_LOCK_KEY ETCD_LOCK_REV >variables 2>/dev/null &
    require "$program lock waits" until_true has_two_keys
    quietly ctl put result "$program"
    quietly ctl lease revoke "$lease"
    check "$program lock exports both variables" wait $!
    { read -r key && read -r revision; } <variables
    check "they are the key and the revision of the grant" \
        prints_exactly "$program" ctl get result --rev "$revision" --print-value-only
    check "the key exists at that revision" prints job/ ctl get "$key" --rev "$revision"
done

mapfile -t ports < <(free_ports 2)
peer=http://127.0.0.1:${ports[0]}
./etcdctl --command-timeout 100s member add n3 --peer-urls "$peer" | grep '=' >n3.env
check_equal "member add prints the variables of etcdctl" \
    "$(printf 'ETCD_%s\n' NAME INITIAL_CLUSTER INITIAL_ADVERTISE_PEER_URLS INITIAL_CLUSTER_STATE)" \
    "$(cut -d= -f1 n3.env)"
server_start n3 bash -ac ". $dir/n3.env; exec pawld --data-dir $dir/n3.data \
    --listen-peer-urls $peer --listen-client-urls http://127.0.0.1:${ports[1]}"
require "they start the new member" until_true logged n3 "$ready"
check "it is a voter by then" prints_line 'n3, .*, false' at "127.0.0.1:${ports[1]}" ctl member list

# ---- a Unix socket as the peer URL ----------------------------------------------
for name in one two; do
    server_start $name pawld --data-dir "$dir/$name.data" --listen-peer-urls unix://peer.sock:0 \
        --listen-client-urls "unix://$name.sock:0"
done
server_start three pawld --data-dir "$dir/three.data" --listen-client-urls unix://three.sock:0 \
    --listen-peer-urls unix://p:1 --initial-advertise-peer-urls unix://p:1 \
    --initial-cluster default=unix://p:1
for name in one two three; do
    check "$name serves" until_true quietly at "unix://$name.sock:0" pawlctl put k v
done
restart three
check "it has its data after a restart" until_true at unix://three.sock:0 value_is k v

# ---- a host name that resolves to loopback --------------------------------------
mapfile -t ports < <(free_ports 3)
preload resolver
printf 127.0.1.1 >own.dns
server_start own "$dir/member" --name own --data-dir "$dir/own.data" \
    --listen-peer-urls "http://own.test:${ports[0]}" --listen-client-urls "http://localhost:${ports[1]}" \
    --listen-metrics-urls "http://127.0.0.1:${ports[2]}"
until_true logged own 'started: member'
check "the log names the address" logged own 'listen-peer-urls: own.test.* loopback address 127.0.1.1'
check "localhost and 127.0.0.1 get no such warning" \
    prints_no_line 'listen-(client|metrics)-urls: .* loopback address' cat own.log
check "unlike in etcd, a name and its address are different peer URLs" \
    exits_with 1 'do not match --initial-advertise-peer-urls*check both flags' \
    timeout 120 pawld --data-dir named.data --listen-client-urls unix://named.sock:0 \
    --listen-peer-urls http://127.0.0.1:0 --initial-advertise-peer-urls http://127.0.0.1:2380 \
    --initial-cluster default=http://localhost:2380

# ---- a volume of another user ---------------------------------------------------
as_user=()
[ "$(id -u)" != 0 ] || as_user=(setpriv --reuid 65532 --regid 65532 --clear-groups)
chmod 755 .
cp "$build/pawld" .
mkdir -m 555 volume
mkdir -m 777 sockets
quietly at unix://one.sock:0 ctl snapshot save backup.db
chmod 644 backup.db
for data in volume volume/new; do
    check "$data: the error says what to do" exits_with 1 "directory $data/member: Permission denied*chown -R" \
        timeout 120 "${as_user[@]}" ./pawld --data-dir $data \
        --listen-client-urls unix://sockets/client --listen-peer-urls http://127.0.0.1:0
done
check "so does that of a restore" exits_with 1 "directory volume/member: Permission denied*chown -R" \
    "${as_user[@]}" ./pawld --data-dir volume --restore-from backup.db
