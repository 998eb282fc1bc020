# Unit tests of alerts.yml: promtool test rules alerts_test.yml
# A healthy quorum of three raises none; every other case is that quorum with one thing wrong,
# of which only what the alert looks at is written down.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: healthy
    interval: 1m
    input_series:
      - { series: 'up{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_active{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_ready{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_core_heartbeat_age_seconds{cluster="main",instance="c1",job="quorate"}', values: '0.3+0x60' }
      - { series: 'quorate_core_idle_ratio{cluster="main",instance="c1",job="quorate"}', values: '0.98+0x60' }
      - { series: 'quorate_apply_lag_records{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_metadata_errors_total{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_log_unsynced_seconds{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_disk_free_bytes{cluster="main",instance="c1",job="quorate"}', values: '50e9+0x60' }
      - { series: 'quorate_disk_size_bytes{cluster="main",instance="c1",job="quorate"}', values: '100e9+0x60' }
      - { series: 'quorate_vote_files_valid{cluster="main",instance="c1",job="quorate"}', values: '2+0x60' }
      - { series: 'quorate_snapshot_age_seconds{cluster="main",instance="c1",job="quorate"}', values: '60+60x60' }
      - { series: 'quorate_certificate_expiry_timestamp_seconds{cluster="main",instance="c1",job="quorate"}', values: '7776000+0x60' }
      - { series: 'quorate_tls_stores_invalid{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_audit_lost_total{cluster="main",instance="c1",job="quorate",reason="disk"}', values: '3+0x60' }
      - { series: 'quorate_image_partitions_offline{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_unclean_elections_total{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_image_partitions_reassigning{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_image_partitions_reassigning_stuck{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_leader_changes_total{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_quorum_voters{cluster="main",instance="c1",job="quorate"}', values: '3+0x60' }
      - { series: 'process_start_time_seconds{cluster="main",instance="c1",job="quorate"}', values: '-86400+0x60' }
      - { series: 'quorate_malformed_requests_total{cluster="main",instance="c1",job="quorate",kind="length"}', values: '0+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c1",job="quorate",state="active"}', values: '3+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c1",job="quorate",state="fenced"}', values: '0+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c1",job="quorate",le="0.524288"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c1",job="quorate",le="+Inf"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_count{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c1",job="quorate",le="0.004096"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c1",job="quorate",le="0.131072"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c1",job="quorate",le="+Inf"}', values: '0+120x60' }
      - { series: 'quorate_balancer_verify_partitions_different{cluster="main",instance="b1"}', values: '0+0x60' }
      - { series: 'quorate_balancer_verify_partitions_unfinished{cluster="main",instance="b1"}', values: '0+0x60' }
      - { series: 'quorate_balancer_verify_behind_seconds{cluster="main",instance="b1"}', values: '90+0x60' }
      - { series: 'up{cluster="main",instance="c2",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_active{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_ready{cluster="main",instance="c2",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_core_heartbeat_age_seconds{cluster="main",instance="c2",job="quorate"}', values: '0.3+0x60' }
      - { series: 'quorate_core_idle_ratio{cluster="main",instance="c2",job="quorate"}', values: '0.98+0x60' }
      - { series: 'quorate_apply_lag_records{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_metadata_errors_total{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_log_unsynced_seconds{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_disk_free_bytes{cluster="main",instance="c2",job="quorate"}', values: '50e9+0x60' }
      - { series: 'quorate_disk_size_bytes{cluster="main",instance="c2",job="quorate"}', values: '100e9+0x60' }
      - { series: 'quorate_vote_files_valid{cluster="main",instance="c2",job="quorate"}', values: '2+0x60' }
      - { series: 'quorate_snapshot_age_seconds{cluster="main",instance="c2",job="quorate"}', values: '60+60x60' }
      - { series: 'quorate_certificate_expiry_timestamp_seconds{cluster="main",instance="c2",job="quorate"}', values: '7776000+0x60' }
      - { series: 'quorate_tls_stores_invalid{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_audit_lost_total{cluster="main",instance="c2",job="quorate",reason="disk"}', values: '3+0x60' }
      - { series: 'quorate_image_partitions_offline{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_unclean_elections_total{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_image_partitions_reassigning{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_image_partitions_reassigning_stuck{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_leader_changes_total{cluster="main",instance="c2",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_quorum_voters{cluster="main",instance="c2",job="quorate"}', values: '3+0x60' }
      - { series: 'process_start_time_seconds{cluster="main",instance="c2",job="quorate"}', values: '-86400+0x60' }
      - { series: 'quorate_malformed_requests_total{cluster="main",instance="c2",job="quorate",kind="length"}', values: '0+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c2",job="quorate",state="active"}', values: '3+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c2",job="quorate",state="fenced"}', values: '0+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c2",job="quorate",le="0.524288"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c2",job="quorate",le="+Inf"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_count{cluster="main",instance="c2",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c2",job="quorate",le="0.004096"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c2",job="quorate",le="0.131072"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c2",job="quorate",le="+Inf"}', values: '0+120x60' }
      - { series: 'up{cluster="main",instance="c3",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_active{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_ready{cluster="main",instance="c3",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_core_heartbeat_age_seconds{cluster="main",instance="c3",job="quorate"}', values: '0.3+0x60' }
      - { series: 'quorate_core_idle_ratio{cluster="main",instance="c3",job="quorate"}', values: '0.98+0x60' }
      - { series: 'quorate_apply_lag_records{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_metadata_errors_total{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_log_unsynced_seconds{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_disk_free_bytes{cluster="main",instance="c3",job="quorate"}', values: '50e9+0x60' }
      - { series: 'quorate_disk_size_bytes{cluster="main",instance="c3",job="quorate"}', values: '100e9+0x60' }
      - { series: 'quorate_vote_files_valid{cluster="main",instance="c3",job="quorate"}', values: '2+0x60' }
      - { series: 'quorate_snapshot_age_seconds{cluster="main",instance="c3",job="quorate"}', values: '60+60x60' }
      - { series: 'quorate_certificate_expiry_timestamp_seconds{cluster="main",instance="c3",job="quorate"}', values: '7776000+0x60' }
      - { series: 'quorate_tls_stores_invalid{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_audit_lost_total{cluster="main",instance="c3",job="quorate",reason="disk"}', values: '3+0x60' }
      - { series: 'quorate_image_partitions_offline{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_unclean_elections_total{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_image_partitions_reassigning{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_image_partitions_reassigning_stuck{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_leader_changes_total{cluster="main",instance="c3",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_quorum_voters{cluster="main",instance="c3",job="quorate"}', values: '3+0x60' }
      - { series: 'process_start_time_seconds{cluster="main",instance="c3",job="quorate"}', values: '-86400+0x60' }
      - { series: 'quorate_malformed_requests_total{cluster="main",instance="c3",job="quorate",kind="length"}', values: '0+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c3",job="quorate",state="active"}', values: '3+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c3",job="quorate",state="fenced"}', values: '0+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c3",job="quorate",le="0.524288"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c3",job="quorate",le="+Inf"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_count{cluster="main",instance="c3",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c3",job="quorate",le="0.004096"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c3",job="quorate",le="0.131072"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c3",job="quorate",le="+Inf"}', values: '0+120x60' }
      - { series: 'quorate_quorum_failures_tolerated{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_quorum_voters_caught_up{cluster="main",instance="c1",job="quorate"}', values: '3+0x60' }
      - { series: 'quorate_voter_caught_up{cluster="main",instance="c1",job="quorate",node="2"}', values: '1+0x60' }
      - { series: 'quorate_voter_caught_up{cluster="main",instance="c1",job="quorate",node="3"}', values: '1+0x60' }
    alert_rule_test:
      - alertname: QuorateNoActiveController
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateMultipleActiveControllers
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateNoMetrics
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateNodeDown
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateNodeNotReady
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateQuorumAtRisk
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateVoterBehind
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateSlowFailover
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateFrequentElections
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateCoreStuck
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateCoreBusy
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateApplyLag
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateMetadataError
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateMalformedRequests
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateDiskSlow
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateDiskStuck
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateDiskSpace
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateVoteFileMissing
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateSnapshotOld
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateOfflinePartitions
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateOfflinePartitionsIncreasing
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateClocksDiffer
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateWritesRefused
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateReplicasMissing
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateUncleanElection
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateBrokersFenced
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateReassignmentStuck
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateReassignmentLong
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateCertificateExpiresSoon
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateCertificateExpiresToday
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateTlsStoreInvalid
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateAuditLost
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateReplicasDiffer
        eval_time: 50m
        exp_alerts: []
      - alertname: QuorateReplicasNotCompared
        eval_time: 50m
        exp_alerts: []
  - name: nobody leads
    interval: 1m
    input_series:
      - { series: 'up{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_active{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'up{cluster="main",instance="c2",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_active{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'up{cluster="main",instance="c3",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_active{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: QuorateNoActiveController
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: 'Cluster main has no active controller; its metadata cannot change.'
              runbook: docs/guide/monitor.md#quoratenoactivecontroller
  - name: all are down
    interval: 1m
    input_series:
      - { series: 'up{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'up{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'up{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: QuorateNoActiveController
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: 'Cluster main has no active controller; its metadata cannot change.'
              runbook: docs/guide/monitor.md#quoratenoactivecontroller
  - name: two lead
    interval: 1m
    input_series:
      - { series: 'quorate_active{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_active{cluster="main",instance="c2",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_active{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: QuorateMultipleActiveControllers
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: '2 controllers of main say that they are active.'
              runbook: docs/guide/monitor.md#quoratemultipleactivecontrollers
  - name: one is down
    interval: 1m
    input_series:
      - { series: 'up{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'up{cluster="main",instance="c2",job="quorate"}', values: '1+0x60' }
      - { series: 'up{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: QuorateNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c3', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'c3 does not answer.'
              runbook: docs/guide/monitor.md#quoratenodedown
  - name: one is not ready
    interval: 1m
    input_series:
      - { series: 'quorate_ready{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_ready{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_ready{cluster="main",instance="c3",job="quorate"}', values: '1+0x60' }
    alert_rule_test:
      - alertname: QuorateNodeNotReady
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c2', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'Controller c2 is not ready.'
              runbook: docs/guide/monitor.md#quoratenodenotready
  - name: two of three caught up
    interval: 1m
    input_series:
      - { series: 'quorate_quorum_voters{cluster="main",instance="c1",job="quorate"}', values: '3+0x60' }
      - { series: 'quorate_quorum_voters{cluster="main",instance="c2",job="quorate"}', values: '3+0x60' }
      - { series: 'quorate_quorum_voters{cluster="main",instance="c3",job="quorate"}', values: '3+0x60' }
      - { series: 'quorate_quorum_failures_tolerated{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: QuorateQuorumAtRisk
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', severity: 'page' }
            exp_annotations:
              summary: 'Cluster main loses its quorum if one more voter fails.'
              runbook: docs/guide/monitor.md#quoratequorumatrisk
  - name: a voter lags
    interval: 1m
    input_series:
      - { series: 'quorate_voter_caught_up{cluster="main",instance="c1",job="quorate",node="2"}', values: '1+0x60' }
      - { series: 'quorate_voter_caught_up{cluster="main",instance="c1",job="quorate",node="3"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: QuorateVoterBehind
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', node: '3', severity: 'warn' }
            exp_annotations:
              summary: 'Voter 3 of main has not caught up with the leader.'
              runbook: docs/guide/monitor.md#quoratevoterbehind
  - name: a switch took long
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{cluster="main",instance="c1",job="quorate"}', values: '-86400+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c1",job="quorate",le="0.524288"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c1",job="quorate",le="+Inf"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_count{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'process_start_time_seconds{cluster="main",instance="c2",job="quorate"}', values: '-86400+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c2",job="quorate",le="0.524288"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c2",job="quorate",le="+Inf"}', values: '1+0x22 2+0x40' }
      - { series: 'quorate_leaderless_seconds_count{cluster="main",instance="c2",job="quorate"}', values: '1+0x22 2+0x40' }
      - { series: 'process_start_time_seconds{cluster="main",instance="c3",job="quorate"}', values: '-86400+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c3",job="quorate",le="0.524288"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_bucket{cluster="main",instance="c3",job="quorate",le="+Inf"}', values: '1+0x60' }
      - { series: 'quorate_leaderless_seconds_count{cluster="main",instance="c3",job="quorate"}', values: '1+0x60' }
    alert_rule_test:
      - alertname: QuorateSlowFailover
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c2', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'c2 knew of no leader for more than half a second.'
              runbook: docs/guide/monitor.md#quorateslowfailover
  - name: ever new leaders
    interval: 1m
    input_series:
      - { series: 'quorate_leader_changes_total{cluster="main",instance="c1",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_leader_changes_total{cluster="main",instance="c2",job="quorate"}', values: '1+0.1x60' }
      - { series: 'quorate_leader_changes_total{cluster="main",instance="c3",job="quorate"}', values: '1+0x60' }
    alert_rule_test:
      - alertname: QuorateFrequentElections
        eval_time: 59m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c2', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'c2 saw 6 changes of the leader within an hour.'
              runbook: docs/guide/monitor.md#quoratefrequentelections
  - name: a thread hangs
    interval: 1m
    input_series:
      - { series: 'quorate_core_heartbeat_age_seconds{cluster="main",instance="c1",job="quorate"}', values: '0.3+0x60' }
      - { series: 'quorate_core_heartbeat_age_seconds{cluster="main",instance="c2",job="quorate"}', values: '12+0x60' }
      - { series: 'quorate_core_heartbeat_age_seconds{cluster="main",instance="c3",job="quorate"}', values: '0.3+0x60' }
    alert_rule_test:
      - alertname: QuorateCoreStuck
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c2', job: 'quorate', severity: 'page' }
            exp_annotations:
              summary: 'The core thread of c2 has not moved for 12 s.'
              runbook: docs/guide/monitor.md#quoratecorestuck
  - name: a thread is busy
    interval: 1m
    input_series:
      - { series: 'quorate_core_idle_ratio{cluster="main",instance="c1",job="quorate"}', values: '0.1+0x60' }
      - { series: 'quorate_core_idle_ratio{cluster="main",instance="c2",job="quorate"}', values: '0.98+0x60' }
      - { series: 'quorate_core_idle_ratio{cluster="main",instance="c3",job="quorate"}', values: '0.98+0x60' }
    alert_rule_test:
      - alertname: QuorateCoreBusy
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'The core thread of c1 has nearly no idle time.'
              runbook: docs/guide/monitor.md#quoratecorebusy
  - name: a state is behind
    interval: 1m
    input_series:
      - { series: 'quorate_apply_lag_records{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_apply_lag_records{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_apply_lag_records{cluster="main",instance="c3",job="quorate"}', values: '20000+0x60' }
    alert_rule_test:
      - alertname: QuorateApplyLag
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c3', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'c3 is 20k committed records behind.'
              runbook: docs/guide/monitor.md#quorateapplylag
  - name: a record does not apply
    interval: 1m
    input_series:
      - { series: 'quorate_metadata_errors_total{cluster="main",instance="c1",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_metadata_errors_total{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_metadata_errors_total{cluster="main",instance="c3",job="quorate"}', values: '0+0x25 1+0x40' }
    alert_rule_test:
      - alertname: QuorateMetadataError
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c3', job: 'quorate', severity: 'page' }
            exp_annotations:
              summary: 'c3 could not apply a record.'
              runbook: docs/guide/monitor.md#quoratemetadataerror
  - name: noise comes in
    interval: 1m
    input_series:
      - { series: 'quorate_malformed_requests_total{cluster="main",instance="c1",job="quorate",kind="length"}', values: '0+120x60' }
      - { series: 'quorate_malformed_requests_total{cluster="main",instance="c2",job="quorate",kind="length"}', values: '0+0x60' }
      - { series: 'quorate_malformed_requests_total{cluster="main",instance="c3",job="quorate",kind="length"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: QuorateMalformedRequests
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', severity: 'warn' }
            exp_annotations:
              summary: 'Somebody sends c1 what is not Kafka''s protocol.'
              runbook: docs/guide/monitor.md#quoratemalformedrequests
  - name: syncs are slow
    interval: 1m
    input_series:
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c1",job="quorate",le="0.004096"}', values: '0+60x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c1",job="quorate",le="0.131072"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c1",job="quorate",le="+Inf"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c2",job="quorate",le="0.004096"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c2",job="quorate",le="0.131072"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c2",job="quorate",le="+Inf"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c3",job="quorate",le="0.004096"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c3",job="quorate",le="0.131072"}', values: '0+120x60' }
      - { series: 'quorate_log_fsync_seconds_bucket{cluster="main",instance="c3",job="quorate",le="+Inf"}', values: '0+120x60' }
    alert_rule_test:
      - alertname: QuorateDiskSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', severity: 'warn' }
            exp_annotations:
              summary: 'One of a hundred syncs of the metadata log of c1 takes 128.5ms.'
              runbook: docs/guide/monitor.md#quoratediskslow
  - name: a sync hangs
    interval: 1m
    input_series:
      - { series: 'quorate_log_unsynced_seconds{cluster="main",instance="c1",job="quorate"}', values: '7+0x60' }
      - { series: 'quorate_log_unsynced_seconds{cluster="main",instance="c2",job="quorate"}', values: '0+0x60' }
      - { series: 'quorate_log_unsynced_seconds{cluster="main",instance="c3",job="quorate"}', values: '0+0x60' }
    alert_rule_test:
      - alertname: QuorateDiskStuck
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', severity: 'page' }
            exp_annotations:
              summary: 'The disk of c1 has not synced for 7 s.'
              runbook: docs/guide/monitor.md#quoratediskstuck
  - name: a disk is full
    interval: 1m
    input_series:
      - { series: 'quorate_disk_free_bytes{cluster="main",instance="c1",job="quorate"}', values: '5e9+0x60' }
      - { series: 'quorate_disk_size_bytes{cluster="main",instance="c1",job="quorate"}', values: '100e9+0x60' }
      - { series: 'quorate_disk_free_bytes{cluster="main",instance="c2",job="quorate"}', values: '50e9+0x60' }
      - { series: 'quorate_disk_size_bytes{cluster="main",instance="c2",job="quorate"}', values: '100e9+0x60' }
      - { series: 'quorate_disk_free_bytes{cluster="main",instance="c3",job="quorate"}', values: '50e9+0x60' }
      - { series: 'quorate_disk_size_bytes{cluster="main",instance="c3",job="quorate"}', values: '100e9+0x60' }
    alert_rule_test:
      - alertname: QuorateDiskSpace
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'The file system of the metadata log of c1 is full, or will be within a day.'
              runbook: docs/guide/monitor.md#quoratediskspace
  - name: a disk fills
    interval: 1m
    input_series:
      - { series: 'quorate_disk_free_bytes{cluster="main",instance="c1",job="quorate"}', values: '50e9+0x60' }
      - { series: 'quorate_disk_size_bytes{cluster="main",instance="c1",job="quorate"}', values: '100e9+0x60' }
      - { series: 'quorate_disk_free_bytes{cluster="main",instance="c2",job="quorate"}', values: '50000000000-100000000x60' }
      - { series: 'quorate_disk_size_bytes{cluster="main",instance="c2",job="quorate"}', values: '100e9+0x60' }
      - { series: 'quorate_disk_free_bytes{cluster="main",instance="c3",job="quorate"}', values: '50e9+0x60' }
      - { series: 'quorate_disk_size_bytes{cluster="main",instance="c3",job="quorate"}', values: '100e9+0x60' }
    alert_rule_test:
      - alertname: QuorateDiskSpace
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c2', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'The file system of the metadata log of c2 is full, or will be within a day.'
              runbook: docs/guide/monitor.md#quoratediskspace
  - name: a vote has one home
    interval: 1m
    input_series:
      - { series: 'quorate_vote_files_valid{cluster="main",instance="c1",job="quorate"}', values: '2+0x60' }
      - { series: 'quorate_vote_files_valid{cluster="main",instance="c2",job="quorate"}', values: '1+0x60' }
      - { series: 'quorate_vote_files_valid{cluster="main",instance="c3",job="quorate"}', values: '2+0x60' }
    alert_rule_test:
      - alertname: QuorateVoteFileMissing
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c2', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'One of the two files with the vote of c2 is gone, damaged or stale.'
              runbook: docs/guide/monitor.md#quoratevotefilemissing
  - name: no snapshot for long
    interval: 1m
    input_series:
      - { series: 'quorate_snapshot_age_seconds{cluster="main",instance="c1",job="quorate"}', values: '60+60x60' }
      - { series: 'quorate_snapshot_age_seconds{cluster="main",instance="c2",job="quorate"}', values: '14400+0x60' }
      - { series: 'quorate_snapshot_age_seconds{cluster="main",instance="c3",job="quorate"}', values: '60+60x60' }
    alert_rule_test:
      - alertname: QuorateSnapshotOld
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c2', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'The newest snapshot of c2 is 4h 0m 0s old.'
              runbook: docs/guide/monitor.md#quoratesnapshotold
  - name: partitions are offline
    interval: 1m
    input_series:
      - { series: 'quorate_image_partitions_offline{cluster="main",instance="c1",job="quorate"}', values: '0+0x10 3+2x60' }
      - { series: 'quorate_image_partitions_offline{cluster="main",instance="c2",job="quorate"}', values: '0+0x10 3+2x60' }
      - { series: 'quorate_image_partitions_offline{cluster="main",instance="c3",job="quorate"}', values: '0+0x10 3+2x60' }
    alert_rule_test:
      - alertname: QuorateOfflinePartitions
        eval_time: 12m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: '5 partitions of main have no leader.'
              runbook: docs/guide/monitor.md#quorateofflinepartitions
  - name: a clock is wrong
    interval: 1m
    input_series:
      - { series: 'quorate_clock_ahead_of_leader_seconds{cluster="main",instance="c2",job="quorate"}', values: '-90+0x20' }
      - { series: 'quorate_clock_ahead_of_leader_seconds{cluster="main",instance="c3",job="quorate"}', values: '0.01+0x20' }
    alert_rule_test:
      - alertname: QuorateClocksDiffer
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c2', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'The clock of c2 differs by 90 s from that of the leading controller.'
              runbook: docs/guide/monitor.md#quorateclocksdiffer
  - name: incidents
    interval: 1m
    input_series:
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="second_quorum"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="no_leader"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="duplicate_node"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="login_refused"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="controllers_denied"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="certificate_expires"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_incident_active{cluster="main",instance="c2",job="quorate",kind="certificate_expires"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_certificate_expiry_timestamp_seconds{cluster="main",instance="c2",job="quorate"}', values: '86400+0x21' }
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="broker_rejected"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="old_snapshot_sent"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="broker_stuck"}', values: '0+0x10 1+0x10' }
      - { series: 'quorate_incident_active{cluster="main",instance="c1",job="quorate",kind="changes_refused"}', values: '0+0x10 1+0x10' }
    alert_rule_test:
      - alertname: QuorateSecondQuorum
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateSecondQuorum
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'second_quorum', severity: 'page' }
            exp_annotations:
              summary: 'c1 has found another quorum with the same cluster id.'
              runbook: docs/guide/monitor.md#quoratesecondquorum
      - alertname: QuorateNoLeader
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateNoLeader
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'no_leader', severity: 'warn' }
            exp_annotations:
              summary: 'c1 cannot find a leader.'
              runbook: docs/guide/monitor.md#quoratenoleader
      - alertname: QuorateDuplicateNode
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateDuplicateNode
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'duplicate_node', severity: 'page' }
            exp_annotations:
              summary: 'c1 sees two processes with the same id.'
              runbook: docs/guide/monitor.md#quorateduplicatenode
      - alertname: QuorateLoginRefused
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateLoginRefused
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'login_refused', severity: 'warn' }
            exp_annotations:
              summary: 'c1 cannot log in to another controller.'
              runbook: docs/guide/monitor.md#quorateloginrefused
      - alertname: QuorateControllersDenied
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateControllersDenied
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'controllers_denied', severity: 'page' }
            exp_annotations:
              summary: 'c1 has an authorizer that denies the controllers.'
              runbook: docs/guide/monitor.md#quoratecontrollersdenied
      - alertname: QuorateCredentialExpires
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateCredentialExpires
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'certificate_expires', severity: 'warn' }
            exp_annotations:
              summary: 'The token or the Kerberos principal of c1 expires.'
              runbook: docs/guide/monitor.md#quoratecredentialexpires
      - alertname: QuorateBrokerRejected
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateBrokerRejected
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'broker_rejected', severity: 'warn' }
            exp_annotations:
              summary: 'c1 reports a broker that cannot register.'
              runbook: docs/guide/monitor.md#quoratebrokerrejected
      - alertname: QuorateOldSnapshotSent
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateOldSnapshotSent
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'old_snapshot_sent', severity: 'page' }
            exp_annotations:
              summary: 'c1 has sent old metadata to a starting broker.'
              runbook: docs/guide/monitor.md#quorateoldsnapshotsent
      - alertname: QuorateBrokerStuck
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateBrokerStuck
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'broker_stuck', severity: 'warn' }
            exp_annotations:
              summary: 'c1 reports a broker that does not follow the metadata.'
              runbook: docs/guide/monitor.md#quoratebrokerstuck
      - alertname: QuorateChangesRefused
        eval_time: 8m
        exp_alerts: []
      - alertname: QuorateChangesRefused
        eval_time: 18m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', kind: 'changes_refused', severity: 'warn' }
            exp_annotations:
              summary: 'c1 refuses changes, because too much waits for a commit.'
              runbook: docs/guide/monitor.md#quoratechangesrefused
  - name: replicas are missing
    interval: 1m
    input_series:
      - { series: 'quorate_image_partitions_below_min_isr{cluster="main",instance="c1",job="quorate"}', values: '0+0x10 4+0x60' }
      - { series: 'quorate_image_partitions_at_min_isr{cluster="main",instance="c1",job="quorate"}', values: '0+0x10 2+0x60' }
      - { series: 'quorate_image_partitions_under_replicated{cluster="main",instance="c1",job="quorate"}', values: '0+0x10 1+0x60' }
    alert_rule_test:
      - alertname: QuorateWritesRefused
        eval_time: 13m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: '4 partitions of main refuse producers with acks=all.'
              runbook: docs/guide/monitor.md#quoratewritesrefused
      - alertname: QuorateReplicasMissing
        eval_time: 13m
        exp_alerts: []
      - alertname: QuorateReplicasMissing
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'warn' }
            exp_annotations:
              summary: '3 partitions of main lack replicas that are in sync.'
              runbook: docs/guide/monitor.md#quoratereplicasmissing
  - name: ever more are offline
    interval: 1m
    input_series:
      - { series: 'quorate_image_partitions_offline{cluster="main",instance="c1",job="quorate"}', values: '0+0x10 3+2x60' }
      - { series: 'quorate_image_partitions_offline{cluster="main",instance="c2",job="quorate"}', values: '0+0x10 3+2x60' }
      - { series: 'quorate_image_partitions_offline{cluster="main",instance="c3",job="quorate"}', values: '0+0x10 3+2x60' }
    alert_rule_test:
      - alertname: QuorateOfflinePartitionsIncreasing
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: 'Ever more partitions of main lose their leader.'
              runbook: docs/guide/monitor.md#quorateofflinepartitionsincreasing
  - name: an unclean election
    interval: 1m
    input_series:
      - { series: 'quorate_unclean_elections_total{cluster="main",instance="c1",job="quorate"}', values: '0+0x25 1+0x40' }
      - { series: 'quorate_unclean_elections_total{cluster="main",instance="c2",job="quorate"}', values: '0+0x25 1+0x40' }
      - { series: 'quorate_unclean_elections_total{cluster="main",instance="c3",job="quorate"}', values: '0+0x25 1+0x40' }
    alert_rule_test:
      - alertname: QuorateUncleanElection
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: 'Partitions of main got a leader that may lack records.'
              runbook: docs/guide/monitor.md#quorateuncleanelection
  - name: a broker stays away
    interval: 1m
    input_series:
      - { series: 'quorate_brokers{cluster="main",instance="c1",job="quorate",state="active"}', values: '3+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c1",job="quorate",state="fenced"}', values: '1+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c2",job="quorate",state="active"}', values: '3+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c2",job="quorate",state="fenced"}', values: '1+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c3",job="quorate",state="active"}', values: '3+0x60' }
      - { series: 'quorate_brokers{cluster="main",instance="c3",job="quorate",state="fenced"}', values: '1+0x60' }
    alert_rule_test:
      - alertname: QuorateBrokersFenced
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'warn' }
            exp_annotations:
              summary: '1 registered brokers of main are fenced.'
              runbook: docs/guide/monitor.md#quoratebrokersfenced
  - name: a disk returned other bytes
    interval: 1m
    input_series:
      - { series: 'quorate_balancer_verify_partitions_different{cluster="main",instance="b1"}', values: '0+0x5 2+0x10' }
    alert_rule_test:
      - alertname: QuorateReplicasDiffer
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: '2 partitions of main have replicas with different data.'
              runbook: docs/guide/monitor.md#quoratereplicasdiffer
  - name: the balancer may not read a topic
    interval: 4m
    input_series:
      - { series: 'quorate_balancer_verify_partitions_unfinished{cluster="main",instance="b1"}', values: '3+0x400' }
    alert_rule_test:
      - alertname: QuorateReplicasNotCompared
        eval_time: 26h
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'warn' }
            exp_annotations:
              summary: 'Replicas in main could not be compared for a day.'
              runbook: docs/guide/monitor.md#quoratereplicasnotcompared
  - name: no target at all
    interval: 1m
    input_series: []
    alert_rule_test:
      - alertname: QuorateNoMetrics
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: quorate, severity: page }
            exp_annotations:
              summary: Prometheus scrapes no controller at all.
              runbook: docs/guide/monitor.md#quoratenometrics
  - name: a move to a broker that is away
    interval: 1m
    input_series:
      - { series: 'quorate_image_partitions_reassigning_stuck{cluster="main",instance="c1",job="quorate"}', values: '3+0x60' }
    alert_rule_test:
      - alertname: QuorateReassignmentStuck
        eval_time: 10m
        exp_alerts: []
      - alertname: QuorateReassignmentStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: warn }
            exp_annotations:
              summary: 3 reassignments in main are blocked by an offline broker, log directory or leader, or must be requested again.
              runbook: docs/guide/monitor.md#quoratereassignmentstuck
  - name: a move that takes a day
    interval: 4m
    input_series:
      - { series: 'quorate_image_partitions_reassigning{cluster="main",instance="c1",job="quorate"}', values: '2+0x600' }
    alert_rule_test:
      - alertname: QuorateReassignmentLong
        eval_time: 23h
        exp_alerts: []
      - alertname: QuorateReassignmentLong
        eval_time: 30h
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: warn }
            exp_annotations:
              summary: 2 partitions of main are being moved for a day.
              runbook: docs/guide/monitor.md#quoratereassignmentlong
  - name: a certificate ends in ten days
    interval: 1m
    input_series:
      - { series: 'quorate_certificate_expiry_timestamp_seconds{cluster="main",instance="c1",job="quorate"}', values: '864600+0x60' }
      - { series: 'quorate_certificate_expiry_timestamp_seconds{cluster="main",instance="c2",job="quorate"}', values: '7776000+0x60' }
    alert_rule_test:
      - alertname: QuorateCertificateExpiresSoon
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'A certificate of c1 ends in 10d 0h 0m 0s.'
              runbook: docs/guide/monitor.md#quoratecertificateexpiressoon
      - alertname: QuorateCertificateExpiresToday
        eval_time: 10m
        exp_alerts: []
  - name: a certificate has ended
    interval: 1m
    input_series:
      - { series: 'quorate_certificate_expiry_timestamp_seconds{cluster="main",instance="c1",job="quorate"}', values: '60+0x60' }
    alert_rule_test:
      - alertname: QuorateCertificateExpiresToday
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', severity: 'page' }
            exp_annotations:
              summary: 'A certificate of c1 ends within a day, or has ended.'
              runbook: docs/guide/monitor.md#quoratecertificateexpirestoday
  - name: the audit cannot be written
    interval: 1m
    input_series:
      - { series: 'quorate_audit_lost_total{cluster="main",instance="c1",job="quorate",reason="disk"}', values: '0+1x60' }
      - { series: 'quorate_audit_lost_total{cluster="main",instance="c2",job="quorate",reason="disk"}', values: '7+0x60' }
    alert_rule_test:
      - alertname: QuorateAuditLost
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', severity: 'warn' }
            exp_annotations:
              summary: 'c1 loses lines of its audit.'
              runbook: docs/guide/monitor.md#quorateauditlost
  - name: a store is broken
    interval: 1m
    input_series:
      - { series: 'quorate_tls_stores_invalid{cluster="main",instance="c1",job="quorate"}', values: '2+0x60' }
    alert_rule_test:
      - alertname: QuorateTlsStoreInvalid
        eval_time: 10m
        exp_alerts:
          - exp_labels: { cluster: 'main', instance: 'c1', job: 'quorate', severity: 'warn' }
            exp_annotations:
              summary: 'A key or trust store of c1 was changed to something that cannot be used.'
              runbook: docs/guide/monitor.md#quoratetlsstoreinvalid
  - name: a migration from ZooKeeper is healthy, and then it is not
    interval: 1m
    input_series:
      - { series: 'quorate_zookeeper_lag_seconds{cluster="main",instance="c1",job="quorate"}', values: '0+0x5 45 0+0x5 60+60x20' }
      - { series: 'quorate_zookeeper_brokers_failing{cluster="main",instance="c1",job="quorate"}', values: '0+0x5 1 0+0x5 2+0x20' }
    alert_rule_test:
      - alertname: QuorateZooKeeperBehind
        eval_time: 6m
        exp_alerts: []
      - alertname: QuorateZooKeeperBrokersFailing
        eval_time: 6m
        exp_alerts: []
      - alertname: QuorateZooKeeperBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: 'Changes of main do not reach ZooKeeper.'
              runbook: docs/guide/monitor.md#quoratezookeeperbehind
      - alertname: QuorateZooKeeperBrokersFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: '2 brokers of main in ZooKeeper mode get no updates.'
              runbook: docs/guide/monitor.md#quoratezookeeperbrokersfailing
  - name: leaders without ZooKeeper hand over
    interval: 30s
    input_series:
      - { series: 'quorate_zookeeper_lag_seconds{cluster="main",instance="c1",job="quorate"}', values: '50 stale _ 140 stale _ 230 stale _ 320 stale' }
    alert_rule_test:
      - alertname: QuorateZooKeeperBehind
        eval_time: 5m
        exp_alerts:
          - exp_labels: { cluster: 'main', severity: 'page' }
            exp_annotations:
              summary: 'Changes of main do not reach ZooKeeper.'
              runbook: docs/guide/monitor.md#quoratezookeeperbehind
  - name: the operator is healthy for an hour, and then it is not
    interval: 1m
    input_series:
      - { series: 'up{namespace="kafka",job="quorate-operator"}', values: '1+0x150 0+0x20' }
      - { series: 'quorate_operator_leader{namespace="kafka",job="quorate-operator"}', values: '1+0x150 stale' }
      - { series: 'quorate_operator_passes_total{namespace="kafka",job="quorate-operator",cluster="my",task="nodes"}', values: '0+10x150' }
      - { series: 'quorate_operator_failed_passes_total{namespace="kafka",job="quorate-operator",cluster="my",task="nodes"}', values: '0+1x60 70+10x89' }
      - { series: 'quorate_operator_resources_not_ready{namespace="kafka",job="quorate-operator",cluster="my",kind="KafkaTopic"}', values: '1+0x30 0+0x30 2+0x88' }
      - { series: 'quorate_operator_authority_end_timestamp_seconds{namespace="kafka",job="quorate-operator",cluster="my",authority="clusterCa"}', values: '608400+0x150' }
    alert_rule_test:
      - alertname: QuorateOperatorNoLeader
        eval_time: 30m
        exp_alerts: []
      - alertname: QuorateOperatorNoLeader
        eval_time: 160m
        exp_alerts:
          - exp_labels: { namespace: 'kafka', severity: 'page' }
            exp_annotations:
              summary: "No operator works in namespace kafka; lost pods are not replaced."
              runbook: docs/guide/monitor.md#quorateoperatornoleader
      - alertname: QuorateOperatorFailing
        eval_time: 30m
        exp_alerts: []
      - alertname: QuorateOperatorFailing
        eval_time: 140m
        exp_alerts:
          - exp_labels: { namespace: 'kafka', cluster: 'my', task: 'nodes', severity: 'warn' }
            exp_annotations:
              summary: "The operator's task nodes of cluster my keeps failing."
              runbook: docs/guide/monitor.md#quorateoperatorfailing
      - alertname: QuorateOperatorResourcesNotReady
        eval_time: 30m
        exp_alerts: []
      - alertname: QuorateOperatorResourcesNotReady
        eval_time: 140m
        exp_alerts:
          - exp_labels: { namespace: 'kafka', cluster: 'my', kind: 'KafkaTopic', severity: 'warn' }
            exp_annotations:
              summary: "2 KafkaTopic resources of cluster my are not ready."
              runbook: docs/guide/monitor.md#quorateoperatorresourcesnotready
      - alertname: QuorateOperatorAuthorityExpires
        eval_time: 30m
        exp_alerts: []
      - alertname: QuorateOperatorAuthorityExpires
        eval_time: 140m
        exp_alerts:
          - exp_labels: { namespace: 'kafka', cluster: 'my', authority: 'clusterCa', severity: 'warn' }
            exp_annotations:
              summary: "The certificate of clusterCa of cluster my expires within a week."
              runbook: docs/guide/monitor.md#quorateoperatorauthorityexpires
