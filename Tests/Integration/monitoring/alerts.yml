# For `promtool test rules`: every alert fires for the node or cluster that is ill, and none for another cluster beside it.
rule_files: [../../../packaging/monitoring/coracle-alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="coracle-ill"}', values: 0x70 }
      - { series: 'up{job="coracle-well"}', values: 1x70 }
      - { series: 'coracle_raft_leader{job="coracle-ill"}', values: 0x70 }
      - { series: 'coracle_raft_leader{job="coracle-well"}', values: 2x70 }
      - { series: 'coracle_peer_linked{job="coracle-ill"}', values: 0x70 }
      - { series: 'coracle_peer_linked{job="coracle-well"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle-ill",finding="storage-problem"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle-well",finding="storage-problem"}', values: 0x70 }
      - { series: 'coracle_digest_mismatches_total{job="coracle-ill"}', values: 0x40 1x29 }
      - { series: 'coracle_digest_mismatches_total{job="coracle-well"}', values: 0x70 }
      - { series: 'coracle_node_findings{job="coracle-ill",finding="replicas-disagree"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle-well",finding="replicas-disagree"}', values: 0x70 }
      - { series: 'coracle_disk_free_bytes{job="coracle-ill"}', values: 1000-1x70 }
      - { series: 'coracle_disk_free_bytes{job="coracle-well"}', values: 9000-1x70 }
      - { series: 'coracle_disk_reserve_bytes{job="coracle-ill"}', values: 100x70 }
      - { series: 'coracle_disk_reserve_bytes{job="coracle-well"}', values: 100x70 }
      - { series: 'coracle_raft_commit_index{job="coracle-ill"}', values: 900000x70 }
      - { series: 'coracle_raft_commit_index{job="coracle-well"}', values: 5x70 }
      - { series: 'coracle_raft_applied_index{job="coracle-ill"}', values: 5x70 }
      - { series: 'coracle_raft_applied_index{job="coracle-well"}', values: 5x70 }
      - { series: 'coracle_disk_write_seconds_bucket{job="coracle-ill",le="1"}', values: 0+9x70 }
      - { series: 'coracle_disk_write_seconds_bucket{job="coracle-ill",le="+Inf"}', values: 0+9x70 }
      - { series: 'coracle_disk_write_seconds_bucket{job="coracle-well",le="0.01"}', values: 0+9x70 }
      - { series: 'coracle_disk_write_seconds_bucket{job="coracle-well",le="+Inf"}', values: 0+9x70 }
      - { series: 'coracle_node_findings{job="coracle-ill",finding="import-active"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle-well",finding="import-active"}', values: 0x70 }
      - { series: 'coracle_node_findings{job="coracle-ill",finding="certificate-expiring"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle-well",finding="certificate-expiring"}', values: 0x70 }
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) by (job)
        eval_time: 70m
        exp_samples: [{ labels: '{job="coracle-ill"}', value: 12 }]

  - name: all nodes are down, or their targets have vanished
    interval: 1m
    input_series:
      - { series: 'up{job="coracle-down",instance="1"}', values: 1x9 0x190 }
      - { series: 'up{job="coracle-down",instance="2"}', values: 1x9 0x190 }
      - { series: 'up{job="coracle-gone",instance="1"}', values: 1x9 stale }
      - { series: 'up{job="coracle-degraded",instance="1"}', values: 1x200 }
      - { series: 'up{job="coracle-degraded",instance="2"}', values: 0x200 }
      - { series: 'up{job="another-service"}', values: 0x200 }
    promql_expr_test:
      - { expr: &down 'count(ALERTS{alertname="CoracleAllNodesDown",alertstate="firing",severity="critical"}) by (job)', eval_time: 9m, exp_samples: [] }
      - expr: *down
        eval_time: 12m
        exp_samples: [{ labels: '{job="coracle-down"}', value: 1 }, { labels: '{job="coracle-gone"}', value: 1 }]

  - name: the alert continues after the only cluster has vanished
    interval: 1m
    input_series:
      - { series: 'up{job="coracle"}', values: 1x9 stale }
    promql_expr_test:
      - { expr: *down, eval_time: 3h, exp_samples: [{ labels: '{}', value: 1 }] }

  - name: backups are missing, old or incomplete
    interval: 5m
    input_series:
      - { series: 'up{job="coracle"}', values: 1x360 }
      - { series: 'coracle_last_backup_timestamp_seconds{job="regular"}', values: 0+300x360 }
      - { series: 'coracle_last_backup_timestamp_seconds{job="restarted"}', values: 0+300x240 0x119 }
      - { series: 'coracle_last_backup_timestamp_seconds{job="stopped"}', values: 7200x360 }
      - { series: 'coracle_last_backup_timestamp_seconds{job="never"}', values: 0x360 }
      - { series: 'coracle_last_backup_timestamp_seconds{job="incomplete",instance="1"}', values: 0+300x360 }
      - { series: 'coracle_last_backup_timestamp_seconds{job="incomplete",instance="2"}', values: 0x360 }
      - { series: 'coracle_last_backup_timestamp_seconds{job="retired"}', values: 0x100 }
      - { series: 'coracle_uptime_seconds{job="regular"}', values: 0+300x360 }
      - { series: 'coracle_uptime_seconds{job="restarted"}', values: 0+300x240 0+300x119 }
      - { series: 'coracle_uptime_seconds{job="incomplete",instance="1"}', values: 0+300x360 }
      - { series: 'coracle_uptime_seconds{job="incomplete",instance="2"}', values: 0+300x360 }
      - { series: 'coracle_last_backup_timestamp_seconds{job="weekly-schedule"}', values: 7200x360 }
      - { series: 'coracle_verified_backup_timestamp_seconds{job="weekly-schedule"}', values: 7200x360 }
      - { series: 'coracle_node_info{job="weekly-schedule"}', values: 1x360 }
      - { series: 'coracle_node_info{job="regular"}', values: 1x360 }
      - { series: 'coracle_node_info{job="restarted"}', values: 1x360 }
      - { series: 'coracle_node_info{job="stopped"}', values: 1x360 }
      - { series: 'coracle_node_info{job="never"}', values: 1x360 }
      - { series: 'coracle_node_info{job="incomplete"}', values: 1x360 }
    promql_expr_test:
      - expr: &old count(ALERTS{alertname="CoracleBackupTooOld",alertstate="firing"}) by (job)
        eval_time: 28h
        exp_samples: [{ labels: '{job="never"}', value: 1 }, { labels: '{job="incomplete"}', value: 1 }]
      - expr: *old
        eval_time: 30h
        exp_samples: [{ labels: '{job="never"}', value: 1 }, { labels: '{job="incomplete"}', value: 1 }, { labels: '{job="stopped"}', value: 1 }]

  - name: shards are judged separately
    interval: 5m
    input_series:
      - { series: 'up{job="coracle"}', values: 1x360 }
      - { series: 'coracle_shards{job="coracle",instance="1"}', values: 3x360 }
      - { series: 'coracle_node_info{job="coracle",instance="1"}', values: 1x360 }
      - { series: 'coracle_last_backup_timestamp_seconds{job="coracle",instance="1"}', values: 0x360 }
      - { series: 'coracle_shard_id{job="coracle",instance="1"}', values: 0x360 }
      - { series: 'coracle_shard_id{job="coracle",instance="2"}', values: 0x360 }
      - { series: 'coracle_shard_id{job="coracle",instance="10001"}', values: 1x360 }
      - { series: 'coracle_raft_commit_index{job="coracle",instance="1"}', values: 900000x360 }
      - { series: 'coracle_raft_commit_index{job="coracle",instance="2"}', values: 5x360 }
      - { series: 'coracle_raft_commit_index{job="coracle",instance="10001"}', values: 5x360 }
      - { series: 'coracle_raft_applied_index{job="coracle",instance="1"}', values: 900000x360 }
      - { series: 'coracle_raft_applied_index{job="coracle",instance="2"}', values: 5x360 }
      - { series: 'coracle_raft_applied_index{job="coracle",instance="10001"}', values: 5x360 }
      - { series: 'coracle_shard_leader{job="coracle",instance="1",shard="1"}', values: 10001x360 }
      - { series: 'coracle_shard_leader{job="coracle",instance="2",shard="1"}', values: 0x360 }
      - { series: 'coracle_shard_leader{job="coracle",instance="1",shard="2"}', values: 0x360 }
      - { series: 'coracle_shard_available{job="coracle",instance="1",shard="1"}', values: 1x360 }
      - { series: 'coracle_shard_available{job="coracle",instance="2",shard="1"}', values: 0x360 }
      - { series: 'coracle_shard_available{job="coracle",instance="1",shard="2"}', values: 0x360 }
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) by (alertname, instance, shard)
        eval_time: 30h
        exp_samples:
          - { labels: '{alertname="CoracleBehind",instance="2",shard="0"}', value: 1 }
          - { labels: '{alertname="CoracleShardUnreachable",instance="2",shard="1"}', value: 1 }
          - { labels: '{alertname="CoracleShardHasNoLeader",shard="2"}', value: 1 }
          - { labels: '{alertname="CoracleBackupTooOld"}', value: 1 }

  - name: each lasting finding fires once, whichever nodes see it, and a notice never does
    interval: 1m
    input_series:
      - { series: 'up{job="coracle"}', values: 1x20 }
      - { series: 'coracle_node_info{job="coracle",instance="1"}', values: 1x20 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="shard-lost",severity="critical"}', values: 1x20 }
      - { series: 'coracle_findings{job="coracle",instance="2",finding="shard-lost",severity="critical"}', values: 1x20 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="no-quorum",severity="critical"}', values: 0x19 1 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="out-of-memory",severity="critical"}', values: 0x20 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="archive-stopped",severity="warning"}', values: 0x20 }
      - { series: 'coracle_findings{job="coracle",instance="2",finding="archive-stopped",severity="warning"}', values: 1x20 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="node-down",severity="warning"}', values: 0x18 1 1 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="not-visible",severity="unknown"}', values: 2x20 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="no-backup",severity="notice"}', values: 1x20 }
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) by (alertname, job, finding, severity)
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CoracleCritical",job="coracle",finding="shard-lost",severity="critical"}', value: 1 }
          - { labels: '{alertname="CoracleDegraded",job="coracle",finding="archive-stopped",severity="warning"}', value: 1 }
          - { labels: '{alertname="CoracleHealthUnknown",job="coracle",finding="not-visible",severity="warning"}', value: 1 }

  - name: a finding with an alert of its own fires only that, and a partitioned node's view fires none
    interval: 1m
    input_series:
      - { series: 'up{job="coracle"}', values: 1x70 }
      - { series: 'coracle_raft_leader{job="coracle",instance="1"}', values: 1x70 }
      - { series: 'coracle_raft_leader{job="coracle",instance="2"}', values: 0x70 }
      - { series: 'coracle_findings{job="coracle",instance="2",finding="no-quorum",severity="critical"}', values: 1x70 }
      # This one concerns a node that is not scraped.
      - { series: 'coracle_findings{job="coracle",instance="1",finding="storage-problem",severity="warning"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle",instance="1",finding="storage-problem"}', values: 0x70 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="out-of-memory",severity="critical"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle",instance="1",finding="out-of-memory"}', values: 1x70 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="memory-low",severity="warning"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle",instance="1",finding="memory-low"}', values: 1x70 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="disk-low",severity="warning"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle",instance="1",finding="disk-low"}', values: 1x70 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="certificate-expiring",severity="warning"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle",instance="1",finding="certificate-expiring"}', values: 1x70 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="replicas-disagree",severity="critical"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle",instance="1",finding="replicas-disagree"}', values: 1x70 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="import-active",severity="warning"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle",instance="1",finding="import-active"}', values: 1x70 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="once-window-short",severity="warning"}', values: 1x70 }
      - { series: 'coracle_findings{job="coracle",instance="1",finding="backup-overdue",severity="critical"}', values: 1x70 }
      - { series: 'coracle_node_findings{job="coracle",instance="1",finding="backup-overdue"}', values: 1x70 }
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) by (alertname, instance, finding)
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="CoracleDegraded",finding="storage-problem"}', value: 1 }
          - { labels: '{alertname="CoracleOutOfMemory",instance="1"}', value: 1 }
          - { labels: '{alertname="CoracleMemoryLow",instance="1"}', value: 1 }
          - { labels: '{alertname="CoracleStorageWarning",instance="1"}', value: 1 }
          - { labels: '{alertname="CoracleCertificateExpiring",instance="1"}', value: 1 }
          - { labels: '{alertname="CoracleReplicasDisagree"}', value: 1 }
          - { labels: '{alertname="CoracleImportActive"}', value: 1 }
          - { labels: '{alertname="CoracleOnceWindowShort"}', value: 1 }
          - { labels: '{alertname="CoracleBackupTooOld"}', value: 1 }
