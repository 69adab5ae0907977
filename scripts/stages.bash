# shellcheck shell=bash
# stages.bash - run checks as named stages, and print one table of their results.
#
# .ci/run, check-release and search source this file, and set `logs` to a directory. Each stage
# leaves NAME.log and NAME.result there, so stages may run in parallel.
#
#     stage NAME COMMAND...    run the command; succeeds if the command does
#     read_result NAME         set result, seconds, cpu_seconds, passed, failed, skipped
#                              and counts
#     print_table NAME...      one row for each stage
#     print_failures NAME...   the errors and the skipped tests in their logs

: "${logs:?must name a directory}"
mkdir -p "$logs"

stage() {
    local name=$1 status=0 times TIMEFORMAT='%0R %0U %0S'
    shift
    rm -f "$logs/$name.result"
    times=$({ time "$@" >"$logs/$name.log" 2>&1 </dev/null; } 2>&1) || status=$?
    echo "$status ${times##*$'\n'}" >"$logs/$name.result"
    return "$status"
}

# Prints the numbers of passed, failed and skipped tests and of simulated runs in a log.
# The last line with totals counts, because earlier ones belong to single programs. A log
# without totals has the summaries of the Check library. The simulator begins with its seed, and
# then reports a running total.
count_log() {
    awk '
    /^[0-9]+%: Checks: / { sum += $3; sum_failed += $5 + $7 }
    /^skipped: / { skipped++; sum-- }
    /^[0-9]+ skipped$/ { skipped = $1 }
    /^seed=0x[0-9a-f]+ commit=/ { reported = 0 }
    /^[0-9]+ runs in / { runs += $1 - reported; reported = $1 }
    /^([a-z]+: )?[0-9]+ passed, [0-9]+ failed$/ { passed = $(NF - 3); failed = $(NF - 1) }
    END {
        if (passed == "") { passed = sum - sum_failed; failed = sum_failed }
        print (passed > 0 ? passed : 0), failed + 0, skipped + 0, runs + 0
    }' "$1"
}

# The result is "passed", "FAILED", "incomplete" if tests were skipped, or "not run".
read_result() {
    local status user system runs
    result="not run" seconds=0 cpu_seconds=0 passed=0 failed=0 skipped=0 counts=
    [ -f "$logs/$1.result" ] || return 0
    read -r status seconds user system <"$logs/$1.result"
    cpu_seconds=$((user + system))
    read -r passed failed skipped runs < <(count_log "$logs/$1.log")

    [ $((passed + failed)) -eq 0 ] || counts="$passed passed, $failed failed"
    [ "$skipped" -eq 0 ] || counts+="${counts:+, }$skipped skipped"
    [ "$runs" -eq 0 ] || counts+="${counts:+, }$runs runs"
    if [ "$status" -ne 0 ] || [ "$failed" -gt 0 ]; then
        result=FAILED
    elif [ "$skipped" -gt 0 ]; then
        result=incomplete
    else
        result=passed
    fi
}

format_time() { # SECONDS
    printf '%d:%02d:%02d' $(($1 / 3600)) $(($1 / 60 % 60)) $(($1 % 60))
}

print_row() {
    read_result "$1"
    printf '%-14s %-10s %8s %9s%s\n' "$1" "$result" "$(format_time "$seconds")" \
        "$(format_time "$cpu_seconds")" "${counts:+  $counts}"
}

print_table() {
    local name
    printf '\n%-14s %-10s %8s %9s  %s\n' check result time CPU counts
    for name in "$@"; do
        print_row "$name"
    done
}

print_failures() {
    local name log
    for name in "$@"; do
        read_result "$name"
        log=$logs/$name.log
        case $result in
        FAILED)
            printf '\n%s has failed; from %s:\n' "$name" "$log"
            grep -aE ':[FE]:|: error:|FAILED|SURVIVED|^SUMMARY: ' "$log" | tail -n 20 || true
            echo ...
            tail -n 8 "$log"
            ;;
        incomplete)
            printf '\n%s has skipped tests:\n' "$name"
            grep -a 'skipped: ' "$log" || true
            ;;
        esac | sed '3,$s/^/    /'
    done
}
