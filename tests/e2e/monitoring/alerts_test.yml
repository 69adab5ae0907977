# `promtool test rules` reads this file: one alert that fires, and one that must
# not, for each kind of rule that is more than a comparison.
rule_files:
  - ../../../examples/alerts.yml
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
      # Each fsync of a takes 400 ms, and each one of b at most 256 ms.
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pawl", instance="b", le="0.256"}'
        values: '0+60x20'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pawl", instance="b", le="+Inf"}'
        values: '0+60x20'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pawl", instance="a", le="0.256"}'
        values: '0x20'
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pawl", instance="a", le="0.512"}'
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
              description: "One write in a hundred takes 509.4ms. Writes and elections wait for this disk whenever the quorum needs it."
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
  # a has lost its links to b, which runs, and to c, which does not. Later its round
  # trips to b are slow.
  - interval: 1m
    input_series:
      - series: 'etcd_server_id{job="pawl", instance="a", server_id="a1"}'
        values: '1x30'
      - series: 'etcd_server_id{job="pawl", instance="b", server_id="b2"}'
        values: '1x30'
      - series: 'etcd_network_active_peers{job="pawl", instance="a", Local="a1", Remote="b2"}'
        values: '1x4 0x5 1x19'
      - series: 'etcd_network_active_peers{job="pawl", instance="a", Local="a1", Remote="c3"}'
        values: '0x30'
      - series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="pawl", instance="a", To="b2", le="0.1024"}'
        values: '0+15x12 180x17'
      - series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="pawl", instance="a", To="b2", le="0.2048"}'
        values: '0+15x30'
      - series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="pawl", instance="a", To="b2", le="+Inf"}'
        values: '0+15x30'
    alert_rule_test:
      - eval_time: 6m
        alertname: PawlPeerLinkDown
      - eval_time: 9m
        alertname: PawlPeerLinkDown
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, Local: a1, Remote: b2, severity: warning}
            exp_annotations:
              summary: "a cannot connect to member b2"
              description: "Both members run. The next restart of any member may end the quorum. `pawlctl doctor` prints the reason."
      - eval_time: 12m
        alertname: PawlPeerLinkSlow
      - eval_time: 28m
        alertname: PawlPeerLinkSlow
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, To: b2, severity: warning}
            exp_annotations:
              summary: "The link from a to member b2 is slow"
              description: "Writes and linearizable reads wait for round trips between members. Check the network and the load of both machines."
  # Two certificates that cross their limits after ten minutes: 30 days and 3 days.
  - interval: 1m
    input_series:
      - series: 'pawl_tls_certificate_expiry_timestamp_seconds{job="pawl", instance="a", port="client", file="server.crt"}'
        values: '2592600x20'
      - series: 'pawl_tls_certificate_expiry_timestamp_seconds{job="pawl", instance="a", port="peer", file="peer.crt"}'
        values: '_x6 259800x14'
    alert_rule_test:
      - eval_time: 5m
        alertname: PawlCertificateExpiresSoon
      - eval_time: 9m
        alertname: PawlCertificateExpiresNow
      - eval_time: 15m
        alertname: PawlCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, port: client, file: server.crt, severity: warning}
            exp_annotations:
              summary: "server.crt of a is valid for less than 30 days"
              description: "Renew it with `pawlctl cert renew`, and copy the file. No restart is needed."
          - exp_labels: {job: pawl, instance: a, port: peer, file: peer.crt, severity: warning}
            exp_annotations:
              summary: "peer.crt of a is valid for less than 30 days"
              description: "Renew it with `pawlctl cert renew`, and copy the file. No restart is needed."
      - eval_time: 15m
        alertname: PawlCertificateExpiresNow
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, port: peer, file: peer.crt, severity: critical}
            exp_annotations:
              summary: "peer.crt of a expires within 3 days, or has expired"
              description: "New connections fail once it expires. Renew it with `pawlctl cert renew`, and copy the file."
  # a is near its memory quota, b near the limit of state.db. Only b gets this alert.
  - interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="pawl", instance="a"}', values: '95x10'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="pawl", instance="b"}', values: '95x10'}
      - {series: 'etcd_server_quota_backend_bytes{job="pawl", instance="a"}', values: '100x10'}
      - {series: 'etcd_server_quota_backend_bytes{job="pawl", instance="b"}', values: '100x10'}
      - {series: 'pawl_data_memory_bytes{job="pawl", instance="a"}', values: '95x10'}
      - {series: 'pawl_data_memory_quota_bytes{job="pawl", instance="a"}', values: '100x10'}
    alert_rule_test:
      - eval_time: 8m
        alertname: PawlDatabaseNearlyFull
        exp_alerts:
          - exp_labels: {job: pawl, instance: b, severity: warning}
            exp_annotations:
              summary: "state.db of b is nearly full"
              description: "At the limit, only reads and deletes work. Delete keys and compact, free space on the disk, or raise --quota-backend-bytes."
