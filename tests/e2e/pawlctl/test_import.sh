#!/usr/bin/env bash
# test_import.sh - pawlctl import of directories and of foreign exports, and imports and
# reverts that exceed the limits of a transaction.
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

keys() { ctl get "$1" --prefix --keys-only | xargs; }
value() { ctl get "$1" -w json | jq -r '.kvs[0].value' | base64 -d; }
# counts COMMAND...: prints the numbers of puts, deletes and transactions of the command
counts() { ctl "$@" -w json | jq -r '"\(.put) \(.deleted) \(.transactions // 0)"'; }
numbered() { jq -n "[range($2) | {key: \"$1\\(1000 + .)\", value: \"v\"}]"; } # PREFIX N

# rejected PART ARGUMENT...: the import fails with that text, and writes nothing
rejected() {
    local before
    before=$(revision)
    fails_with "$1" ctl import "${@:2}" && [ "$(revision)" = "$before" ]
}

# The member accepts more operations than by default, and fewer bytes.
member_flags=(--max-txn-ops 200 --max-request-bytes 100000)
cluster_up pawld n1
until_true pawlctl put start 1 >"$dir/start.log" 2>&1 || exit
cd "$dir" || exit

# ---- a directory --------------------------------------------------------------
mkdir -p app/.git app/db/.github empty/.git
touch app/.git/HEAD app/.gitignore app/db/.github/ci app/db/.git app/.env empty/.git/HEAD
printf 4 >app/workers
printf 'size: 20\ntimeout: 5s\n' >app/db/pool.yaml
printf '\0\377%0100d' 0 >app/logo
check "a directory is one transaction" prints_exactly "4 0 1" counts import app app/
check "its files are keys, except for those of git" \
    prints_exactly "app/.env app/db/pool.yaml app/logo app/workers" keys app/
check "a value has the bytes of its file" cmp app/logo <(value app/logo)

before=$(revision)
check "an equal directory differs in nothing" prints_exactly "no changes" ctl import app/ app/ --delete
ctl export app/ >app.json
check "nor does an equal export" prints_exactly "no changes" ctl import app.json
check "neither has written a revision" prints_exactly "$before" revision

lease=$(ctl lease grant 3600 -w json --hex | jq -r .ID)
ctl put app/service up --lease "$lease" >/dev/null
ctl put app0 'after the prefix' >/dev/null
before=$(revision)
sed -i s/20/2000/ app/db/pool.yaml
printf 5 >app/workers
echo new >app/new
rm app/logo
check "--dry-run prints the differences" prints_exactly "--- app/db/pool.yaml
+++ app/db/pool.yaml
@@ -1,2 +1,2 @@
-size: 20
+size: 2000
 timeout: 5s
- app/logo = (binary, 102 bytes)
--- /dev/null
+++ app/new
@@ -0,0 +1,1 @@
+new
- app/workers = 4
+ app/workers = 5
dry run: 3 to put, 1 to delete, 1 skipped (attached to a lease)" ctl import app app/ --delete --dry-run
check "and writes nothing" prints_exactly "$before" revision
check "without --delete, other keys stay" \
    prints_exactly "imported on top of revision $before: 3 put, 0 deleted" ctl import app app/
check "--delete removes them" prints_exactly "0 1 1" counts import app app/ --delete
check "but neither a key with a lease, nor one outside the prefix" \
    prints_exactly "app/.env app/db/pool.yaml app/new app/service app/workers app0" keys app

printf 6 >app/workers
check "a wrong fencing token is rejected" \
    rejected "fencing token" app app/ --fence-key job/1 --fence-token 1
check "--delete rejects an empty directory" rejected "has no keys" empty app/ --delete
check "a key outside the prefix is rejected" \
    rejected '"app/.env" does not begin with the prefix' app.json other/ --delete
check "--delete rejects a prefix that ends within a word" \
    rejected "did you mean 'app/'" app.json app --delete
check "also if its last letter is not ASCII" rejected "end with a separator" app/db café --delete
check "a file that is not JSON is rejected" rejected "expected a JSON export" app/db/pool.yaml
check "other JSON is rejected" rejected "not a pawlctl, etcdctl or Consul export" <(echo '{"size": 20}')

# ---- symbolic links -----------------------------------------------------------
mkdir -p repo/shop/{.git,db} repo/shop2/sub
touch repo/shop/.git/config repo/shop2/sub/key
ln -s shop2 repo/link
for path in repo/link repo/link/ repo//link/. repo/link/sub repo/link/../shop2; do
    check "the link in the path $path is rejected" rejected "link is a symbolic link" $path s/
done
for target in ../shop2 ../shop2/sub/key "$dir/app.json" .. .git/config; do
    ln -sfn "$target" repo/shop/x
    check "a link to $target is rejected" rejected "repo/shop/x points outside" repo/shop s/
done
ln -sfn missing repo/shop/x
check "a link without a target is rejected" rejected "x: No such file" repo/shop s/
rm repo/shop/x
ln -s . repo/shop/db/x
check "a loop is rejected" rejected "levels of symbolic links" repo/shop s/

mkdir -p map/..2026_01_31/db
touch map/..2026_01_31/{workers,db/pool}
ln -s ..2026_01_31 map/..data
ln -s ..data/{workers,db} map/
ctl import map map/ >/dev/null
check "a ConfigMap gives one key for each entry" prints_exactly "map/db/pool map/workers" keys map/
ln -s "$dir/app.json" map/db/x
check "a link below a link is checked too" rejected "map/db/x points outside" map map/

# ---- exports of other programs ------------------------------------------------
echo '[{"key": "c/a", "flags": 7, "value": "Ymx1ZQ=="},
       {"key": "c/b", "flags": 0, "value": "", "namespace": "default"}]' | ctl import >/dev/null
check "an export of Consul has its values in base64" prints_exactly '[
  {"key": "c/a", "value": "blue"},
  {"key": "c/b", "value": ""}
]' ctl export c/
check "a word that was typed into it is rejected" \
    rejected "base64-encoded value" <(echo '[{"key": "c/a", "flags": 0, "value": "production"}]')
check "also in an export of etcdctl" \
    rejected "base64-encoded key and value" <(echo '{"header": {}, "kvs": [{"key": "Yy9h", "value": "production"}]}')
ctl import <(echo '[{"key": "c/a", "value_base64": "cmVkZA"}]') >/dev/null
check "a field that is named base64 needs no padding" prints_exactly redd value c/a

echo '[{"key": "f", "value": "Ymx1ZQ=="}]' >both.json
check "a file that fits two formats is rejected" rejected "use --format consul" both.json
ctl import both.json --format consul >/dev/null
check "--format consul decodes it" prints_exactly blue value f
ctl import both.json --format pawlctl >/dev/null
check "--format pawlctl does not" prints_exactly Ymx1ZQ== value f
check "a wrong format is rejected" rejected "does not match" both.json --format etcdctl
jq '. + [{key: "g", flags: 0, value: ""}]' both.json | ctl import >/dev/null
check "flags in one item decide for all items" prints_exactly blue value f
check "a word that is base64 by chance gets a warning" \
    prints_exactly "Warning: assuming --format pawlctl; if the values are base64-encoded, use --format consul
no changes" ctl import <(ctl export f)
for encoding in UTF-16 UTF-16LE UTF-16BE; do
    check "$encoding is rejected with advice" rejected "iconv -f" <(iconv -t $encoding both.json)
done
check "a byte order mark is skipped" prints_exactly "no changes" ctl import <(printf '\357\273\277[]')

etcdctl_export() {
    etcdctl --endpoints "$PAWLCTL_ENDPOINTS" --dial-timeout 100s --command-timeout 100s \
        get app/ --prefix -w json "$@"
}
etcdctl_export >etcd.json
ctl export app/ >app.json 2>/dev/null
check "a part of etcdctl's output is rejected" rejected "is incomplete" <(etcdctl_export --limit 1)
ctl del app/ --prefix >/dev/null
ctl import etcd.json >/dev/null
check "etcdctl's output is imported, without its keys with a lease" \
    cmp app.json <(ctl export app/ 2>&1)

check "--delete rejects an export whose keys all have a lease" \
    rejected "has no keys" <(jq '.kvs[].lease = 1' etcd.json) app/ --delete
check "--allow-empty deletes all keys" prints_exactly "0 2 1" counts import empty c/ --delete --allow-empty

# ---- the limits of the server -------------------------------------------------
check "a higher limit of operations is used" prints_exactly "200 0 1" counts import <(numbered fits/ 200)
numbered many/ 2400 >many.json
check "more keys need several transactions" prints_exactly "2400 0 16" counts import many.json
before=$(revision)
ctl del many/ --prefix >/dev/null
check "a revert of a large delete says so too" \
    prints_exactly "reverted to revision $before: 2400 put, 0 deleted, in 16 transactions" \
    ctl revert many/ --prefix --to "$before"
check "and brings back each key" prints_exactly "no changes" ctl import many.json many/ --delete

# The files together also exceed the largest gRPC message that the member accepts.
mkdir big
for name in a b c d e f g h i j k l m n o p q r s t; do
    head -c 40000 /dev/urandom >big/$name
done
head -c $((100000 - 5 + 1)) /dev/urandom >big/z
check "put rejects one byte too many" fails_with "too large" ctl put big/y <big/z
check "so does import, before it writes any key" rejected "key big/z: " big big/
truncate -s -1 big/z
ctl import big big/ >/dev/null
check "import takes the largest value that put takes" cmp big/z <(value big/z)
check "and all other values" prints_exactly "no changes" ctl import big big/
before=$(revision)
ctl del big/ --prefix >/dev/null
ctl revert big/ --prefix --to "$before" >/dev/null
check "so does revert" cmp big/z <(value big/z)

# ---- a failure between two transactions ---------------------------------------
ctl guard add part/12 job >/dev/null # the second transaction has keys of this prefix
numbered part/ 300 >part.json
check "the error says how far the import has come" \
    fails_with "stopped after 150 of 300 keys; run the command again, or revert to revision $(revision): " \
    ctl import part.json
ctl guard remove part/12 >/dev/null
check "a retry writes the remaining keys" prints_exactly "150 0 1" counts import part.json
