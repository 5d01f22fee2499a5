# Unit tests of the rules, for `promtool test rules`: each alert fires for the member `bad`, and not for `good`.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="bad"}', values: 0x60}
      - {series: 'etclite_version{job="bad"}', values: 1 _x59}
      - {series: 'up{job="good"}', values: 1x60}
      - {series: 'etclite_version{job="good"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteMemberDown",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="bad"}', values: 0x60}
      - {series: 'etcd_server_has_leader{job="good"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteNoLeader",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="bad"}', values: 0+1x60}
      - {series: 'etcd_server_leader_changes_seen_total{job="good"}', values: 9x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteLeaderUnstable",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etcd_network_active_peers{job="bad"}', values: 0x60}
      - {series: 'etcd_network_active_peers{job="good"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtclitePeerDisconnected",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etcd_server_proposals_failed_total{job="bad"}', values: 0+60x60}
      - {series: 'etcd_server_proposals_failed_total{job="good"}', values: 5x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteWritesFail",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'grpc_server_handled_total{job="bad",grpc_type="unary",grpc_code="OK"}', values: 0+80x60}
      - {series: 'grpc_server_handled_total{job="bad",grpc_type="unary",grpc_code="Unavailable"}', values: 0+20x60}
      - {series: 'grpc_server_handled_total{job="good",grpc_type="unary",grpc_code="OK"}', values: 0+80x60}
      - {series: 'grpc_server_handled_total{job="good",grpc_type="unary",grpc_code="NotFound"}', values: 0+20x60}
      - {series: 'grpc_server_handled_total{job="good",grpc_type="unary",grpc_code="Unavailable"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteCallsFail",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_slow_requests_total{job="bad"}', values: 0+120x60}
      - {series: 'etclite_slow_requests_total{job="good"}', values: 0+1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteSlowRequests",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="bad",le="0.128"}', values: 0x60}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="bad",le="0.512"}', values: 0+9x60}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="bad",le="+Inf"}', values: 0+9x60}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="good",le="0.128"}', values: 0+9x60}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="good",le="+Inf"}', values: 0+9x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteSlowDisk",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etcd_server_proposals_committed_total{job="bad"}', values: 9000x60}
      - {series: 'etcd_server_proposals_applied_total{job="bad"}', values: 10x60}
      - {series: 'etcd_server_proposals_committed_total{job="good"}', values: 9000x60}
      - {series: 'etcd_server_proposals_applied_total{job="good"}', values: 8990x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteApplyBehind",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="bad"}', values: 90x60}
      - {series: 'etcd_server_quota_backend_bytes{job="bad"}', values: 100x60}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="good"}', values: 70x60}
      - {series: 'etcd_server_quota_backend_bytes{job="good"}', values: 100x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteSpaceLow",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_write_stalled{job="bad"}', values: 1x60}
      - {series: 'etclite_write_stalled{job="good"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteWritesStalled",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_alarms{job="bad"}', values: 1x60}
      - {series: 'etclite_alarms{job="good"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteAlarm",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_scrub_leftovers{job="bad"}', values: 1x60}
      - {series: 'etclite_scrub_leftovers{job="good"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteUnusedData",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_corrupt_files_kept{job="bad"}', values: 1x60}
      - {series: 'etclite_scrub_log_corrupt{job="bad"}', values: 0x60}
      - {series: 'etclite_corrupt_files_kept{job="good"}', values: 0x60}
      - {series: 'etclite_scrub_log_corrupt{job="good"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteCorruptionFound",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_wal_pinned_bytes{job="bad"}', values: 300000000x60}
      - {series: 'etclite_wal_pinned_bytes{job="good"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteWALPinned",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_client_memory_wait_seconds_total{job="bad"}', values: 0x45 17x15}
      - {series: 'etclite_client_memory_wait_seconds_total{job="good"}', values: 90x45 92x15}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteClientsWaitForMemory",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_client_connections{job="bad"}', values: 95x60}
      - {series: 'etclite_client_connections_max{job="bad"}', values: 100x60}
      - {series: 'etclite_client_connections{job="good"}', values: 5x60}
      - {series: 'etclite_client_connections_max{job="good"}', values: 100x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteConnectionsHigh",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_root_password_unused{job="bad"}', values: 1x60}
      - {series: 'etclite_root_password_unused{job="good"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteAuthenticationOff",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_tls_days_until_expiry{job="bad"}', values: 3x60}
      - {series: 'etclite_tls_days_until_expiry{job="good"}', values: 90x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteCertificateExpires",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_archive_lag_seconds{job="bad"}', values: 500x60}
      - {series: 'etclite_archive_lag_seconds{job="bad",instance="cut off"}', values: 0x60}
      - {series: 'etclite_archive_lag_seconds{job="good"}', values: 30x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteArchiveBehind",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_archive_failures_total{job="bad"}', values: 0+2x60}
      - {series: 'etclite_archive_failures_total{job="good"}', values: 3x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteArchiveFailing",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_archive_restorable{job="bad"}', values: 0x60}
      - {series: 'etclite_archive_restorable{job="good"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteArchiveNotRestorable",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_archive_gaps_total{job="bad"}', values: 0x20 1x40}
      - {series: 'etclite_archive_gaps_total{job="good"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteArchiveGap",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_clock_offset_seconds{job="bad"}', values: -30x30}
      - {series: 'etclite_clock_offset_seconds{job="good"}', values: 0.1x30}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteClockOffset",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_backup_age_seconds{job="bad"}', values: 200000x1600}
      - {series: 'etcd_server_proposals_applied_total{job="bad"}', values: 0+1x1600}
      - {series: 'etclite_backup_age_seconds{job="good"}', values: 200000x1600}
      - {series: 'etcd_server_proposals_applied_total{job="good"}', values: 7x1600}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteBackupOld",alertstate="firing"})
        eval_time: 26h
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_history_limited_by_size{job="bad"}', values: 1x200}
      - {series: 'etclite_history_limited_by_size{job="good"}', values: 0x200}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteHistoryShort",alertstate="firing"})
        eval_time: 3h
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_history_base_needed_bytes{job="bad"}', values: 9x100}
      - {series: 'etclite_history_base_needed_bytes{job="good"}', values: 0x100}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteNoBaseSnapshot",alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_loop_longest_turn_seconds{job="bad",loop="replica"}', values: 0.3x20}
      - {series: 'etclite_loop_longest_turn_seconds{job="good",loop="replica"}', values: 0.01x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteReplicaLoopBlocked",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'up{job="bad"}', values: 0x90}
      - {series: 'up{job="good"}', values: 1x90}
      - {series: 'etclite_recorder_revision{job="bad"}', values: 7 _x90}
      - {series: 'etclite_recorder_revision{job="good"}', values: 7x90}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteRecorderDown",alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_recorder_lag_seconds{job="bad"}', values: 0+60x90}
      - {series: 'etclite_recorder_lag_seconds{job="good"}', values: 1x90}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteRecorderBehind",alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_recorder_gaps_total{job="bad"}', values: 0x60 1x30}
      - {series: 'etclite_recorder_gaps_total{job="good"}', values: 0 1x90}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteRecorderGap",alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_recorder_gaps_total{job="bad"}', values: _x60 1x30}
      - {series: 'etclite_recorder_gaps_total{job="good"}', values: _x60 0x30}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteRecorderGap",alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_recorder_timelines_total{job="bad"}', values: 0x60 1x30}
      - {series: 'etclite_recorder_timelines_total{job="good"}', values: 0 1x90}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteRecorderNewTimeline",alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_archive_return_blocked{job="bad",reason="gap"}', values: 1x60}
      - {series: 'etclite_archive_return_enabled{job="bad"}', values: 1x60}
      - {series: 'etclite_archive_return_blocked{job="good",reason="gap"}', values: 1x60}
      - {series: 'etclite_archive_return_enabled{job="good"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteReturnBlocked",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_archive_lag_seconds{job="bad"}', values: 500x60}
      - {series: 'etclite_archive_interval_seconds{job="bad"}', values: 60x60}
      - {series: 'etclite_archive_lag_seconds{job="good"}', values: 500x60}
      - {series: 'etclite_archive_interval_seconds{job="good"}', values: 600x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteArchiveBehind",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  # Both limits must be passed: neither a large volume with 2 % free nor a small one with 500 MB is low.
  - interval: 1m
    input_series:
      - {series: 'etclite_disk_free_bytes{job="bad",volume="data"}', values: 50e9x20}
      - {series: 'etclite_disk_size_bytes{job="bad",volume="data"}', values: 100e9x20}
      - {series: 'etclite_disk_free_bytes{job="bad",volume="wal"}', values: 4e9x20}
      - {series: 'etclite_disk_size_bytes{job="bad",volume="wal"}', values: 100e9x20}
      - {series: 'etclite_disk_free_bytes{job="good",volume="data"}', values: 20e9x20}
      - {series: 'etclite_disk_size_bytes{job="good",volume="data"}', values: 1000e9x20}
      - {series: 'etclite_disk_free_bytes{job="good",volume="wal"}', values: 500e6x20}
      - {series: 'etclite_disk_size_bytes{job="good",volume="wal"}', values: 1e9x20}
    promql_expr_test:
      - expr: count by (job, volume) (ALERTS{alertname="EtcliteDiskLow",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="bad",volume="wal"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'etclite_archive_restore_blocked{job="bad",destination="dir",reason="no_latest_timeline"}', values: 1x60}
      - {series: 'etclite_archive_restore_blocked{job="bad",destination="remote",reason="other_timeline"}', values: 1x60}
      - {series: 'etclite_archive_restore_blocked{job="good",destination="dir",reason="none"}', values: 0x60}
      - {series: 'etclite_archive_restore_blocked{job="good",destination="remote",reason="unreachable"}', values: 1x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteArchiveConflict",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 2}]
  - interval: 1m
    input_series:
      - {series: 'etclite_archive_restorable{job="bad",destination="remote"}', values: 1x60}
      - {series: 'etclite_archive_restore_blocked{job="bad",destination="remote",reason="cold_storage"}', values: 1x60}
      - {series: 'etclite_archive_restorable{job="good",destination="remote"}', values: 1x60}
      - {series: 'etclite_archive_restore_blocked{job="good",destination="remote",reason="none"}', values: 0x60}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="EtcliteArchiveNotRestorable",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
  # The address of a runbook, without and with a base.
  - interval: 1m
    input_series:
      - {series: etclite_archive_gaps_total, values: 0 1x5}
    alert_rule_test:
      - alertname: EtcliteArchiveGap
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The member left a gap in the archive. Run etcliteutl verify, since another member may have filled it.
              runbook_url: docs/runbooks/failing-archive.md
  - interval: 1m
    external_labels: {runbook_base: 'https://git.example.com/etclite/'}
    input_series:
      - {series: etclite_archive_gaps_total, values: 0 1x5}
    alert_rule_test:
      - alertname: EtcliteArchiveGap
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The member left a gap in the archive. Run etcliteutl verify, since another member may have filled it.
              runbook_url: https://git.example.com/etclite/docs/runbooks/failing-archive.md
