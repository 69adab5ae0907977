# Alert rules for Prometheus. They expect a job label "pawl"; change it if your
# scrape configuration has another one. See docs/operate/monitoring.md.
groups:
  - name: pawl
    rules:
      - alert: PawlNoLeader
        expr: etcd_server_has_leader{job="pawl"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: "Writes and linearizable reads fail on this member. Run `pawlctl endpoint status` to see which members are unreachable."
      # Most other rules need the members' metrics, and cannot fire in this case.
      - alert: PawlAllMembersDown
        expr: max by (job) (up{job="pawl"}) == 0 or absent(up{job="pawl"})
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "No member is reachable"
          description: "All members have stopped, or Prometheus cannot find or scrape them. Run `pawlctl doctor`, and check the targets in Prometheus for errors such as an expired certificate."
      - alert: PawlMemberDown
        expr: up{job="pawl"} == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "Start or replace this member. The cluster is unavailable unless a majority of its members are running."
      # Learners do not count. A member that is down has the role that it last reported.
      - alert: PawlQuorumAtRisk
        expr: >-
          count by (job) (up{job="pawl"} == 0 unless on (job, instance) last_over_time(etcd_server_is_learner{job="pawl"}[1w]) == 1)
          >= ceil(count by (job) (up{job="pawl"} unless on (job, instance) last_over_time(etcd_server_is_learner{job="pawl"}[1w]) == 1) / 2) - 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "The cluster cannot tolerate another failure"
          description: "At most a bare majority of the members is running. Start or replace the others."
      # A rolling restart may change the leader once for each member, which does not count.
      - alert: PawlLeaderChanges
        expr: >-
          increase(etcd_server_leader_changes_seen_total{job="pawl"}[15m])
          > on (job) group_left 4 + sum by (job) (changes(process_start_time_seconds{job="pawl"}[15m]) > bool 0)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} leader changes in 15 minutes"
          description: "The members log the reason for each election. See 'The leader has changed' in docs/reference/log-messages.md."
      # Only for two members that both run: PawlMemberDown reports the other case.
      - alert: PawlPeerLinkDown
        expr: etcd_network_active_peers{job="pawl"} == 0 and on (job, Remote) label_replace(etcd_server_id{job="pawl"}, "Remote", "$1", "server_id", "(.+)")
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot connect to member {{ $labels.Remote }}"
          description: "Both members are running, but restarting any member may now cause a loss of quorum. Run `pawlctl doctor` to find the cause."
      # Raise the limit if the members are far apart.
      - alert: PawlPeerLinkSlow
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="pawl"}[5m])) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The link from {{ $labels.instance }} to member {{ $labels.To }} is slow"
          description: "Writes and linearizable reads wait for round trips between members. Check the network and the load on both machines."
      # The limit is 30 days, or a quarter of the certificate's lifetime if that is less.
      - alert: PawlCertificateExpiresSoon
        expr: >-
          pawl_tls_certificate_expiry_timestamp_seconds{job="pawl"} - time() < 30 * 86400
          unless pawl_tls_certificate_expiry_timestamp_seconds{job="pawl"} - time() >= pawl_tls_certificate_lifetime_seconds{job="pawl"} / 4
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.file }} on {{ $labels.instance }} expires soon"
          description: "Renew the certificate with `pawlctl cert renew`, and deploy the new file. No restart is needed. If it is a CA that is no longer in use, remove it from the file."
      # The same for 3 days, or a tenth of the lifetime.
      - alert: PawlCertificateExpiresNow
        expr: >-
          pawl_tls_certificate_expiry_timestamp_seconds{job="pawl"} - time() < 3 * 86400
          unless pawl_tls_certificate_expiry_timestamp_seconds{job="pawl"} - time() >= pawl_tls_certificate_lifetime_seconds{job="pawl"} / 10
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.file }} on {{ $labels.instance }} is about to expire, or has expired"
          description: "New connections fail once the certificate has expired. Renew it with `pawlctl cert renew`, and deploy the new file."
      # A member applies the limit of PawlCertificateExpiresSoon when a client connects.
      - alert: PawlClientCertificateExpiresSoon
        expr: min by (job) (pawl_tls_client_certificate_expiry_timestamp_seconds{job="pawl"} > 0)
        labels:
          severity: warning
        annotations:
          summary: "A client certificate expires soon"
          description: "Run `pawlctl doctor` to find its user. Renew it with `pawlctl cert renew`, and deploy the new file to that client."
      - alert: PawlCertificateReloadFailed
        expr: pawl_tls_reload_failed{job="pawl"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot reload its certificates"
          description: "The member is still using the previous certificates, but it would fail to start. Run `pawlctl doctor` to find the file and the error."
      - alert: PawlSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="pawl"}[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk on {{ $labels.instance }} is slow"
          description: "The 99th percentile of the fsync latency is {{ $value | humanizeDuration }}. This disk delays writes and elections whenever the member is needed for a quorum."
      # An fsync that never ends adds nothing to the histogram above.
      - alert: PawlDiskStalled
        expr: pawl_disk_stalled{job="pawl"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot use its disk"
          description: "A disk operation is not completing, or the data files were deleted or moved. Run `pawlctl doctor` before you restart this member."
      # The leader reports this, so it also covers a member that is no longer a target.
      - alert: PawlMemberLags
        expr: pawl_member_lag_seconds{job="pawl"} > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.member }} lags by {{ $value | humanizeDuration }}"
          description: "The member is down, has a stalled disk, or cannot keep up with the leader. It may be unable to help form a quorum. Run `pawlctl doctor`."
      - alert: PawlClusterIDMismatch
        expr: pawl_cluster_id_mismatch{job="pawl"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A member of a different cluster keeps connecting to {{ $labels.instance }}"
          description: "This may be a split brain. Run `pawlctl doctor` to identify that member."
      # The quota in this metric includes the one for memory, which has the next rule.
      - alert: PawlDatabaseNearlyFull
        expr: etcd_mvcc_db_total_size_in_bytes{job="pawl"} / etcd_server_quota_backend_bytes{job="pawl"} > 0.9 unless pawl_data_memory_bytes{job="pawl"} / pawl_data_memory_quota_bytes{job="pawl"} > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "state.db on {{ $labels.instance }} is nearly full"
          description: "Once the limit is reached, only reads and deletes work. Delete keys and compact, free space on the disk, or raise --quota-backend-bytes."
      - alert: PawlMemoryNearlyFull
        expr: pawl_data_memory_bytes{job="pawl"} / pawl_data_memory_quota_bytes{job="pawl"} > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Memory usage on {{ $labels.instance }} is close to the quota"
          description: "Once the limit is reached, only reads and deletes work. Delete keys and compact, or give the members more memory."
      # The members have the same history, so this fires once for the cluster.
      - alert: PawlRetainedHistoryIsLarge
        expr: max by (job) (pawl_retained_history_bytes{job="pawl"} / pawl_retained_history_limit_bytes{job="pawl"}) > 0.5
        labels:
          severity: warning
        annotations:
          summary: "The retained history has reached half of its limit"
          description: "Above the limit, the largest prefix loses the older half of its history. See `pawlctl retention list`."
      # pawld rejects connections long before it runs out of file descriptors.
      - alert: PawlConnectionsRejected
        expr: increase(pawl_client_connections_rejected_total{job="pawl"}[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has reached its client connection limit"
          description: "Check for clients that leak connections, or raise --client-memory-bytes and the open file limit."
      # The metric is 0 after a restart, so this looks at all values of two days. If there is no backup
      # among them, the age counts from the earliest start, so a new cluster has a day for its first one.
      - alert: PawlBackupIsOld
        expr: >-
          time() - (max by (job) (max_over_time(pawl_last_backup_timestamp_seconds{job="pawl"}[2d])) > 0
          or min by (job) (min_over_time(process_start_time_seconds{job="pawl"}[2d]))) > 24 * 3600
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "No backup has been saved for more than a day"
          description: "Check the job that runs `pawlctl snapshot save` for errors."
      - alert: PawlFencedWrites
        expr: increase(pawl_fenced_writes_rejected_total{job="pawl"}[5m]) > 0
        labels:
          severity: info
        annotations:
          summary: "{{ $value | humanize }} writes were rejected because of a stale fencing token"
          description: "No data was changed. The clients had lost their locks, usually because they paused for longer than their lease TTL."
