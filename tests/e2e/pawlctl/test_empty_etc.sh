#!/usr/bin/env bash
# test_empty_etc.sh - host names and time zones without the usual files in /etc, as in a container.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin
unset TZ RESOLV_MULTI
mkdir -p "$dir/etc" "$dir/zones/Asia"
export TZDIR=$dir/zones
[ ! -e /etc/ld.so.cache ] || cp /etc/ld.so.cache "$dir/etc"
echo 'hosts: files' >"$dir/etc/nsswitch.conf"
bare() {
    # shellcheck disable=SC2016
    unshare -rm sh -c 'mount --bind "$0" /etc && exec "$@"' "$dir/etc" \
        pawlctl --command-timeout 100s --dial-timeout 100s "$@"
}
if ! unshare -rm true; then
    echo "skipped: mount namespaces are not available"
    exit
fi

read -r port peer_port < <(free_ports 2 | xargs)
server_start n1 pawld --data-dir "$dir/n1.data" --listen-client-urls "http://127.0.0.1:$port" \
    --listen-peer-urls "http://127.0.0.1:$peer_port"
use_endpoints "127.0.0.1:$port"
require "the member starts" until_true quietly pawlctl put k v

printf '127.0.0.%d db.test\n' 2 1 >"$dir/etc/hosts"
check "the second address of a name in /etc/hosts is tried" \
    quietly bare --endpoints "db.test:$port" endpoint health

n_jobs=0
runs() { n_jobs=$((n_jobs + 1)) && prints_exactly ran job "$1"; }
job() { bare lock "job$n_jobs" --ttl 1h --once-per "$1" --quiet -- echo ran; }
lacks_zone() { exits_with 1 'cannot read the time zone' "$@"; }

check "a daily job runs if no zone is set" runs 1d
for zone in '' UTC :Etc/UTC GMT :/etc/localtime JST-9 '<+03>-3' GMT0BST,M3.5.0/1,M10.5.0; do
    TZ=$zone check "TZ='$zone' needs no file" runs 1d
done
for zone in Asia/Tokyo :Japan Asia Etc/GMT+3 /missing; do
    TZ=$zone check "TZ=$zone without its file fails a daily job" lacks_zone job 1d
done
TZ=Japan check "an hourly job needs no zone" runs 1h
TZ=Japan check "--at with a local time needs the zone" lacks_zone bare get k --at 2026-01-31
TZ=Japan check "diff with a local time needs the zone" lacks_zone bare diff k 1 2026-01-31
TZ=Japan check "--at with a revision needs no zone" quietly bare get k --at 2

ln -s "$TZDIR/Etc/UTC" "$dir/etc/localtime"
check "a dangling link to UTC is accepted" runs 1d
ln -sf "$TZDIR/Asia/Tokyo" "$dir/etc/localtime"
check "a dangling link to another zone is an error" lacks_zone job 1d
perl -e 'print pack "a20 N6 NCC Z*", "TZif", 0, 0, 0, 0, 1, 4, 9 * 3600, 0, 0, "JST"' >"$TZDIR/Asia/Tokyo"
check "the link works once the zone is installed" runs 1d
TZ=Asia/Tokyo check "TZ works once the zone is installed" runs 1d
