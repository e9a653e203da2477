# Run with `promtool test rules`.
rule_files: [../rules/recording.yml, ../rules/cluster.yml]
evaluation_interval: 1m
# Without this, the order of groups is random.
group_eval_order:
  - bessemer-queue-totals
  - bessemer-project-totals
  - bessemer-task-totals
  - bessemer-cluster-totals
  - bessemer-cluster

tests:
  - name: all nodes of one cluster are down
    interval: 1m
    input_series:
      - {series: 'up{cluster="a", job="bessemer", instance="n1"}', values: 1x4 0x10}
      - {series: 'up{cluster="a", job="bessemer", instance="n2"}', values: 0x15}
      - {series: 'up{cluster="b", job="bessemer", instance="n4"}', values: 1x15}
    alert_rule_test:
      - {alertname: BessemerClusterUnreachable, eval_time: 6m, exp_alerts: []}
      - alertname: BessemerClusterUnreachable
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a}
            exp_annotations:
              summary: Prometheus reaches no node of cluster a.
              runbook: docs/operate/runbooks.md#bessemerclusterunreachable

  - name: the targets disappear
    interval: 1m
    input_series:
      - {series: 'up{cluster="a", job="bessemer", instance="n1"}', values: 1x4 stale}
    alert_rule_test:
      - {alertname: BessemerNoTargets, eval_time: 4m, exp_alerts: []}
      - alertname: BessemerNoTargets
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: ticket, job: bessemer}
            exp_annotations:
              summary: Prometheus has no target in the job bessemer, so most alerts cannot fire.
              runbook: docs/operate/runbooks.md#bessemernotargets

  - name: an election passes, and then one Raft group loses its quorum
    interval: 1m
    input_series:
      - {series: 'bessemer_raft_has_leader{cluster="a", instance="n1", group="0"}', values: 1x10}
      - series: bessemer_raft_has_leader{cluster="a", instance="n1", group="1"}
        values: 1 0 1 1 1 0x5
      - {series: 'bessemer_raft_has_leader{cluster="a", instance="n2", group="1"}', values: 1 0x9}
    alert_rule_test:
      - {alertname: BessemerNoQuorum, eval_time: 1m, exp_alerts: []}
      - {alertname: BessemerNoQuorum, eval_time: 4m, exp_alerts: []}
      - alertname: BessemerNoQuorum
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, group: "1"}
            exp_annotations:
              summary: Cluster a has no quorum and refuses requests.
              runbook: docs/operate/runbooks.md#bessemernoquorum

  - name: one node is down of three, and one of five
    interval: 1m
    input_series:
      - {series: 'bessemer_raft_members{cluster="a", instance="n1"}', values: 3x40}
      - {series: 'bessemer_peer_up{cluster="a", instance="n1", peer="2"}', values: 0x40}
      - {series: 'bessemer_raft_members{cluster="b", instance="n4"}', values: 5x40}
      - {series: 'bessemer_peer_up{cluster="b", instance="n4", peer="2"}', values: 0x40}
    alert_rule_test:
      - {alertname: BessemerQuorumAtRisk, eval_time: 20m, exp_alerts: []}
      - alertname: BessemerQuorumAtRisk
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a}
            exp_annotations:
              summary: One more node failure stops cluster a.
              runbook: docs/operate/runbooks.md#bessemerquorumatrisk

  - name: a node restarts, then stays down, and then the whole cluster is down
    interval: 1m
    input_series:
      - {series: 'up{cluster="a", job="bessemer", instance="n1"}', values: 1x14 0x10}
      - {series: 'up{cluster="a", job="bessemer", instance="n2"}', values: 1 0 0 1 0x20}
    alert_rule_test:
      - {alertname: BessemerNodeDown, eval_time: 2m, exp_alerts: []}
      - alertname: BessemerNodeDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, job: bessemer, instance: n2}
            exp_annotations:
              summary: Node n2 of cluster a is down.
              runbook: docs/operate/runbooks.md#bessemernodedown
      - {alertname: BessemerNodeDown, eval_time: 24m, exp_alerts: []}

  - name: a node is partitioned, and then quorum is lost
    interval: 1m
    input_series:
      - {series: 'bessemer_raft_has_leader{cluster="a", instance="n1"}', values: 1x14 0x10}
      - {series: 'bessemer_raft_has_leader{cluster="a", instance="n2"}', values: 0x25}
    alert_rule_test:
      - {alertname: BessemerNodeUnhealthy, eval_time: 5m, exp_alerts: []}
      - alertname: BessemerNodeUnhealthy
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n2}
            exp_annotations:
              summary: Node n2 of cluster a runs but refuses requests.
              runbook: docs/operate/runbooks.md#bessemernodeunhealthy
      - {alertname: BessemerNodeUnhealthy, eval_time: 20m, exp_alerts: []}

  - name: a partitioned node reports a healthy one as down
    interval: 1m
    input_series:
      - {series: 'bessemer_peer_up{cluster="a", instance="n1", peer="2"}', values: 1x20}
      - {series: 'bessemer_peer_up{cluster="a", instance="n1", peer="3"}', values: 0x20}
      - {series: 'bessemer_peer_up{cluster="a", instance="n3", peer="2"}', values: 0x20}
    alert_rule_test:
      - {alertname: BessemerPeerUnreachable, eval_time: 5m, exp_alerts: []}
      - alertname: BessemerPeerUnreachable
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, peer: "3"}
            exp_annotations:
              summary: The leader of cluster a cannot reach node 3.
              runbook: docs/operate/runbooks.md#bessemerpeerunreachable

  - name: a peer lags, and one that is down is left to its own alert
    interval: 1m
    input_series:
      - {series: 'bessemer_peer_up{cluster="a", instance="n1", peer="2"}', values: 1x20}
      - {series: 'bessemer_peer_up{cluster="a", instance="n1", peer="3"}', values: 0x20}
      - series: bessemer_peer_lag_entries{cluster="a", instance="n1", peer="2"}
        values: 50000x20
      - series: bessemer_peer_lag_entries{cluster="a", instance="n1", peer="3"}
        values: 90000x20
    alert_rule_test:
      - {alertname: BessemerReplicationLag, eval_time: 10m, exp_alerts: []}
      - alertname: BessemerReplicationLag
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, peer: "2"}
            exp_annotations:
              summary: Node 2 of cluster a is 50k log entries behind.
              runbook: docs/operate/runbooks.md#bessemerreplicationlag

  - name: a rolling restart is not frequent
    interval: 1m
    input_series:
      - {series: 'bessemer_raft_term{cluster="a", instance="n1"}', values: 1+1x3 4x39 5+1x7}
      - {series: 'bessemer_raft_term{cluster="a", instance="n2"}', values: 1+1x3 4x39 5+1x7}
    alert_rule_test:
      - {alertname: BessemerFrequentElections, eval_time: 10m, exp_alerts: []}
      - alertname: BessemerFrequentElections
        eval_time: 51m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a}
            exp_annotations:
              summary: Cluster a held at least 8 elections in 30 minutes.
              runbook: docs/operate/runbooks.md#bessemerfrequentelections

  - name: a busy cluster fails requests, and a nearly idle one has a few errors
    interval: 1m
    input_series:
      - series: bessemer_http_requests_total{cluster="a", instance="n1", status="2xx"}
        values: 0+240x20
      - series: bessemer_http_requests_total{cluster="a", instance="n2", status="503"}
        values: 0+60x20
      - series: bessemer_http_requests_total{cluster="b", instance="n4", status="503"}
        values: 0+1x20
    alert_rule_test:
      - {alertname: BessemerServerErrors, eval_time: 5m, exp_alerts: []}
      - alertname: BessemerServerErrors
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a}
            exp_annotations:
              summary: Cluster a fails 20% of its requests.
              runbook: docs/operate/runbooks.md#bessemerservererrors

  - name: connections approach the limit
    interval: 1m
    input_series:
      - {series: 'bessemer_http_connections{cluster="a", instance="n1"}', values: 800x14 950x15}
      - {series: 'bessemer_http_connections_max{cluster="a", instance="n1"}', values: 1000x30}
    alert_rule_test:
      - {alertname: BessemerConnectionsNearLimit, eval_time: 14m, exp_alerts: []}
      - alertname: BessemerConnectionsNearLimit
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n1}
            exp_annotations:
              summary: Node n1 of cluster a uses 95% of its client connections.
              runbook: docs/operate/runbooks.md#bessemerconnectionsnearlimit

  - name: a disk is below the low-water mark
    interval: 1m
    input_series:
      - {series: 'bessemer_disk_low{cluster="a", instance="n1"}', values: 0x4 1x5}
    alert_rule_test:
      - {alertname: BessemerDiskLow, eval_time: 4m, exp_alerts: []}
      - alertname: BessemerDiskLow
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, instance: n1}
            exp_annotations:
              summary: Node n1 of cluster a refuses posts for lack of disk space.
              runbook: docs/operate/runbooks.md#bessemerdisklow

  - name: one disk loses 1 GiB in 5 minutes, two are nearly full, and one is half empty
    interval: 5m
    input_series:
      - series: bessemer_disk_free_bytes{cluster="a", instance="n1"}
        values: 107374182400-1073741824x16
      - {series: 'bessemer_disk_free_bytes{cluster="a", instance="n2"}', values: 1610612736x16}
      - {series: 'bessemer_disk_free_bytes{cluster="a", instance="n3"}', values: 10737418240x16}
      - {series: 'bessemer_disk_total_bytes{cluster="a", instance="n3"}', values: 21474836480x16}
      - {series: 'bessemer_disk_free_bytes{cluster="a", instance="n4"}', values: 10737418240x16}
      - {series: 'bessemer_disk_total_bytes{cluster="a", instance="n4"}', values: 214748364800x16}
    alert_rule_test:
      - {alertname: BessemerDiskFilling, eval_time: 30m, exp_alerts: []}
      - alertname: BessemerDiskFilling
        eval_time: 75m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n1}
            exp_annotations:
              summary: Node n1 of cluster a is running out of disk space, with 85GiB left.
              runbook: docs/operate/runbooks.md#bessemerdiskfilling
          - exp_labels: {severity: ticket, cluster: a, instance: n2}
            exp_annotations:
              summary: Node n2 of cluster a is running out of disk space, with 1.5GiB left.
              runbook: docs/operate/runbooks.md#bessemerdiskfilling
          - exp_labels: {severity: ticket, cluster: a, instance: n4}
            exp_annotations:
              summary: Node n4 of cluster a is running out of disk space, with 10GiB left.
              runbook: docs/operate/runbooks.md#bessemerdiskfilling

  - name: a replica diverges
    interval: 1m
    input_series:
      - {series: 'bessemer_replica_diverged{cluster="a", instance="n1"}', values: 0x4 1x4}
    alert_rule_test:
      - {alertname: BessemerReplicaDiverged, eval_time: 4m, exp_alerts: []}
      - alertname: BessemerReplicaDiverged
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, instance: n1}
            exp_annotations:
              summary: Node n1 of cluster a diverged, and may hold the only copy of some writes.
              runbook: docs/operate/runbooks.md#bessemerreplicadiverged

  - name: a clock drifts
    interval: 1m
    input_series:
      - series: bessemer_clock_off_milliseconds{cluster="a", instance="n1"}
        values: 40x14 900x15
    alert_rule_test:
      - {alertname: BessemerClockSkew, eval_time: 14m, exp_alerts: []}
      - alertname: BessemerClockSkew
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n1}
            exp_annotations:
              summary: The clock of node n1 of cluster a is off by 900 ms.
              runbook: docs/operate/runbooks.md#bessemerclockskew

  - name: log time is ahead of one node's clock, and then of all
    interval: 1m
    input_series:
      - {series: 'bessemer_log_time_offset_seconds{cluster="a", instance="n1"}', values: 300x30}
      - series: bessemer_log_time_offset_seconds{cluster="a", instance="n2"}
        values: 0x14 300x15
    alert_rule_test:
      - {alertname: BessemerLogTimeOffset, eval_time: 14m, exp_alerts: []}
      - alertname: BessemerLogTimeOffset
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a}
            exp_annotations:
              summary: Log time of cluster a is off by 5m 0s.
              runbook: docs/operate/runbooks.md#bessemerlogtimeoffset

  - name: a certificate with 20 days left is renewed
    interval: 1m
    input_series:
      - series: bessemer_tls_certificate_expiry_timestamp_seconds{cluster="a", instance="n1", certificate="peer"}
        values: 1728900x19 31536000x5
    alert_rule_test:
      - alertname: BessemerCertificateExpiring
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n1, certificate: peer}
            exp_annotations:
              summary: The peer certificate of node n1 of cluster a expires in 20d 0h 0m 0s.
              runbook: docs/operate/runbooks.md#bessemercertificateexpiring
      - {alertname: BessemerCertificateExpiring, eval_time: 22m, exp_alerts: []}

  - name: a certificate has 20 days left, and then 2
    interval: 1m
    input_series:
      - series: bessemer_tls_certificate_expiry_timestamp_seconds{cluster="a", instance="n1", certificate="peer"}
        values: 1728000x14 172800x15
    alert_rule_test:
      - {alertname: BessemerCertificateExpiryImminent, eval_time: 14m, exp_alerts: []}
      - alertname: BessemerCertificateExpiryImminent
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, instance: n1, certificate: peer}
            exp_annotations:
              summary: >-
                The peer certificate of node n1 of cluster a expires within 3 days, or has expired.
              runbook: docs/operate/runbooks.md#bessemercertificateexpiryimminent

  - name: a configuration and a certificate become invalid
    interval: 1m
    input_series:
      - series: bessemer_config_last_reload_successful{cluster="a", instance="n1"}
        values: 1x14 0x15
      - series: bessemer_tls_last_reload_successful{cluster="a", instance="n2", listener="peer"}
        values: 1x14 0x15
    alert_rule_test:
      - {alertname: BessemerReloadFailed, eval_time: 14m, exp_alerts: []}
      - alertname: BessemerReloadFailed
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n1}
            exp_annotations:
              summary: >-
                Node n1 of cluster a has an invalid configuration or certificate, and would not
                start again.
              runbook: docs/operate/runbooks.md#bessemerreloadfailed
          - exp_labels: {severity: ticket, cluster: a, instance: n2}
            exp_annotations:
              summary: >-
                Node n2 of cluster a has an invalid configuration or certificate, and would not
                start again.
              runbook: docs/operate/runbooks.md#bessemerreloadfailed

  - name: a node lacks the key
    interval: 1m
    input_series:
      - {series: 'bessemer_encryption_key_missing{cluster="a", instance="n1"}', values: 0x14 1x15}
    alert_rule_test:
      - {alertname: BessemerEncryptionKeyMissing, eval_time: 14m, exp_alerts: []}
      - alertname: BessemerEncryptionKeyMissing
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n1}
            exp_annotations:
              summary: Node n1 of cluster a lacks the cluster's encryption key.
              runbook: docs/operate/runbooks.md#bessemerencryptionkeymissing

  - name: backups stop in one cluster, and one node of the other has none on its disk
    interval: 1m
    input_series:
      - series: bessemer_backup_last_success_timestamp_seconds{cluster="a", instance="n1"}
        values: 60x60
      - {series: 'bessemer_backup_interval_seconds{cluster="a", instance="n1"}', values: 600x60}
      - series: bessemer_backup_last_success_timestamp_seconds{cluster="b", instance="n4"}
        values: 0+60x60
      - series: bessemer_backup_last_success_timestamp_seconds{cluster="b", instance="n5"}
        values: 0x60
      - {series: 'bessemer_backup_interval_seconds{cluster="b", instance="n4"}', values: 600x60}
    alert_rule_test:
      - {alertname: BessemerBackupOverdue, eval_time: 45m, exp_alerts: []}
      - alertname: BessemerBackupOverdue
        eval_time: 55m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a}
            exp_annotations:
              summary: Cluster a has no backup from the last two intervals.
              runbook: docs/operate/runbooks.md#bessemerbackupoverdue

  - name: one of two clusters has no backup target
    interval: 1m
    input_series:
      - {series: 'bessemer_raft_members{cluster="a", instance="n1"}', values: 3x65}
      - {series: 'bessemer_raft_members{cluster="b", instance="n4"}', values: 3x65}
      - {series: 'bessemer_backup_interval_seconds{cluster="b", instance="n4"}', values: 86400x65}
    alert_rule_test:
      - {alertname: BessemerBackupNotScheduled, eval_time: 30m, exp_alerts: []}
      - alertname: BessemerBackupNotScheduled
        eval_time: 62m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a}
            exp_annotations:
              summary: Cluster a takes no scheduled backups.
              runbook: docs/operate/runbooks.md#bessemerbackupnotscheduled

  - name: one cluster is too old for one of its nodes, and a new member of the other replays its log
    interval: 1m
    input_series:
      - {series: 'bessemer_cluster_version{cluster="a", instance="n1"}', values: 4 4 4 5}
      - {series: 'bessemer_cluster_version{cluster="a", instance="n2"}', values: 4 4 4 5}
      - {series: 'bessemer_cluster_version_oldest_served{cluster="a", instance="n2"}', values: 5x3}
      - {series: 'bessemer_cluster_version{cluster="b", instance="n4"}', values: 5x3}
      - {series: 'bessemer_cluster_version{cluster="b", instance="n5"}', values: 1x3}
      - {series: 'bessemer_cluster_version_oldest_served{cluster="b", instance="n5"}', values: 5x3}
    alert_rule_test:
      - alertname: BessemerUpgradeRequired
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a}
            exp_annotations:
              summary: Nodes of cluster a refuse requests, because its cluster version 4 is too old for them.
              runbook: docs/operate/runbooks.md#bessemerupgraderequired
      - {alertname: BessemerUpgradeRequired, eval_time: 3m, exp_alerts: []}

  - name: all nodes of one cluster are upgraded, and one of the other is not
    interval: 5m
    input_series:
      - {series: 'bessemer_cluster_version{cluster="a", instance="n1"}', values: 5x146}
      - {series: 'bessemer_cluster_version_supported{cluster="a", instance="n1"}', values: 6x146}
      - {series: 'bessemer_cluster_version{cluster="b", instance="n4"}', values: 5x146}
      - {series: 'bessemer_cluster_version_supported{cluster="b", instance="n4"}', values: 6x146}
      - {series: 'bessemer_cluster_version_supported{cluster="b", instance="n5"}', values: 5x146}
    alert_rule_test:
      - {alertname: BessemerUpgradePending, eval_time: 1h, exp_alerts: []}
      - alertname: BessemerUpgradePending
        eval_time: 12h5m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a}
            exp_annotations:
              summary: All nodes of cluster a support a newer cluster version than 5.
              runbook: docs/operate/runbooks.md#bessemerupgradepending

  - name: one runner stops, one loses the cluster, and one works
    interval: 1m
    input_series:
      - {series: 'up{cluster="a", job="bessemer-runner", instance="r1"}', values: 1x9 0x20}
      - series: bessemer_runner_joins_total{cluster="a", job="bessemer-runner", instance="r2"}
        values: 0+60x9 540x20
      - series: bessemer_runner_joins_total{cluster="a", job="bessemer-runner", instance="r3"}
        values: 0+60x30
    alert_rule_test:
      - {alertname: BessemerRunnerDown, eval_time: 15m, exp_alerts: []}
      - alertname: BessemerRunnerDown
        eval_time: 28m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, job: bessemer-runner, instance: r1}
            exp_annotations:
              summary: Runner r1 of cluster a is down or cannot renew its lease.
              runbook: docs/operate/runbooks.md#bessemerrunnerdown
          - exp_labels: {severity: ticket, cluster: a, job: bessemer-runner, instance: r2}
            exp_annotations:
              summary: Runner r2 of cluster a is down or cannot renew its lease.
              runbook: docs/operate/runbooks.md#bessemerrunnerdown

  - name: containers cannot be removed
    interval: 1m
    input_series:
      - {series: 'bessemer_containers_stuck{cluster="a", instance="n1"}', values: 0x34 2x35}
    alert_rule_test:
      - {alertname: BessemerContainersStuck, eval_time: 34m, exp_alerts: []}
      - alertname: BessemerContainersStuck
        eval_time: 68m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n1}
            exp_annotations:
              summary: n1 of cluster a cannot remove 2 containers.
              runbook: docs/operate/runbooks.md#bessemercontainersstuck

  - name: the echo server sees another address
    interval: 1m
    input_series:
      - series: bessemer_egress_mismatch{cluster="a", instance="n1", address="203.0.113.8"}
        values: 0x4 1x5
    alert_rule_test:
      - {alertname: BessemerEgressMismatch, eval_time: 4m, exp_alerts: []}
      - alertname: BessemerEgressMismatch
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, instance: n1, address: 203.0.113.8}
            exp_annotations:
              summary: >-
                Connections from n1 of cluster a do not leave from egress address 203.0.113.8.
              runbook: docs/operate/runbooks.md#bessemeregressmismatch

  - name: the firewall is repaired once, and then stays broken
    interval: 1m
    input_series:
      - {series: 'bessemer_egress_enforcing{cluster="a", instance="n1"}', values: 1 0 1x12 0x15}
    alert_rule_test:
      - {alertname: BessemerEgressNotEnforced, eval_time: 14m, exp_alerts: []}
      - alertname: BessemerEgressNotEnforced
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n1}
            exp_annotations:
              summary: n1 of cluster a cannot install its egress firewall rules.
              runbook: docs/operate/runbooks.md#bessemeregressnotenforced

  - name: tasks are paused briefly, and pushes are forgotten
    interval: 1m
    input_series:
      - {series: 'bessemer_tasks_paused{cluster="a", instance="n1"}', values: 1x20 0x50}
      - {series: 'bessemer_pushes_paused{cluster="a", instance="n1"}', values: 1x70}
      - {series: 'bessemer_pushes_paused{cluster="a", instance="n2"}', values: 1x70}
    alert_rule_test:
      - {alertname: BessemerPaused, eval_time: 15m, exp_alerts: []}
      - alertname: BessemerPaused
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, what: pushes}
            exp_annotations:
              summary: Cluster a has had its pushes paused for over an hour.
              runbook: docs/operate/runbooks.md#bessemerpaused

  - name: there are more queues than series
    interval: 1m
    input_series:
      - series: bessemer_metrics_omitted{cluster="a", instance="n1", kind="queue"}
        values: 250x65
      - series: bessemer_metrics_omitted{cluster="a", instance="n2", kind="queue"}
        values: 250x65
      - {series: 'bessemer_metrics_omitted{cluster="a", instance="n1", kind="code"}', values: 0x65}
    alert_rule_test:
      - {alertname: BessemerMetricsOmitted, eval_time: 30m, exp_alerts: []}
      - alertname: BessemerMetricsOmitted
        eval_time: 62m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, kind: queue}
            exp_annotations:
              summary: Cluster a omits the metrics of 250 queues, so no alert covers them.
              runbook: docs/operate/runbooks.md#bessemermetricsomitted

  - name: addresses are lost, beside one that fails over and one with a mismatch
    interval: 1m
    input_series:
      - series: bessemer_egress_assignment_state{cluster="a", instance="n1", address="203.0.113.1", project="p", state="ready"}
        values: 1 0x19
      - series: bessemer_egress_assignment_state{cluster="a", instance="n1", address="203.0.113.2", project="p", state="ready"}
        values: 1x14 0x9
      - series: bessemer_egress_assignment_state{cluster="a", instance="n1", address="203.0.113.3", set="s", state="ready"}
        values: 1x14 0x9
      - series: bessemer_egress_assignment_state{cluster="a", instance="n1", address="203.0.113.4", project="moved", state="ready"}
        values: 1 0x2 1x20
      - series: bessemer_egress_assignment_state{cluster="a", instance="n1", address="203.0.113.5", project="wrong", state="ready"}
        values: 0x24
      - series: bessemer_egress_mismatch{cluster="a", instance="n1", address="203.0.113.5"}
        values: 1x24
      - series: bessemer_project_info{cluster="a", instance="n1", project="p", project_name="shop"}
        values: 1x24
    alert_rule_test:
      - {alertname: BessemerEgressAddressDown, eval_time: 9m, exp_alerts: []}
      - {alertname: BessemerEgressUnavailable, eval_time: 13m, exp_alerts: []}
      - alertname: BessemerEgressAddressDown
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, address: 203.0.113.1}
            exp_annotations:
              summary: >-
                Egress address 203.0.113.1 of project shop in cluster a has no working holder.
              runbook: docs/operate/runbooks.md#bessemeregressaddressdown
      - alertname: BessemerEgressUnavailable
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, project: p}
            exp_annotations:
              summary: >-
                No egress address of project shop in cluster a is usable, so its tasks and pushes
                wait.
              runbook: docs/operate/runbooks.md#bessemeregressunavailable
          - exp_labels: {severity: page, cluster: a, set: s}
            exp_annotations:
              summary: >-
                No egress address of set s in cluster a is usable, so its tasks and pushes wait.
              runbook: docs/operate/runbooks.md#bessemeregressunavailable
      - {alertname: BessemerEgressAddressDown, eval_time: 22m, exp_alerts: []}

  - name: verifications stop or never succeed, beside a standby and a long interval
    interval: 1m
    input_series:
      - series: bessemer_egress_verified_timestamp_seconds{cluster="a", instance="n1", address="203.0.113.1"}
        values: 0+60x5 300x20
      - series: bessemer_egress_verify_interval_seconds{cluster="a", instance="n1", address="203.0.113.1"}
        values: 60x25
      - series: bessemer_egress_verified_timestamp_seconds{cluster="a", instance="n1", address="203.0.113.2"}
        values: 0x25
      - series: bessemer_egress_verify_interval_seconds{cluster="a", instance="n1", address="203.0.113.2"}
        values: 60x25
      - series: bessemer_egress_verified_timestamp_seconds{cluster="a", instance="n1", address="203.0.113.3"}
        values: 0x25
      - series: bessemer_egress_verified_timestamp_seconds{cluster="a", instance="n1", address="203.0.113.4"}
        values: 60x25
      - series: bessemer_egress_verify_interval_seconds{cluster="a", instance="n1", address="203.0.113.4"}
        values: 3600x25
      - series: bessemer_egress_verified_timestamp_seconds{cluster="a", instance="n1", address="203.0.113.5"}
        values: 0+60x25
      - series: bessemer_egress_verify_interval_seconds{cluster="a", instance="n1", address="203.0.113.5"}
        values: 60x25
    alert_rule_test:
      - {alertname: BessemerEgressUnverified, eval_time: 12m, exp_alerts: []}
      - alertname: BessemerEgressUnverified
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, instance: n1, address: 203.0.113.1}
            exp_annotations:
              summary: >-
                n1 of cluster a cannot verify egress address 203.0.113.1.
              runbook: docs/operate/runbooks.md#bessemeregressunverified
          - exp_labels: {severity: ticket, cluster: a, instance: n1, address: 203.0.113.2}
            exp_annotations:
              summary: >-
                n1 of cluster a cannot verify egress address 203.0.113.2.
              runbook: docs/operate/runbooks.md#bessemeregressunverified
