#!/usr/bin/env bash
# test_log_format.sh - with --log-format json, each line on standard error is JSON.
set -o pipefail
cd "$(dirname "$0")/../../.." || exit
. tests/lib.bash
test_begin

cd "$dir" || exit

# The level of each line of standard input, or "invalid".
levels() {
    jq -Rr 'try (fromjson | select((.ts | test("^[0-9-]+T[0-9:.]+Z$")) and .msg > "").level
        // "invalid") catch "invalid"' | uniq | xargs
}

logs_levels() { # LEVELS FLAG...
    [ "$(timeout 120 pawld "${@:2}" 2>&1 | tee -a flags.log | levels)" = "$1" ]
}

check "messages about flags that come before the format" \
    logs_levels "warn error" --wal-dir w --nmae $'\xff' --log-format json
check "a wrong value" logs_levels error --log-format json --election-timeout soon
ETCD_LOGGER=zap check "etcd's variable" logs_levels error --nmae n
check "console is text" logs_levels invalid --logger zap --log-format console --nmae n
check "an unknown format" grep -q 'expected text or json' <(pawld --log-format xml 2>&1)
printf 'auto-tsl: true\nlog-format: json\n' >pawld.yml
check "a configuration file" logs_levels error --config-file pawld.yml
check "one that is missing" logs_levels error --config-file none.yml --log-format json
check "a fatal error" logs_levels fatal --log-format json --restore-from none.db \
    --data-dir pawld.yml/d

member_flags=(--log-format json --audit-log log)
EVENT_SHOW_METHOD=1 cluster_up pawld n1
check "a member serves" quietly ctl put k v
for i in {1..24}; do # more than the connection buffers
    head -c 1M /dev/zero | quietly ctl put "large$i"
done
ctl snapshot save - 2>/dev/null | head -c 1 >/dev/null
check "it logs a backup that its client has canceled" until_true logged n1 'the client canceled it'
cluster_stop "$dir"
check "it has audit lines" grep -q '"msg":"audit"' n1.log
check "it has the messages of libevent" grep -q '"msg":"libevent: ' n1.log
check "all of its lines are valid" grep -qv invalid <(levels <n1.log)
