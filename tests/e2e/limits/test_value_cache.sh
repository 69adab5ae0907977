#!/usr/bin/env bash
# test_value_cache.sh - a member whose cache is too small for any large value.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cold() { until_true metric_is pawl_value_cache_bytes 0 && "$@"; }
election() { post "election/$1" "{\"name\": \"$(encode e)\"}" -N; }
observe() {
    local line
    read -r line < <(election observe) && echo "$line"
}

member_flags=(--value-cache-bytes 1 --quota-memory-bytes 100000)
cluster_up pawld n1 n2 n3
use_endpoints n1
check "the cluster starts" until_true quietly ctl put small 1

value=$(printf 'long-value-%050000d' 7)
for i in {1..5}; do
    check "large value $i does not count for the quota" quietly ctl put "e/$i" "$value"
done
check "a get returns a cold value" cold prints "$value" ctl get e/2
check "that is a miss" test "$(metric pawl_value_cache_misses_total)" = 1
check "a put returns a cold previous value" cold prints "$value" ctl put e/3 new --prev-kv
check "a put keeps a cold value" cold quietly ctl put e/4 --ignore-value
check "the value is unchanged" cold prints "$value" ctl get e/4
check "a transaction that only reads compares a cold value" \
    cold prints SUCCESS ctl txn <<<"value(\"e/5\") = \"$value\""$'\n\n\n'
# By etcd's rule the oldest key below the name is the leader, also without a lease.
check "Leader returns a cold value" cold prints "$(encode "$value")" election leader
check "Observe returns a cold value" cold prints "$(encode "$value")" observe

# Only a read can find this corruption soon: the scrub needs 20 seconds for the filler.
head -c 1000000 /dev/zero | tr '\0' x >"$dir/filler"
for i in {1..20}; do quietly ctl put filler <"$dir/filler"; done
check "the last put succeeds" quietly ctl put last "$(printf 'intact-%01000d' 7)"
member_stop "$dir" n1 TERM
offset=$(grep -abo intact- "$dir/n1.data/member/state.db" | tail -n 1 | cut -d: -f1)
printf broken | dd of="$dir/n1.data/member/state.db" bs=1 seek="$offset" conv=notrunc status=none
member_restart "$dir" n1
check "a start does not read the corrupt value" until_true quietly ctl get small
check "a get does not return it" fails prints broken pawlctl get last
check "the member exits" until_true member_has_ended "$dir" n1
member_restart "$dir" n1
check "the next start rebuilds the file" until_true prints intact- ctl get last
