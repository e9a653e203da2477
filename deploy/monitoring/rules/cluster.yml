# Alerts about nodes and runners. `page` needs someone now; `ticket` can wait for working hours.
groups:
  - name: bessemer-cluster
    rules:
      - alert: BessemerClusterUnreachable
        expr: max by (cluster) (up{job="bessemer"}) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: Prometheus reaches no node of cluster {{ $labels.cluster }}.
          runbook: docs/operate/runbooks.md#bessemerclusterunreachable

      - alert: BessemerNoTargets
        expr: absent(up{job="bessemer"})
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: Prometheus has no target in the job bessemer, so most alerts cannot fire.
          runbook: docs/operate/runbooks.md#bessemernotargets

      - alert: BessemerNoQuorum
        expr: max by (cluster, group) (bessemer_raft_has_leader) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Cluster {{ $labels.cluster }} has no quorum and refuses requests.
          runbook: docs/operate/runbooks.md#bessemernoquorum

      # A new member replays the log from an old version, so the cluster's highest one counts.
      - alert: BessemerUpgradeRequired
        expr: |
          max by (cluster) (bessemer_cluster_version)
            < max by (cluster) (bessemer_cluster_version_oldest_served)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            Nodes of cluster {{ $labels.cluster }} refuse requests, because its cluster version
            {{ $value }} is too old for them.
          runbook: docs/operate/runbooks.md#bessemerupgraderequired

      # Waits long enough for a reboot.
      - alert: BessemerQuorumAtRisk
        expr: |
          max by (cluster) (bessemer_raft_members)
            - count by (cluster) (peer:bessemer_peer_up:max == 0)
          <= floor(max by (cluster) (bessemer_raft_members) / 2) + 1
        for: 30m
        labels: {severity: page}
        annotations:
          summary: One more node failure stops cluster {{ $labels.cluster }}.
          runbook: docs/operate/runbooks.md#bessemerquorumatrisk

      - alert: BessemerReplicaDiverged
        expr: bessemer_replica_diverged == 1
        labels: {severity: page}
        annotations:
          summary: Node {{ $labels.instance }} of cluster {{ $labels.cluster }} diverged, and may hold the only copy of some writes.
          runbook: docs/operate/runbooks.md#bessemerreplicadiverged

      - alert: BessemerNodeDown
        expr: up{job="bessemer"} == 0 and on (cluster) up{job="bessemer"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Node {{ $labels.instance }} of cluster {{ $labels.cluster }} is down.
          runbook: docs/operate/runbooks.md#bessemernodedown

      - alert: BessemerNodeUnhealthy
        expr: bessemer_raft_has_leader == 0 and on (cluster, group) bessemer_raft_has_leader == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Node {{ $labels.instance }} of cluster {{ $labels.cluster }} runs but refuses requests.
          runbook: docs/operate/runbooks.md#bessemernodeunhealthy

      - alert: BessemerPeerUnreachable
        expr: peer:bessemer_peer_up:max == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: The leader of cluster {{ $labels.cluster }} cannot reach node {{ $labels.peer }}.
          runbook: docs/operate/runbooks.md#bessemerpeerunreachable

      - alert: BessemerReplicationLag
        expr: peer:bessemer_peer_lag_entries:max > 10000 and peer:bessemer_peer_up:max == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Node {{ $labels.peer }} of cluster {{ $labels.cluster }} is {{ $value | humanize }} log
            entries behind.
          runbook: docs/operate/runbooks.md#bessemerreplicationlag

      - alert: BessemerFrequentElections
        expr: max by (cluster) (changes(bessemer_raft_term[30m])) > 6
        labels: {severity: ticket}
        annotations:
          summary: Cluster {{ $labels.cluster }} held at least {{ $value }} elections in 30 minutes.
          runbook: docs/operate/runbooks.md#bessemerfrequentelections

      # Each node counts its own requests, so these add up. 502 is a failed worker.
      - alert: BessemerServerErrors
        expr: |
          sum by (cluster) (rate(bessemer_http_requests_total{status=~"500|503"}[5m]))
            / sum by (cluster) (rate(bessemer_http_requests_total[5m])) > 0.05
          and sum by (cluster) (rate(bessemer_http_requests_total{status=~"500|503"}[5m])) > 0.1
          unless on (cluster) max by (cluster, group) (bessemer_raft_has_leader) == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: >-
            Cluster {{ $labels.cluster }} fails {{ $value | humanizePercentage }} of its requests.
          runbook: docs/operate/runbooks.md#bessemerservererrors

      - alert: BessemerConnectionsNearLimit
        expr: bessemer_http_connections / (bessemer_http_connections_max > 0) > 0.9
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Node {{ $labels.instance }} of cluster {{ $labels.cluster }} uses
            {{ $value | humanizePercentage }} of its client connections.
          runbook: docs/operate/runbooks.md#bessemerconnectionsnearlimit

      - alert: BessemerDiskLow
        expr: bessemer_disk_low == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: >-
            Node {{ $labels.instance }} of cluster {{ $labels.cluster }} refuses posts for lack of
            disk space.
          runbook: docs/operate/runbooks.md#bessemerdisklow

      # 2^30 is the default of disk_low_water_bytes.
      - alert: BessemerDiskFilling
        expr: |
          bessemer_disk_free_bytes < 2 * 2^30
          or bessemer_disk_free_bytes < 0.1 * bessemer_disk_total_bytes
          or bessemer_disk_free_bytes and predict_linear(bessemer_disk_free_bytes[6h], 86400) < 2^30
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: >-
            Node {{ $labels.instance }} of cluster {{ $labels.cluster }} is running out of disk
            space, with {{ $value | humanize1024 }}B left.
          runbook: docs/operate/runbooks.md#bessemerdiskfilling

      - alert: BessemerClockSkew
        expr: bessemer_clock_off_milliseconds > 500
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            The clock of node {{ $labels.instance }} of cluster {{ $labels.cluster }} is off by
            {{ $value }} ms.
          runbook: docs/operate/runbooks.md#bessemerclockskew

      # `min`, because one node with a wrong clock is BessemerClockSkew.
      - alert: BessemerLogTimeOffset
        expr: min by (cluster, group) (abs(bessemer_log_time_offset_seconds)) > 60
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Log time of cluster {{ $labels.cluster }} is off by {{ $value | humanizeDuration }}.
          runbook: docs/operate/runbooks.md#bessemerlogtimeoffset

      - alert: BessemerCertificateExpiring
        expr: bessemer_tls_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            The {{ $labels.certificate }} certificate of node {{ $labels.instance }} of cluster
            {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}.
          runbook: docs/operate/runbooks.md#bessemercertificateexpiring

      - alert: BessemerCertificateExpiryImminent
        expr: bessemer_tls_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        for: 10m
        labels: {severity: page}
        annotations:
          summary: >-
            The {{ $labels.certificate }} certificate of node {{ $labels.instance }} of cluster
            {{ $labels.cluster }} expires within 3 days, or has expired.
          runbook: docs/operate/runbooks.md#bessemercertificateexpiryimminent

      - alert: BessemerReloadFailed
        expr: |
          min by (cluster, instance) (bessemer_config_last_reload_successful) == 0
          or min by (cluster, instance) (bessemer_tls_last_reload_successful) == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Node {{ $labels.instance }} of cluster {{ $labels.cluster }} has an invalid
            configuration or certificate, and would not start again.
          runbook: docs/operate/runbooks.md#bessemerreloadfailed

      - alert: BessemerEncryptionKeyMissing
        expr: bessemer_encryption_key_missing == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Node {{ $labels.instance }} of cluster {{ $labels.cluster }} lacks the cluster's
            encryption key.
          runbook: docs/operate/runbooks.md#bessemerencryptionkeymissing

      - alert: BessemerBackupOverdue
        expr: |
          time() - max by (cluster) (bessemer_backup_last_success_timestamp_seconds)
            > 2 * max by (cluster) (bessemer_backup_interval_seconds)
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: Cluster {{ $labels.cluster }} has no backup from the last two intervals.
          runbook: docs/operate/runbooks.md#bessemerbackupoverdue

      - alert: BessemerBackupNotScheduled
        expr: |
          max by (cluster) (bessemer_raft_members)
          unless max by (cluster) (bessemer_backup_interval_seconds)
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: Cluster {{ $labels.cluster }} takes no scheduled backups.
          runbook: docs/operate/runbooks.md#bessemerbackupnotscheduled

      - alert: BessemerUpgradePending
        expr: |
          max by (cluster) (bessemer_cluster_version)
            < min by (cluster) (bessemer_cluster_version_supported)
        for: 12h
        labels: {severity: ticket}
        annotations:
          summary: >-
            All nodes of cluster {{ $labels.cluster }} support a newer cluster version than
            {{ $value }}.
          runbook: docs/operate/runbooks.md#bessemerupgradepending

      - alert: BessemerRunnerDown
        expr: |
          up{job="bessemer-runner"} == 0
          or rate(bessemer_runner_joins_total[5m]) == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Runner {{ $labels.instance }} of cluster {{ $labels.cluster }} is down or cannot renew
            its lease.
          runbook: docs/operate/runbooks.md#bessemerrunnerdown

      - alert: BessemerContainersStuck
        expr: bessemer_containers_stuck > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $labels.instance }} of cluster {{ $labels.cluster }} cannot remove {{ $value }}
            containers.
          runbook: docs/operate/runbooks.md#bessemercontainersstuck

      - alert: BessemerEgressMismatch
        expr: bessemer_egress_mismatch == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: >-
            Connections from {{ $labels.instance }} of cluster {{ $labels.cluster }} do not leave
            from egress address {{ $labels.address }}.
          runbook: docs/operate/runbooks.md#bessemeregressmismatch

      # These two alerts test for "not ready", because an address that keeps failing alternates
      # between states, and each change would restart `for`. A mismatch has its own page.
      - alert: BessemerEgressUnavailable
        expr: |
          max without (address, state) (
            address:bessemer_egress_assignment_state:max{state="ready"}
            unless on (cluster, address) bessemer_egress_mismatch == 1
          ) == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: >-
            No egress address of {{ if $labels.set }}set {{ $labels.set }}{{ else }}project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}{{ end }}
            in cluster {{ $labels.cluster }} is usable, so its tasks and pushes wait.
          runbook: docs/operate/runbooks.md#bessemeregressunavailable

      - alert: BessemerEgressAddressDown
        expr: |
          max without (state) (address:bessemer_egress_assignment_state:max{state="ready"}) == 0
          and on (cluster, project, set) address:bessemer_egress_assignment_state:max{state="ready"} == 1
          unless on (cluster, address) bessemer_egress_mismatch == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Egress address {{ $labels.address }} of
            {{ if $labels.set }}set {{ $labels.set }}{{ else }}project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}{{ end }}
            in cluster {{ $labels.cluster }} has no working holder.
          runbook: docs/operate/runbooks.md#bessemeregressaddressdown

      # Only a machine that should be verifying the address exports the interval. The timestamp is 0
      # until the first match, so an address that was never verified counts too.
      - alert: BessemerEgressUnverified
        expr: |
          time() - bessemer_egress_verified_timestamp_seconds
            > 3 * bessemer_egress_verify_interval_seconds
          unless bessemer_egress_mismatch == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $labels.instance }} of cluster {{ $labels.cluster }} cannot verify egress address
            {{ $labels.address }}.
          runbook: docs/operate/runbooks.md#bessemeregressunverified

      - alert: BessemerEgressNotEnforced
        expr: bessemer_egress_enforcing == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $labels.instance }} of cluster {{ $labels.cluster }} cannot install its egress
            firewall rules.
          runbook: docs/operate/runbooks.md#bessemeregressnotenforced

      - alert: BessemerPaused
        expr: cluster:bessemer_paused:max == 1
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: >-
            Cluster {{ $labels.cluster }} has had its {{ $labels.what }} paused for over an hour.
          runbook: docs/operate/runbooks.md#bessemerpaused

      - alert: BessemerMetricsOmitted
        expr: max by (cluster, kind) (bessemer_metrics_omitted) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: >-
            Cluster {{ $labels.cluster }} omits the metrics of {{ $value }} {{ $labels.kind }}s, so
            no alert covers them.
          runbook: docs/operate/runbooks.md#bessemermetricsomitted
