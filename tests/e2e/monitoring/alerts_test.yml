# `promtool test rules` reads this file. Each alert has a case in which it fires, and
# one in which it is quiet.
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
              summary: "The cluster cannot tolerate another failure"
              description: "At most a bare majority of the members is running. Start or replace the others."
      - eval_time: 5m
        alertname: PawlSlowDisk
      - eval_time: 15m
        alertname: PawlSlowDisk
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: warning}
            exp_annotations:
              summary: "The disk on a is slow"
              description: "The 99th percentile of the fsync latency is 509.4ms. This disk delays writes and elections whenever the member is needed for a quorum."
  # A backup after one hour, then a restart.
  - interval: 5m
    input_series:
      - series: 'pawl_last_backup_timestamp_seconds{job="pawl", instance="a"}'
        values: '0x11 3600x3 0x320'
      - series: 'process_start_time_seconds{job="pawl", instance="a"}'
        values: '0x15 4800x320'
    alert_rule_test:
      - eval_time: 26h30m
        alertname: PawlBackupIsOld
      - eval_time: 27h30m
        alertname: PawlBackupIsOld
        exp_alerts:
          - exp_labels: {job: pawl, severity: warning}
            exp_annotations:
              summary: "No backup has been saved for more than a day"
              description: "Check the job that runs `pawlctl snapshot save` for errors."
  # A cluster starts after ten hours, and is restarted twice a day. It never saves a backup.
  - interval: 5m
    input_series:
      - series: 'pawl_last_backup_timestamp_seconds{job="pawl", instance="a"}'
        values: '_x120 0x431'
      - series: 'process_start_time_seconds{job="pawl", instance="a"}'
        values: '_x120 36000x143 79200x143 122400x143'
    promql_expr_test:
      - expr: count(ALERTS{alertname="PawlBackupIsOld", alertstate="firing"})
        eval_time: 35h50m
        exp_samples: []
      - expr: count(ALERTS{alertname="PawlBackupIsOld", alertstate="firing"})
        eval_time: 36h10m
        exp_samples: [{value: 1}]
  # The backups stop. All members are down for ten minutes, after 30 hours and again a day later.
  - interval: 5m
    input_series:
      - series: 'pawl_last_backup_timestamp_seconds{job="pawl", instance="a"}'
        values: '1x360 stale stale 0x285 stale stale 0x600'
      - series: 'process_start_time_seconds{job="pawl", instance="a"}'
        values: '0x360 stale stale 108900x285 stale stale 195300x600'
    promql_expr_test:
      - {expr: &is_firing 'count(ALERTS{alertname="PawlBackupIsOld", alertstate="firing"})', eval_time: 55h, exp_samples: [{value: 1}]}
      - {expr: *is_firing, eval_time: 79h, exp_samples: [{value: 1}]}
  # Whichever member leads keeps crashing. Only one restart of each member is excused.
  - interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="pawl", instance="a"}', values: '1x20 2+1x10'}
      - {series: 'process_start_time_seconds{job="pawl", instance="a"}', values: '0x31'}
      - {series: 'process_start_time_seconds{job="pawl", instance="b"}', values: '0x20 1260+60x10'}
    promql_expr_test:
      - expr: count(ALERTS{alertname="PawlLeaderChanges"})
        eval_time: 24m
        exp_samples: []
      - expr: count(ALERTS{alertname="PawlLeaderChanges"})
        eval_time: 26m
        exp_samples: [{value: 1}]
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
              description: "Both members are running, but restarting any member may now cause a loss of quorum. Run `pawlctl doctor` to find the cause."
      - eval_time: 12m
        alertname: PawlPeerLinkSlow
      - eval_time: 28m
        alertname: PawlPeerLinkSlow
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, To: b2, severity: warning}
            exp_annotations:
              summary: "The link from a to member b2 is slow"
              description: "Writes and linearizable reads wait for round trips between members. Check the network and the load on both machines."
  # Two certificates for a year that cross their limits after ten minutes: 30 days and 3 days.
  - interval: 1m
    input_series:
      - series: 'pawl_tls_certificate_lifetime_seconds{job="pawl", instance="a", port="client", file="server.crt"}'
        values: '31536000x20'
      # The lifetime of peer.crt is unknown.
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
              summary: "server.crt on a expires soon"
              description: "Renew the certificate with `pawlctl cert renew`, and deploy the new file. No restart is needed. If it is a CA that is no longer in use, remove it from the file."
          - exp_labels: {job: pawl, instance: a, port: peer, file: peer.crt, severity: warning}
            exp_annotations:
              summary: "peer.crt on a expires soon"
              description: "Renew the certificate with `pawlctl cert renew`, and deploy the new file. No restart is needed. If it is a CA that is no longer in use, remove it from the file."
      - eval_time: 15m
        alertname: PawlCertificateExpiresNow
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, port: peer, file: peer.crt, severity: critical}
            exp_annotations:
              summary: "peer.crt on a is about to expire, or has expired"
              description: "New connections fail once the certificate has expired. Renew it with `pawlctl cert renew`, and deploy the new file."
  # Certificates for a day are not renewed.
  - interval: 1m
    input_series:
      - {series: 'pawl_tls_certificate_lifetime_seconds{job="pawl", instance="a", port="client", file="a.crt"}', values: '86400x1500'}
      - {series: 'pawl_tls_certificate_lifetime_seconds{job="pawl", instance="a", port="client", file="ca.crt"}', values: '315360000x1500'}
      - {series: 'pawl_tls_certificate_expiry_timestamp_seconds{job="pawl", instance="a", port="client", file="a.crt"}', values: '86400x1500'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"PawlCertificate.*"})
        eval_time: 18h
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertname=~"PawlCertificate.*"})
        eval_time: 18h1m
        exp_samples: &overdue
          - {labels: '{alertname="PawlCertificateExpiresSoon"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertname=~"PawlCertificate.*"})
        eval_time: 21h36m
        exp_samples: *overdue
      - expr: count by (alertname) (ALERTS{alertname=~"PawlCertificate.*"})
        eval_time: 21h37m
        exp_samples: &critical
          - {labels: '{alertname="PawlCertificateExpiresSoon"}', value: 1}
          - {labels: '{alertname="PawlCertificateExpiresNow"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertname=~"PawlCertificate.*"})
        eval_time: 25h
        exp_samples: *critical
  # The certificate of a lasts a year, so the shorter lifetime of b's does not delay its warning.
  - interval: 1m
    input_series:
      - {series: 'pawl_tls_certificate_lifetime_seconds{job="pawl", instance="a", port="client", file="a.crt"}', values: '31536000x5'}
      - {series: 'pawl_tls_certificate_lifetime_seconds{job="pawl", instance="b", port="client", file="b.crt"}', values: '86400x5'}
      - {series: 'pawl_tls_certificate_expiry_timestamp_seconds{job="pawl", instance="a", port="client", file="a.crt"}', values: '864000x5'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"PawlCertificate.*"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="PawlCertificateExpiresSoon"}', value: 1}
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
              summary: "state.db on b is nearly full"
              description: "Once the limit is reached, only reads and deletes work. Delete keys and compact, free space on the disk, or raise --quota-backend-bytes."
  # For 20 minutes, a is healthy or has only brief faults. Then its faults persist.
  - interval: 1m
    input_series:
      - {series: 'up{job="pawl", instance="a"}', values: '1x17 0 0 1 0x10'}
      - {series: 'etcd_server_has_leader{job="pawl", instance="a"}', values: '1x18 0 1 0x10'}
      - {series: 'etcd_server_leader_changes_seen_total{job="pawl", instance="a"}', values: '1x9 3x10 4+1x20'}
      - {series: 'process_start_time_seconds{job="pawl", instance="a"}', values: '0x40'}
      - {series: 'pawl_member_lag_seconds{job="pawl", instance="a", member="b2"}', values: '5x14 60+60x4 0 6x10'}
      - {series: 'pawl_disk_stalled{job="pawl", instance="a"}', values: '0x18 1 0 1x10'}
      - {series: 'pawl_tls_reload_failed{job="pawl", instance="a"}', values: '0x15 1 1 1 1 0 1x10'}
      - {series: 'pawl_tls_client_certificate_expiry_timestamp_seconds{job="pawl", instance="a"}', values: '0x20 9000x10'}
      - {series: 'pawl_tls_client_certificate_expiry_timestamp_seconds{job="pawl", instance="b"}', values: '0x20 8000x10'}
      - {series: 'pawl_tls_client_certificate_expiry_timestamp_seconds{job="pawl", instance="c"}', values: '0x31'}
      - {series: 'pawl_cluster_id_mismatch{job="pawl", instance="a"}', values: '0x20 1x10'}
      - {series: 'pawl_data_memory_bytes{job="pawl", instance="a"}', values: '89x20 91x10'}
      - {series: 'pawl_retained_history_bytes{job="pawl", instance="a"}', values: '50x20 51x10'}
      - {series: 'pawl_retained_history_limit_bytes{job="pawl", instance="a"}', values: '100x31'}
      - {series: 'pawl_data_memory_quota_bytes{job="pawl", instance="a"}', values: '100x31'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="pawl", instance="a"}', values: '89x31'}
      - {series: 'etcd_server_quota_backend_bytes{job="pawl", instance="a"}', values: '100x31'}
      - {series: 'pawl_client_connections_rejected_total{job="pawl", instance="a"}', values: '7x20 8+1x10'}
      - {series: 'pawl_fenced_writes_rejected_total{job="pawl", instance="a"}', values: '7x20 8+1x10'}
    alert_rule_test:
      - eval_time: 19m
        alertname: PawlDatabaseNearlyFull
      - eval_time: 19m
        alertname: PawlMemberDown
      - eval_time: 30m
        alertname: PawlMemberDown
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: warning}
            exp_annotations:
              summary: "a is down"
              description: "Start or replace this member. The cluster is unavailable unless a majority of its members are running."
      - eval_time: 19m
        alertname: PawlNoLeader
      - eval_time: 30m
        alertname: PawlNoLeader
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: critical}
            exp_annotations:
              summary: "a has no leader"
              description: "Writes and linearizable reads fail on this member. Run `pawlctl endpoint status` to see which members are unreachable."
      - eval_time: 19m
        alertname: PawlLeaderChanges
      - eval_time: 40m
        alertname: PawlLeaderChanges
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: warning}
            exp_annotations:
              summary: "a saw 15 leader changes in 15 minutes"
              description: "The members log the reason for each election. See 'The leader has changed' in docs/reference/log-messages.md."
      - eval_time: 19m
        alertname: PawlDiskStalled
      - eval_time: 30m
        alertname: PawlDiskStalled
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: critical}
            exp_annotations:
              summary: "a cannot use its disk"
              description: "A disk operation is not completing, or the data files were deleted or moved. Run `pawlctl doctor` before you restart this member."
      - eval_time: 19m
        alertname: PawlMemberLags
      - eval_time: 30m
        alertname: PawlMemberLags
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, member: b2, severity: warning}
            exp_annotations:
              summary: "Member b2 lags by 6s"
              description: "The member is down, has a stalled disk, or cannot keep up with the leader. It may be unable to help form a quorum. Run `pawlctl doctor`."
      - eval_time: 19m
        alertname: PawlClientCertificateExpiresSoon
      - eval_time: 30m
        alertname: PawlClientCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {job: pawl, severity: warning}
            exp_annotations:
              summary: "A client certificate expires soon"
              description: "Run `pawlctl doctor` to find its user. Renew it with `pawlctl cert renew`, and deploy the new file to that client."
      - eval_time: 19m
        alertname: PawlCertificateReloadFailed
      - eval_time: 30m
        alertname: PawlCertificateReloadFailed
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: warning}
            exp_annotations:
              summary: "a cannot reload its certificates"
              description: "The member is still using the previous certificates, but it would fail to start. Run `pawlctl doctor` to find the file and the error."
      - eval_time: 19m
        alertname: PawlClusterIDMismatch
      - eval_time: 30m
        alertname: PawlClusterIDMismatch
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: critical}
            exp_annotations:
              summary: "A member of a different cluster keeps connecting to a"
              description: "This may be a split brain. Run `pawlctl doctor` to identify that member."
      - eval_time: 19m
        alertname: PawlMemoryNearlyFull
      - eval_time: 30m
        alertname: PawlMemoryNearlyFull
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: warning}
            exp_annotations:
              summary: "Memory usage on a is close to the quota"
              description: "Once the limit is reached, only reads and deletes work. Delete keys and compact, or give the members more memory."
      - eval_time: 19m
        alertname: PawlRetainedHistoryIsLarge
      - eval_time: 30m
        alertname: PawlRetainedHistoryIsLarge
        exp_alerts:
          - exp_labels: {job: pawl, severity: warning}
            exp_annotations:
              summary: "The retained history has reached half of its limit"
              description: "Above the limit, the largest prefix loses the older half of its history. See `pawlctl retention list`."
      - eval_time: 19m
        alertname: PawlConnectionsRejected
      - eval_time: 30m
        alertname: PawlConnectionsRejected
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: warning}
            exp_annotations:
              summary: "a has reached its client connection limit"
              description: "Check for clients that leak connections, or raise --client-memory-bytes and the open file limit."
      - eval_time: 19m
        alertname: PawlFencedWrites
      - eval_time: 30m
        alertname: PawlFencedWrites
        exp_alerts:
          - exp_labels: {job: pawl, instance: a, severity: info}
            exp_annotations:
              summary: "5 writes were rejected because of a stale fencing token"
              description: "No data was changed. The clients had lost their locks, usually because they paused for longer than their lease TTL."
  # Three voters and two read replicas. First both replicas are down, and then one voter.
  - interval: 1m
    input_series:
      - {series: 'up{job="pawl", instance="a"}', values: '1x30'}
      - {series: 'up{job="pawl", instance="b"}', values: '1x30'}
      - {series: 'up{job="pawl", instance="c"}', values: '1x20 0x9'}
      - {series: 'etcd_server_is_learner{job="pawl", instance="c"}', values: '0x20 stale'}
      - {series: 'up{job="pawl", instance="r1"}', values: '1 0x18 1x10'}
      - {series: 'etcd_server_is_learner{job="pawl", instance="r1"}', values: '1 stale _x18 1x10'}
      - {series: 'up{job="pawl", instance="r2"}', values: '1 0x18 1x10'}
      - {series: 'etcd_server_is_learner{job="pawl", instance="r2"}', values: '1 stale _x18 1x10'}
    alert_rule_test:
      - eval_time: 19m
        alertname: PawlQuorumAtRisk
      - eval_time: 30m
        alertname: PawlQuorumAtRisk
        exp_alerts:
          - exp_labels: {job: pawl, severity: critical}
            exp_annotations:
              summary: "The cluster cannot tolerate another failure"
              description: "At most a bare majority of the members is running. Start or replace the others."
  # The remaining cases check all alerts at once, while every series except `up` is absent.
  # One, two and then all of five members stop. Finally service discovery drops them.
  - interval: 1m
    input_series:
      - {series: 'up{job="pawl", instance="a"}', values: '1x19 0x29 stale'}
      - {series: 'up{job="pawl", instance="b"}', values: '1x29 0x19 stale'}
      - {series: 'up{job="pawl", instance="c"}', values: '1x39 0x9 stale'}
      - {series: 'up{job="pawl", instance="d"}', values: '1x39 0x9 stale'}
      - {series: 'up{job="pawl", instance="e"}', values: '1x39 0x9 stale'}
    alert_rule_test:
      - eval_time: 42m
        alertname: PawlAllMembersDown
      - eval_time: 51m
        alertname: PawlAllMembersDown
        exp_alerts:
          - exp_labels: {job: pawl, severity: critical}
            exp_annotations:
              summary: "No member is reachable"
              description: "All members have stopped, or Prometheus cannot find or scrape them. Run `pawlctl doctor`, and check the targets in Prometheus for errors such as an expired certificate."
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - {labels: '{alertname="PawlMemberDown"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 39m
        exp_samples:
          - {labels: '{alertname="PawlMemberDown"}', value: 1}
          - {labels: '{alertname="PawlQuorumAtRisk"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 49m
        exp_samples:
          - {labels: '{alertname="PawlMemberDown"}', value: 1}
          - {labels: '{alertname="PawlQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="PawlAllMembersDown"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h
        exp_samples:
          - {labels: '{alertname="PawlAllMembersDown"}', value: 1}
  # The only member stops.
  - interval: 1m
    input_series:
      - {series: 'up{job="pawl", instance="a"}', values: '1x9 0x9'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="PawlMemberDown"}', value: 1}
          - {labels: '{alertname="PawlQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="PawlAllMembersDown"}', value: 1}
