# For `promtool test rules`: every alert fires for the node or cluster that is ill, and none for another cluster beside it.
rule_files: [../../packaging/monitoring/coracle-alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="coracle-ill"}', values: 0x70 }
      - { series: 'up{job="coracle-well"}', values: 1x70 }
      - { series: 'coracle_raft_leader{job="coracle-ill"}', values: 0x70 }
      - { series: 'coracle_raft_leader{job="coracle-well"}', values: 2x70 }
      - { series: 'coracle_peer_linked{job="coracle-ill"}', values: 0x70 }
      - { series: 'coracle_peer_linked{job="coracle-well"}', values: 1x70 }
      - { series: 'coracle_storage_warning{job="coracle-ill"}', values: 1x70 }
      - { series: 'coracle_storage_warning{job="coracle-well"}', values: 0x70 }
      - { series: 'coracle_digest_mismatches_total{job="coracle-ill"}', values: 0x40 1x29 }
      - { series: 'coracle_digest_mismatches_total{job="coracle-well"}', values: 0x70 }
      - { series: 'coracle_digest_conflict{job="coracle-ill"}', values: 1x70 }
      - { series: 'coracle_digest_conflict{job="coracle-well"}', values: 0x70 }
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
      - { series: 'coracle_certificate_expiry_timestamp_seconds{job="coracle-ill"}', values: 86400x70 }
      - { series: 'coracle_certificate_expiry_timestamp_seconds{job="coracle-well"}', values: 0x70 }
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) by (job)
        eval_time: 70m
        exp_samples: [{ labels: '{job="coracle-ill"}', value: 10 }]
