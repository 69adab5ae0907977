# alerts.bash - evaluates the alert rules with the metrics of real members. Source it after
# tests/lib.bash.
# shellcheck disable=SC2154 # tests/lib.bash sets sources and dir

# scrape NAME... prints the series of these members, as Prometheus would label them.
scrape() {
    local name
    for name; do
        { at "$name" http /metrics -f && echo 'up 1' || echo 'up 0'; } |
            sed -E "/^#/d; s/^(\w+) /\1{} /; s/\{/{job=\"pawl\",instance=\"$name\",/"
    done
}

# The clock of `promtool test` begins in 1970, but the metrics have real timestamps. This writes
# $dir/alerts.yml, whose clock begins at TIME, in seconds since 1970.
write_rules() { # TIME
    sed "s/time()/(time() + $1)/g" "$sources/examples/alerts.yml" >"$dir/alerts.yml"
}

# alerts_are TARGETS ALERT...: exactly these alerts fire if the metrics keep their current values for
# 15 minutes. TARGETS has the names of the members that Prometheus scrapes, separated by spaces.
alerts_are() { matching_alerts_are '.*' "$@"; }
# alert_fires TARGETS ALERT: the same, but other alerts may fire too.
alert_fires() { matching_alerts_are "$2" "$@"; }

matching_alerts_are() { # PATTERN TARGETS ALERT...
    local alert targets
    read -ra targets <<<"$2"
    write_rules "$EPOCHSECONDS"
    cat >"$dir/alerts_test.yml" <<END
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
$(scrape "${targets[@]}" | sed -E "/^grpc/d; s/(.*) (.*)/      - {series: '\1', values: '\2+0x15'}/")
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing", alertname=~"$1"})
        eval_time: 15m
        exp_samples:
$(for alert in "${@:3}"; do echo "          - {labels: '{alertname=\"$alert\"}', value: 1}"; done)
END
    capture promtool test rules "$dir/alerts_test.yml"
}
