#!/usr/bin/env bash
# test_log_format.sh - with --log-format json, each line on standard error is JSON.
set -uo pipefail
cd "$(dirname "$0")/../../.." || exit
# shellcheck source=scripts/cluster.bash
. scripts/cluster.bash
test_begin

PATH=$build:$PATH
cd "$dir" || exit

# The level of each line of standard input, or "invalid".
levels() {
    jq -Rr 'try (fromjson | select((.ts | test("^[0-9-]+T[0-9:.]+Z$")) and .msg > "").level
        // "invalid") catch "invalid"' | uniq | xargs
}

fails_with() { # LEVELS FLAG...
    [ "$(timeout 120 pawld "${@:2}" 2>&1 | tee -a flags.log | levels)" = "$1" ]
}

check "messages about flags that come before the format" \
    fails_with "warn error" --wal-dir w --nmae $'\xff' --log-format json
check "a wrong value" fails_with error --log-format json --election-timeout soon
ETCD_LOGGER=zap check "etcd's variable" fails_with error --nmae n
check "console is text" fails_with invalid --logger zap --log-format console --nmae n
check "an unknown format" grep -q 'expected text or json' <(pawld --log-format xml 2>&1)
printf 'auto-tsl: true\nlog-format: json\n' >pawld.yml
check "a configuration file" fails_with error --config-file pawld.yml
check "one that is missing" fails_with error --config-file none.yml --log-format json
check "a fatal error" fails_with fatal --log-format json --restore-from none.db \
    --data-dir pawld.yml/d

member_flags=(--log-format json --audit-log log)
cluster_start "$dir" pawld n1
check "a member serves" until_true pawlctl --endpoints "$(cat endpoints)" put k v >/dev/null 2>&1
cluster_stop "$dir"
check "it has audit lines" grep -q '"msg":"audit"' n1.log
check "all of its lines are valid" grep -qv invalid <(levels <n1.log)
