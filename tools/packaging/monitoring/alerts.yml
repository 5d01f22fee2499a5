# Prometheus alert rules for etclite with its default flags; see docs/metrics.md. Each cluster must have its own `job` label.
# Each `runbook_url` is a path in the source tree, and below /usr/share/doc/etclite. To make it a link, set the external label
# `runbook_base` to the address of your copy, with a final slash. `etclitectl status` uses the same figures.
groups:
  - name: etclite
    rules:
      - alert: EtcliteMemberDown
        expr: up == 0 and on (job) count by (job) (last_over_time(etclite_version[1d]))
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: The member cannot be scraped. Read the last lines of its log.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/member-down.md'
      - alert: EtcliteNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The member has no leader, so it serves no writes or linearizable reads. Check its peers and the network.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/member-down.md'
      - alert: EtcliteLeaderUnstable
        expr: increase(etcd_server_leader_changes_seen_total[15m]) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader changes often. Check the latency of the disks and of the network.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/slow-cluster.md'
      - alert: EtcliteReplicaLoopBlocked
        expr: etclite_loop_longest_turn_seconds{loop="replica"} > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The thread that runs Raft repeatedly delays heartbeats. Look for unusual requests with etclitectl top.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/slow-cluster.md'
      - alert: EtclitePeerDisconnected
        expr: min by (job, instance) (etcd_network_active_peers) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The member cannot reach a peer. Its log names the peer and the reason.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/member-down.md'
      - alert: EtcliteWritesFail
        expr: rate(etcd_server_proposals_failed_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Writes time out or are rejected. Look for "request stats" in the log.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/slow-cluster.md'
      - alert: EtcliteCallsFail
        expr: >-
          sum by (job, instance) (rate(grpc_server_handled_total{grpc_type="unary",grpc_code=~"Unavailable|Internal|DataLoss|ResourceExhausted"}[5m]))
          / sum by (job, instance) (rate(grpc_server_handled_total{grpc_type="unary"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 5 % of the v3 calls fail on the server side. The dashboard shows their codes.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/slow-cluster.md'
      - alert: EtcliteSlowRequests
        expr: rate(etclite_slow_requests_total[5m]) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Many requests are slow. The log has their keys, clients and stages.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/slow-cluster.md'
      - alert: EtcliteSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Commits of the Raft log are slow, and every write waits for one. Use a faster disk, or --wal-dir.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/slow-cluster.md'
      - alert: EtcliteApplyBehind
        expr: etcd_server_proposals_committed_total - etcd_server_proposals_applied_total > 5000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The member applies entries more slowly than they are committed. Check its CPU and its disk.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/slow-cluster.md'
      - alert: EtcliteSpaceLow
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / etcd_server_quota_backend_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The store is at 80 % of its quota or disk. Run etclitectl du, then delete keys or compact.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/who-fills-the-database.md'
      - alert: EtcliteDiskLow
        expr: etclite_disk_free_bytes / etclite_disk_size_bytes < 0.05 and etclite_disk_free_bytes < 10 * 1024 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A volume of the member has less than 5 % and less than 10 GiB free. Free some space, or enlarge the volume.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/full-disk.md'
      - alert: EtcliteWritesStalled
        expr: etclite_write_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The member has a fault, such as a disk that is full or hangs. Run etclitectl endpoint status.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/out-of-service.md'
      - alert: EtcliteAlarm
        expr: max by (job, instance) (etclite_alarms) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A NOSPACE or CORRUPT alarm is raised. Run etclitectl alarm list.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/nospace-alarm.md'
      - alert: EtcliteCorruptionFound
        expr: etclite_corrupt_files_kept + etclite_scrub_log_corrupt > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The member has found corrupt files. Check its disk, then remove member/damaged.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/bad-disk.md'
      - alert: EtcliteUnusedData
        expr: etclite_scrub_leftovers > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The member's keys are sound, but its file has data that nothing refers to. Rebuild it with etcliteutl compact.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/repair.md#the-scrub'
      - alert: EtcliteWALPinned
        expr: max by (job, instance) (etclite_wal_pinned_bytes) > 256 * 1024 * 1024
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A long read keeps a WAL growing. The log names the process to end.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/growing-wal.md'
      - alert: EtcliteConnectionsHigh
        expr: etclite_client_connections / etclite_client_connections_max > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The member is close to its connection limit. Raise --max-connections and the file descriptor limit.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/slow-cluster.md'
      - alert: EtcliteClientsWaitForMemory
        expr: increase(etclite_client_memory_wait_seconds_total[10m]) > 10
        labels: {severity: warning}
        annotations:
          summary: Requests wait for client memory. Look for clients that read slowly, or raise --memory-budget as the log says.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/slow-cluster.md'
      - alert: EtcliteCertificateExpires
        expr: min by (job, instance) (etclite_tls_days_until_expiry) < 14
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A certificate or a CA expires within two weeks. Replace its file.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/securing.md#rotate-certificates'
      - alert: EtcliteAuthenticationOff
        expr: max by (job) (etclite_root_password_unused) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Anyone can read and write the keys, although a root password is configured. Add the user root, and turn authentication on.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/securing.md'
  - name: etclite-recovery
    rules:
      - alert: EtcliteArchiveBehind
        expr: etclite_archive_lag_seconds > 180 unless etclite_archive_lag_seconds <= 3 * etclite_archive_interval_seconds
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The archive lacks a write that the member applied over three intervals ago. Check its log and its disk.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/failing-archive.md'
      - alert: EtcliteArchiveFailing
        expr: increase(etclite_archive_failures_total[5m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The member's archive is absent, read-only, hanging or was emptied, or its command fails. The log says which.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/failing-archive.md'
      - alert: EtcliteArchiveNotRestorable
        expr: >-
          max by (job, destination) (etclite_archive_restorable) == 0
          or max by (job, destination) (etclite_archive_restore_blocked{reason="cold_storage"}) == 1
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: The latest changes cannot be restored, because of a gap or a file in cold storage. Run etcliteutl verify on the archive.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/failing-archive.md'
      - alert: EtcliteArchiveConflict
        expr: max by (job, destination) (etclite_archive_restore_blocked{reason=~"other_timeline|no_latest_timeline|disputed"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A restore would ask for a timeline, or give a state other than this cluster's latest. Run etclitectl status.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/failing-archive.md'
      - alert: EtcliteArchiveGap
        expr: increase(etclite_archive_gaps_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The member left a gap in the archive. Run etcliteutl verify, since another member may have filled it.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/failing-archive.md'
      - alert: EtcliteReturnBlocked
        expr: max by (job, instance) (etclite_archive_return_blocked) == 1 and on (job, instance) etclite_archive_return_enabled == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: After a loss of all disks, the cluster would not restore its latest state by itself. Run etclitectl status.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/cluster-waits-for-its-archive.md'
      - alert: EtcliteClockOffset
        expr: abs(etclite_clock_offset_seconds) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member's system clock differs from the cluster's time. Check the time synchronization of the hosts.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/runbooks/wrong-clock.md'
      - alert: EtcliteBackupOld
        expr: etclite_backup_age_seconds > 2 * 86400 and changes(etcd_server_proposals_applied_total[1d]) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: The cluster changes, but the member has no recent backup or base snapshot. Take a backup.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/backup.md#back-up'
      - alert: EtcliteHistoryShort
        expr: etclite_history_limited_by_size == 1
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: The size limit, not the retention, bounds the history. Raise --history-max-bytes, free disk space, or lower --history-retention.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/history.md#retention'
      - alert: EtcliteNoBaseSnapshot
        expr: etclite_history_base_needed_bytes > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A base snapshot does not fit into the history. Raise --history-max-bytes to this value.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/history.md#retention'
  # For `etcliteutl record`, under a `job` of its own. The rules of the history and the archive apply to it too.
  - name: etclite-recorder
    rules:
      - alert: EtcliteRecorderDown
        expr: up == 0 and on (job, instance) last_over_time(etclite_recorder_revision[7d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The recorder cannot be scraped. Start it before etcd compacts the changes that it lacks.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/recorder.md#interruptions'
      - alert: EtcliteRecorderBehind
        expr: etclite_recorder_lag_seconds > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The recording is not current. Read the log of the recorder, and check etcd and the free disk space.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/recorder.md#interruptions'
      - alert: EtcliteRecorderGap
        expr: >-
          increase(etclite_recorder_gaps_total[1h]) > 0
          or (etclite_recorder_gaps_total > 0 unless etclite_recorder_gaps_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: The recording lacks some changes. Read the log of the recorder for their revisions and the cause.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/recorder.md#interruptions'
      - alert: EtcliteRecorderNewTimeline
        expr: >-
          increase(etclite_recorder_timelines_total[1h]) > 0
          or (etclite_recorder_timelines_total > 0 unless etclite_recorder_timelines_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: etcd was restored or replaced. Remove the directory timeline-* of the recording once it is not needed.
          runbook_url: '{{ $externalLabels.runbook_base }}docs/recorder.md#interruptions'
