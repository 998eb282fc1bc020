# Alerts for a quorum of Quorate controllers. Each has a runbook of its name in
# docs/guide/monitor.md. `page`: somebody has to act now. `warn`: somebody has to look today.
groups:
  - name: quorate-quorum
    rules:
      - alert: QuorateNoActiveController
        expr: '(sum by (cluster) (quorate_active{job="quorate"}) or 0 * sum by (cluster) (up{job="quorate"})) == 0'
        for: 10s
        labels: { severity: page }
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no active controller; its metadata cannot change."
          runbook: docs/guide/monitor.md#quoratenoactivecontroller
      - alert: QuorateMultipleActiveControllers
        expr: 'sum by (cluster) (quorate_active{job="quorate"}) > 1'
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} controllers of {{ $labels.cluster }} say that they are active."
          runbook: docs/guide/monitor.md#quoratemultipleactivecontrollers
      - alert: QuorateNoMetrics
        expr: 'absent(up{job="quorate"})'
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Prometheus scrapes no controller at all."
          runbook: docs/guide/monitor.md#quoratenometrics
      - alert: QuorateNodeDown
        expr: 'up{job="quorate"} == 0'
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          runbook: docs/guide/monitor.md#quoratenodedown
      - alert: QuorateNodeNotReady
        expr: 'quorate_ready{job="quorate"} == 0'
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "Controller {{ $labels.instance }} is not ready."
          runbook: docs/guide/monitor.md#quoratenodenotready
      - alert: QuorateQuorumAtRisk
        expr: 'quorate_quorum_failures_tolerated{job="quorate"} < 1 and quorate_quorum_voters{job="quorate"} > 2'
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Cluster {{ $labels.cluster }} loses its quorum if one more voter fails."
          runbook: docs/guide/monitor.md#quoratequorumatrisk
      - alert: QuorateVoterBehind
        expr: 'quorate_voter_caught_up{job="quorate"} == 0'
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "Voter {{ $labels.node }} of {{ $labels.cluster }} has not caught up with the leader."
          runbook: docs/guide/monitor.md#quoratevoterbehind
      - alert: QuorateSecondQuorum
        expr: 'quorate_incident_active{job="quorate",kind="second_quorum"} == 1'
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has found another quorum with the same cluster id."
          runbook: docs/guide/monitor.md#quoratesecondquorum
      - alert: QuorateNoLeader
        expr: 'quorate_incident_active{job="quorate",kind="no_leader"} == 1'
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} cannot find a leader."
          runbook: docs/guide/monitor.md#quoratenoleader
      - alert: QuorateDuplicateNode
        expr: 'quorate_incident_active{job="quorate",kind="duplicate_node"} == 1'
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} sees two processes with the same id."
          runbook: docs/guide/monitor.md#quorateduplicatenode
      - alert: QuorateLoginRefused
        expr: 'quorate_incident_active{job="quorate",kind="login_refused"} == 1'
        for: 3m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} cannot log in to another controller."
          runbook: docs/guide/monitor.md#quorateloginrefused
      - alert: QuorateControllersDenied
        expr: 'quorate_incident_active{job="quorate",kind="controllers_denied"} == 1'
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has an authorizer that denies the controllers."
          runbook: docs/guide/monitor.md#quoratecontrollersdenied
      - alert: QuorateBrokerRejected
        expr: 'quorate_incident_active{job="quorate",kind="broker_rejected"} == 1'
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} reports a broker that cannot register."
          runbook: docs/guide/monitor.md#quoratebrokerrejected
      - alert: QuorateOldSnapshotSent
        expr: 'quorate_incident_active{job="quorate",kind="old_snapshot_sent"} == 1'
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has sent old metadata to a starting broker."
          runbook: docs/guide/monitor.md#quorateoldsnapshotsent
      - alert: QuorateBrokerStuck
        expr: 'quorate_incident_active{job="quorate",kind="broker_stuck"} == 1'
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} reports a broker that does not follow the metadata."
          runbook: docs/guide/monitor.md#quoratebrokerstuck
      - alert: QuorateChangesRefused
        expr: 'quorate_incident_active{job="quorate",kind="changes_refused"} == 1'
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} refuses changes, because too much waits for a commit."
          runbook: docs/guide/monitor.md#quoratechangesrefused
      - alert: QuorateClocksDiffer
        expr: 'abs(quorate_clock_ahead_of_leader_seconds{job="quorate"}) > 1'
        for: 5m
        labels: { severity: warn }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs by {{ $value }} s from that of the leading controller."
          runbook: docs/guide/monitor.md#quorateclocksdiffer
      - alert: QuorateSlowFailover
        expr: |
          (
            increase(quorate_leaderless_seconds_count{job="quorate"}[10m])
            - ignoring (le) increase(quorate_leaderless_seconds_bucket{job="quorate",le="0.524288"}[10m])
          ) > 0.5
          and time() - process_start_time_seconds{job="quorate"} > 900
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} knew of no leader for more than half a second."
          runbook: docs/guide/monitor.md#quorateslowfailover
      - alert: QuorateFrequentElections
        expr: 'increase(quorate_leader_changes_total{job="quorate"}[1h]) > 4'
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} changes of the leader within an hour."
          runbook: docs/guide/monitor.md#quoratefrequentelections
  - name: quorate-node
    rules:
      - alert: QuorateCoreStuck
        expr: 'quorate_core_heartbeat_age_seconds{job="quorate"} > 5'
        for: 10s
        labels: { severity: page }
        annotations:
          summary: "The core thread of {{ $labels.instance }} has not moved for {{ $value | humanize }} s."
          runbook: docs/guide/monitor.md#quoratecorestuck
      - alert: QuorateCoreBusy
        expr: 'quorate_core_idle_ratio{job="quorate"} < 0.2'
        for: 5m
        labels: { severity: warn }
        annotations:
          summary: "The core thread of {{ $labels.instance }} has nearly no idle time."
          runbook: docs/guide/monitor.md#quoratecorebusy
      - alert: QuorateApplyLag
        expr: 'quorate_apply_lag_records{job="quorate"} > 10000'
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanize }} committed records behind."
          runbook: docs/guide/monitor.md#quorateapplylag
      - alert: QuorateMetadataError
        expr: 'increase(quorate_metadata_errors_total{job="quorate"}[10m]) > 0'
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} could not apply a record."
          runbook: docs/guide/monitor.md#quoratemetadataerror
      - alert: QuorateMalformedRequests
        expr: 'sum by (cluster, instance) (rate(quorate_malformed_requests_total{job="quorate"}[5m])) > 1'
        for: 10m
        labels: { severity: warn }
        annotations:
          summary: "Somebody sends {{ $labels.instance }} what is not Kafka's protocol."
          runbook: docs/guide/monitor.md#quoratemalformedrequests
  - name: quorate-disk
    rules:
      - alert: QuorateDiskSlow
        expr: 'histogram_quantile(0.99, sum by (cluster, instance, le) (rate(quorate_log_fsync_seconds_bucket{job="quorate"}[5m]))) > 0.1'
        for: 5m
        labels: { severity: warn }
        annotations:
          summary: "One of a hundred syncs of the metadata log of {{ $labels.instance }} takes {{ $value | humanizeDuration }}."
          runbook: docs/guide/monitor.md#quoratediskslow
      - alert: QuorateDiskStuck
        expr: 'quorate_log_unsynced_seconds{job="quorate"} > 5'
        for: 10s
        labels: { severity: page }
        annotations:
          summary: "The disk of {{ $labels.instance }} has not synced for {{ $value | humanize }} s."
          runbook: docs/guide/monitor.md#quoratediskstuck
      - alert: QuorateDiskSpace
        expr: |
          quorate_disk_free_bytes{job="quorate"} / quorate_disk_size_bytes{job="quorate"} < 0.1
          or quorate_disk_free_bytes{job="quorate"} < 1e9
          or predict_linear(quorate_disk_free_bytes{job="quorate"}[6h], 86400) < 0
        for: 5m
        labels: { severity: warn }
        annotations:
          summary: "The file system of the metadata log of {{ $labels.instance }} is full, or will be within a day."
          runbook: docs/guide/monitor.md#quoratediskspace
      - alert: QuorateVoteFileMissing
        expr: 'quorate_vote_files_valid{job="quorate"} < 2'
        for: 2m
        labels: { severity: warn }
        annotations:
          summary: "One of the two files with the vote of {{ $labels.instance }} is gone, damaged or stale."
          runbook: docs/guide/monitor.md#quoratevotefilemissing
      - alert: QuorateSnapshotOld
        expr: 'quorate_snapshot_age_seconds{job="quorate"} > 3 * 3600'
        for: 10m
        labels: { severity: warn }
        annotations:
          summary: "The newest snapshot of {{ $labels.instance }} is {{ $value | humanizeDuration }} old."
          runbook: docs/guide/monitor.md#quoratesnapshotold
      - alert: QuorateCertificateExpiresSoon
        expr: 'quorate_certificate_expiry_timestamp_seconds{job="quorate"} - time() < 14 * 86400'
        for: 5m
        labels: { severity: warn }
        annotations:
          summary: "A certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}."
          runbook: docs/guide/monitor.md#quoratecertificateexpiressoon
      - alert: QuorateCertificateExpiresToday
        expr: 'quorate_certificate_expiry_timestamp_seconds{job="quorate"} - time() < 86400'
        labels: { severity: page }
        annotations:
          summary: "A certificate of {{ $labels.instance }} ends within a day, or has ended."
          runbook: docs/guide/monitor.md#quoratecertificateexpirestoday
      - alert: QuorateCredentialExpires
        expr: 'quorate_incident_active{job="quorate",kind="certificate_expires"} == 1 unless on (cluster, instance) quorate_certificate_expiry_timestamp_seconds{job="quorate"} - time() < 14 * 86400'
        for: 3m
        labels: { severity: warn }
        annotations:
          summary: "The token or the Kerberos principal of {{ $labels.instance }} expires."
          runbook: docs/guide/monitor.md#quoratecredentialexpires
      - alert: QuorateTlsStoreInvalid
        expr: 'quorate_tls_stores_invalid{job="quorate"} > 0'
        for: 2m
        labels: { severity: warn }
        annotations:
          summary: "A key or trust store of {{ $labels.instance }} was changed to something that cannot be used."
          runbook: docs/guide/monitor.md#quoratetlsstoreinvalid
      - alert: QuorateAuditLost
        expr: 'sum by (cluster, instance) (increase(quorate_audit_lost_total{job="quorate"}[10m])) > 0'
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} loses lines of its audit."
          runbook: docs/guide/monitor.md#quorateauditlost
  - name: quorate-cluster
    rules:
      - alert: QuorateOfflinePartitions
        expr: 'max by (cluster) (quorate_image_partitions_offline{job="quorate"}) > 0'
        for: 10s
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.cluster }} have no leader."
          runbook: docs/guide/monitor.md#quorateofflinepartitions
      - alert: QuorateOfflinePartitionsIncreasing
        expr: 'max by (cluster) (delta(quorate_image_partitions_offline{job="quorate"}[5m])) > 0'
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Ever more partitions of {{ $labels.cluster }} lose their leader."
          runbook: docs/guide/monitor.md#quorateofflinepartitionsincreasing
      - alert: QuorateWritesRefused
        expr: 'max by (cluster) (quorate_image_partitions_below_min_isr{job="quorate"}) > 0'
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.cluster }} refuse producers with acks=all."
          runbook: docs/guide/monitor.md#quoratewritesrefused
      - alert: QuorateReplicasMissing
        expr: 'max by (cluster) (quorate_image_partitions_at_min_isr{job="quorate"} + quorate_image_partitions_under_replicated{job="quorate"}) > 0'
        for: 10m
        labels: { severity: warn }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.cluster }} lack replicas that are in sync."
          runbook: docs/guide/monitor.md#quoratereplicasmissing
      - alert: QuorateUncleanElection
        expr: 'max by (cluster) (increase(quorate_unclean_elections_total{job="quorate"}[10m])) > 0'
        labels: { severity: page }
        annotations:
          summary: "Partitions of {{ $labels.cluster }} got a leader that may lack records."
          runbook: docs/guide/monitor.md#quorateuncleanelection
      - alert: QuorateBrokersFenced
        expr: 'max by (cluster) (quorate_brokers{job="quorate",state="fenced"}) > 0'
        for: 5m
        labels: { severity: warn }
        annotations:
          summary: "{{ $value }} registered brokers of {{ $labels.cluster }} are fenced."
          runbook: docs/guide/monitor.md#quoratebrokersfenced
      - alert: QuorateReassignmentStuck
        expr: 'max by (cluster) (quorate_image_partitions_reassigning_stuck{job="quorate"}) > 0'
        for: 15m
        labels: { severity: warn }
        annotations:
          summary: "{{ $value }} reassignments in {{ $labels.cluster }} are blocked by an offline broker, log directory or leader, or must be requested again."
          runbook: docs/guide/monitor.md#quoratereassignmentstuck
      - alert: QuorateReassignmentLong
        expr: 'max by (cluster) (quorate_image_partitions_reassigning{job="quorate"}) > 0'
        for: 24h
        labels: { severity: warn }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.cluster }} are being moved for a day."
          runbook: docs/guide/monitor.md#quoratereassignmentlong
  # Only the active controller of a migration from ZooKeeper has these metrics.
  - name: quorate-zookeeper
    rules:
      - alert: QuorateZooKeeperBehind
        # Leaders without ZooKeeper hand over, so a round of scrapes can miss them all.
        expr: 'max by (cluster) (max_over_time(quorate_zookeeper_lag_seconds{job="quorate"}[2m])) > 30'
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "Changes of {{ $labels.cluster }} do not reach ZooKeeper."
          runbook: docs/guide/monitor.md#quoratezookeeperbehind
      - alert: QuorateZooKeeperBrokersFailing
        expr: 'max by (cluster) (quorate_zookeeper_brokers_failing{job="quorate"}) > 0'
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} brokers of {{ $labels.cluster }} in ZooKeeper mode get no updates."
          runbook: docs/guide/monitor.md#quoratezookeeperbrokersfailing
  # Only balancers that compare replicas (quorate.balancer.verify.interval.ms) have these metrics.
  - name: quorate-verify
    rules:
      - alert: QuorateReplicasDiffer
        expr: 'max by (cluster) (quorate_balancer_verify_partitions_different) > 0'
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.cluster }} have replicas with different data."
          runbook: docs/guide/monitor.md#quoratereplicasdiffer
      - alert: QuorateReplicasNotCompared
        expr: 'max by (cluster) (quorate_balancer_verify_partitions_unfinished) > 0 or max by (cluster) (quorate_balancer_verify_behind_seconds) > 86400'
        for: 24h
        labels: { severity: warn }
        annotations:
          summary: "Replicas in {{ $labels.cluster }} could not be compared for a day."
          runbook: docs/guide/monitor.md#quoratereplicasnotcompared
  # The Kubernetes operator. Call its job `quorate-operator`, and give each target the label `namespace`.
  - name: quorate-operator
    rules:
      - alert: QuorateOperatorNoLeader
        expr: '(sum by (namespace) (quorate_operator_leader) or 0 * sum by (namespace) (up{job="quorate-operator"})) == 0'
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "No operator works in namespace {{ $labels.namespace }}; lost pods are not replaced."
          runbook: docs/guide/monitor.md#quorateoperatornoleader
      - alert: QuorateOperatorFailing
        expr: 'sum by (namespace, cluster, task) (rate(quorate_operator_failed_passes_total[5m])) > 0.5 * sum by (namespace, cluster, task) (rate(quorate_operator_passes_total[5m]))'
        for: 10m
        labels: { severity: warn }
        annotations:
          summary: "The operator's task {{ $labels.task }} of cluster {{ $labels.cluster }} keeps failing."
          runbook: docs/guide/monitor.md#quorateoperatorfailing
      - alert: QuorateOperatorResourcesNotReady
        expr: 'max by (namespace, cluster, kind) (quorate_operator_resources_not_ready) > 0'
        for: 1h
        labels: { severity: warn }
        annotations:
          summary: "{{ $value }} {{ $labels.kind }} resources of cluster {{ $labels.cluster }} are not ready."
          runbook: docs/guide/monitor.md#quorateoperatorresourcesnotready
      - alert: QuorateOperatorAuthorityExpires
        expr: 'min by (namespace, cluster, authority) (quorate_operator_authority_end_timestamp_seconds) - time() < 7 * 86400'
        for: 15m
        labels: { severity: warn }
        annotations:
          summary: "The certificate of {{ $labels.authority }} of cluster {{ $labels.cluster }} expires within a week."
          runbook: docs/guide/monitor.md#quorateoperatorauthorityexpires
