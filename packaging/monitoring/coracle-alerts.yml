# Alerts for a Coracle cluster. docs/guides/monitoring.md explains how to respond to each.
groups:
  - name: coracle
    rules:
      # These alerts pass on the nodes' findings.
      - alert: CoracleOutOfMemory
        expr: max(coracle_node_findings{finding="out-of-memory"}) without (finding) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The cluster of {{ $labels.instance }} refuses writes with OOM
          description: "See 'memory_warning' in INFO for the limit that was reached."
      - alert: CoracleMemoryLow
        expr: max(coracle_node_findings{finding="memory-low"}) without (finding) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} uses more than 65 % of its memory limit, or 90 % of maxmemory
          description: Writes are refused when no quorum of the nodes is below 80 %. Delete data or add memory.
      - alert: CoracleStorageWarning
        expr: max(coracle_node_findings{finding=~"storage-problem|disk-low"}) without (finding) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} reports a storage or clock problem
          description: "See 'storage_warning' in INFO for details."
      - alert: CoracleReplicasDisagree
        expr: max(coracle_node_findings{finding="replicas-disagree"}) by (job) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Replicas in cluster {{ $labels.job }} have different data, and no version has a majority
          description: "Nothing is repaired until a digest has a majority. 'kvctl status' shows which nodes differ."
      - alert: CoracleOnceWindowShort
        # There is no 'for': the ids are already lost, and after a burst the finding ends by itself.
        expr: max(coracle_findings{finding="once-window-short"}) by (job) > 0
        labels: { severity: warning }
        annotations:
          summary: Cluster {{ $labels.job }} forgets KV.ONCE ids sooner than once-window-seconds
          description: "A late retry executes twice. 'kvctl health' shows the shard and its window. Add RAM or shards."
      - alert: CoracleImportActive
        expr: max(coracle_node_findings{finding=~"import-active|import-abandoned"}) by (job) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Keys in cluster {{ $labels.job }} don't expire, because a live import is active
          description: "Finish the import with a cut-over, or cancel it with 'kvctl kv.import end'."
      - alert: CoracleCertificateExpiring
        expr: max(coracle_node_findings{finding=~"certificate-expiring|certificate-expired"}) without (finding) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The TLS certificate of node {{ $labels.instance }} expires within two weeks
      - alert: CoracleBackupTooOld
        # The part in parentheses is for clusters without a schedule. There a node forgets its last backup when it restarts, so the
        # first line looks back. The second finds backups that download the parts of only some nodes.
        expr: |
          max(coracle_findings{finding="backup-overdue"}) by (job) > 0
          or (
            time() - max(max_over_time(coracle_last_backup_timestamp_seconds[26h])) by (job) > 26 * 3600 and on (job) coracle_node_info
            or max(time() - coracle_last_backup_timestamp_seconds > 26 * 3600 and coracle_uptime_seconds > 26 * 3600) by (job)
          ) unless on (job) coracle_verified_backup_timestamp_seconds > 0
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.job }} has no recent complete backup
          description: "Check the log of 'kvctl snapshot schedule'."
      # These three fire once for each kind of finding that has no alert of its own. The label 'finding' names it.
      - alert: CoracleCritical
        expr: |
          max(coracle_findings{severity="critical",finding!~"no-quorum|shard-link-down|backup-overdue"}) by (job, finding) > 0
          unless on (job, finding) coracle_node_findings{finding=~"out-of-memory|replicas-disagree"} > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.job }} has the critical finding {{ $labels.finding }}
          description: &advice "'kvctl health' shows where it is, what it means for clients, and what to do."
      - alert: CoracleDegraded
        expr: |
          max(coracle_findings{severity="warning",finding!~"link-down|node-lagging|import-active|once-window-short"}) by (job, finding) > 0
          unless on (job, finding)
            coracle_node_findings{finding=~"storage-problem|disk-low|memory-low|certificate-expiring"} > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Cluster {{ $labels.job }} has the warning {{ $labels.finding }}
          description: *advice
      - alert: CoracleHealthUnknown
        expr: max(coracle_findings{severity="unknown"}) by (job, finding) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A part of cluster {{ $labels.job }} can't be assessed
          description: *advice
      # These need Prometheus's own view, which covers all sides of a partition, or its history.
      - alert: CoracleAllNodesDown
        # With service discovery, the targets of deleted pods vanish instead of being down.
        expr: |
          count(max_over_time(up{job=~".*coracle.*"}[1h])) by (job) unless count(up == 1) by (job)
          or absent_over_time(up{job=~".*coracle.*"}[1h])
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No node of cluster {{ or $labels.job "coracle" }} responds
          description: The cluster is down, or Prometheus can't reach it. The alerts that need its metrics can't fire.
      - alert: CoracleNoLeader
        expr: max(coracle_raft_leader) by (job) == 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.job }} has no leader
          description: Reads and writes fail until a quorum of nodes is running and connected.
      - alert: CoracleShardHasNoLeader
        expr: max(coracle_shard_leader) by (job, shard) == 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: Shard {{ $labels.shard }} of cluster {{ $labels.job }} has no leader
          description: Commands on its keys fail until a quorum of its nodes is running and connected.
      - alert: CoracleShardUnreachable
        expr: coracle_shard_available == 0 and on (job, shard) max(coracle_shard_leader) by (job, shard) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} refuses commands for shard {{ $labels.shard }}, although that shard has a leader
      - alert: CoracleNodeDown
        expr: up{job=~".*coracle.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} is down or unreachable
          description: The cluster stays available while the remaining nodes form a quorum.
      - alert: CoracleLinkDown
        expr: coracle_peer_linked == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} is disconnected from node {{ $labels.peer }}
      - alert: CoracleBehind
        # Each shard has its own log, so a sharded node's indexes get its shard as a label.
        expr: |
          max by (job, shard) (
            coracle_raft_commit_index * on (job, instance) group_left (shard) count_values by (job, instance) ("shard", coracle_shard_id)
            or on (job, instance) coracle_raft_commit_index
          ) - on (job, shard) group_right () (
            coracle_raft_applied_index * on (job, instance) group_left (shard) count_values by (job, instance) ("shard", coracle_shard_id)
            or on (job, instance) coracle_raft_applied_index
          ) > 100000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} lags the commit index by {{ $value }} entries
      - alert: CoracleReplicaDiverged
        # A resync can finish between two scrapes, so also check the mismatch counter.
        expr: max(coracle_diverged) by (job) == 1 or max(increase(coracle_digest_mismatches_total[1h])) by (job) > 0
        labels: { severity: critical }
        annotations:
          summary: A replica in cluster {{ $labels.job }} diverged from the majority
          description: The replica resyncs automatically. Every node logs which one diverged; check that machine's RAM and disk.
      - alert: CoracleDiskFilling
        expr: predict_linear(coracle_disk_free_bytes[6h], 86400) < coracle_disk_reserve_bytes
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} is predicted to run out of disk space within a day
      - alert: CoracleSlowDisk
        expr: histogram_quantile(0.99, rate(coracle_disk_write_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The p99 fsync latency of node {{ $labels.instance }} is {{ $value | humanizeDuration }}
