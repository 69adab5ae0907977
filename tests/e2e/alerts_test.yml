# `promtool test rules` reads this file: one alert that fires, and one that must
# not, for each kind of rule that is more than a comparison.
rule_files:
  - ../../examples/alerts.yml
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="pawl", instance="a"}'
        values: '1x10'
      - series: 'up{job="pawl", instance="b"}'
        values: '1x10'
      - series: 'up{job="pawl", instance="c"}'
        values: '1x4 0x6'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pawl", instance="a", le="0.512"}'
        values: '0x20'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pawl", instance="a", le="1.024"}'
        values: '0+60x20'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pawl", instance="a", le="+Inf"}'
        values: '0+60x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: PawlQuorumAtRisk
      - eval_time: 9m
        alertname: PawlQuorumAtRisk
        exp_alerts:
          - exp_labels: {job: pawl, severity: critical}
            exp_annotations:
              summary: "The cluster does not survive another failure"
              description: "Just a majority of the members runs. Start or replace the others."
      - eval_time: 5m
        alertname: PawlSlowDisk
      - eval_time: 15m
        alertname: PawlSlowDisk
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: warning}
            exp_annotations:
              summary: "The disk of a is slow"
              description: "One write in a hundred takes 1.019s. Each write of a client waits for it."
  # A backup after one hour, then a restart.
  - interval: 5m
    input_series:
      - series: 'pawl_last_backup_timestamp_seconds{job="pawl", instance="a"}'
        values: '0x11 3600x3 0x320'
    alert_rule_test:
      - eval_time: 26h30m
        alertname: PawlBackupIsOld
      - eval_time: 27h30m
        alertname: PawlBackupIsOld
        exp_alerts:
          - exp_labels: {job: pawl, severity: warning}
            exp_annotations:
              summary: "No member has sent a backup for more than a day"
              description: "Check the timer that runs `pawlctl snapshot save`, and its last error."
