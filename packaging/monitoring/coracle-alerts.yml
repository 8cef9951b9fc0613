# Alerts for a Coracle cluster. docs/guides/monitoring.md says what to do.
groups:
  - name: coracle
    rules:
      - alert: CoracleNoLeader
        expr: max(coracle_raft_leader) by (job) == 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: No node leads the cluster {{ $labels.job }}
          description: Writes and reads are refused until a majority of the nodes run and reach each other.
      - alert: CoracleNodeDown
        expr: up{job=~".*coracle.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The node at {{ $labels.instance }} does not answer
          description: The others go on as long as they are a majority.
      - alert: CoracleLinkDown
        expr: coracle_peer_linked == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The node at {{ $labels.instance }} has no connection with node {{ $labels.peer }}
      - alert: CoracleStorageWarning
        expr: coracle_storage_warning == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The node at {{ $labels.instance }} has trouble with its files, disk or clock
          description: "'storage_warning' of INFO says what it is."
      - alert: CoracleReplicaDiverged
        # The resync can be over between two scrapes, so the counter counts too.
        expr: max(coracle_diverged) by (job) == 1 or max(increase(coracle_digest_mismatches_total[1h])) by (job) > 0
        labels: { severity: critical }
        annotations:
          summary: A replica of the cluster {{ $labels.job }} had other data than the majority
          description: It resyncs by itself. The log of every node names it; check that machine's RAM and disk.
      - alert: CoracleReplicasDisagree
        expr: max(coracle_digest_conflict) by (job) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The replicas of the cluster {{ $labels.job }} have different data, and none has a majority
          description: "Nothing is repaired automatically. 'kvctl status' lists the digests."
      - alert: CoracleDiskFilling
        expr: predict_linear(coracle_disk_free_bytes[6h], 86400) < coracle_disk_reserve_bytes
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The disk of the node at {{ $labels.instance }} is full within a day
      - alert: CoracleMemoryLow
        expr: coracle_node_memory_used_bytes > 0.65 * (coracle_node_memory_limit_bytes > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The node at {{ $labels.instance }} uses more than 65 % of its memory limit
          description: Writes are refused when a quorum of the nodes reaches 80 %. Delete data or add memory.
      - alert: CoracleOutOfMemory
        expr: coracle_writes_refused_for_memory == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The cluster of {{ $labels.instance }} refuses writes with OOM
          description: "'memory_warning' of INFO names the limit."
      - alert: CoracleBehind
        expr: max(coracle_raft_commit_index) by (job) - on (job) group_right coracle_raft_applied_index > 100000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The node at {{ $labels.instance }} is {{ $value }} entries behind
      - alert: CoracleSlowDisk
        expr: histogram_quantile(0.99, rate(coracle_disk_write_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Durable writes of the node at {{ $labels.instance }} take {{ $value | humanizeDuration }}
      - alert: CoracleCertificateExpiring
        expr: (coracle_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The certificate of the node at {{ $labels.instance }} expires within two weeks
