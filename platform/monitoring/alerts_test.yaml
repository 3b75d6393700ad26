# Tests that each alert fires in its failure state and at no other time. Run `make monitoring-test`.
#
# Each fleet is healthy for an hour, unhealthy for two hours, and then healthy again. `1x59` means
# 60 minutes of the value 1, and `_` is a missing sample.

rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: "Servers: node b is down, and all of region us; node a lacks a process, fails and is overloaded"
    interval: 1m
    input_series:
      - {series: 'up{job="rucket", instance="a", region="eu", node="a"}', values: "1x269"}
      - {series: 'up{job="rucket", instance="b", region="eu", node="b"}', values: "1x59 0x129 1x79"}
      - {series: 'up{job="rucket", instance="u", region="us", node="u"}', values: "1x59 0x129 1x79"}
      - {series: 'rucket_process_up{instance="a", region="eu", node="a", role="gateway"}', values: "2x269"}
      - {series: 'rucket_process_up{instance="a", region="eu", node="a", role="node"}', values: "1x269"}
      - {series: 'rucket_process_up{instance="a", region="eu", node="a", role="maintenance"}', values: "1x59 _x130 1x79"}
      - {series: 'rucket_process_up{instance="b", region="eu", node="b", role="gateway"}', values: "1x269"}
      - {series: 'rucket_process_up{instance="b", region="eu", node="b", role="node"}', values: "1x269"}
      - {series: 'rucket_process_up{instance="b", region="eu", node="b", role="maintenance"}', values: "1x269"}
      - {series: 'rucket_process_up{instance="u", region="us", node="u", role="gateway"}', values: "1x269"}
      - {series: 'rucket_process_up{instance="u", region="us", node="u", role="node"}', values: "1x269"}
      - {series: 'rucket_process_up{instance="u", region="us", node="u", role="maintenance"}', values: "1x269"}
      - {series: 'rucket_errors_total{instance="a", region="eu", node="a", code="InternalError"}', values: "0x59 1+1x129 130x79"}
      - {series: 'rucket_errors_total{instance="a", region="eu", node="a", code="NoSuchKey"}', values: "0+9x269"}
      - {series: 'rucket_requests_total{instance="a", region="eu", node="a", operation="Shed", status="503"}', values: "0x59 1+1x129 130x79"}
      - {series: 'rucket_requests_total{instance="a", region="eu", node="a", operation="GetObject", status="200"}', values: "0+9x269"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="RucketRegionDown"}', value: 1}
          - {labels: '{alertname="RucketNodeDown"}', value: 2}
          - {labels: '{alertname="RucketProcessMissing"}', value: 1}
          - {labels: '{alertname="RucketInternalErrors"}', value: 1}
          - {labels: '{alertname="RucketRequestsShed"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h29m
        exp_samples: []
  - name: "Devices: one fails, one hangs, one is nearly full, one is full, one can't be drained"
    interval: 1m
    input_series:
      - {series: 'rucket_storage_device_state{region="eu", node="a", device="0", path="/0", state="ok"}', values: "1x59 0x129 1x79"}
      - {series: 'rucket_storage_device_state{region="eu", node="a", device="0", path="/0", state="failed"}', values: "0x59 1x129 0x79"}
      - {series: 'rucket_storage_device_hanging{region="eu", node="a", device="1"}', values: "0x59 2x129 0x79"}
      - {series: 'rucket_storage_device_free_bytes{region="eu", node="a", device="2", path="/2"}', values: "50x59 10x129 50x79"}
      - {series: 'rucket_storage_device_used_bytes{region="eu", node="a", device="2", path="/2"}', values: "50x59 90x129 50x79"}
      - {series: 'rucket_storage_device_free_bytes{region="eu", node="a", device="3", path="/3"}', values: "50x59 1x129 50x79"}
      - {series: 'rucket_storage_device_used_bytes{region="eu", node="a", device="3", path="/3"}', values: "50x59 99x129 50x79"}
      - {series: 'rucket_storage_data_directory_full{region="eu", node="a"}', values: "0x59 1x129 0x79"}
      - {series: 'rucket_storage_device_undrainable{region="eu", node="a", device="4"}', values: "0x59 3x129 0x79"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="RucketDeviceFailed"}', value: 1}
          - {labels: '{alertname="RucketDeviceHanging"}', value: 1}
          - {labels: '{alertname="RucketDeviceNearlyFull"}', value: 2}
          - {labels: '{alertname="RucketDeviceFull"}', value: 1}
          - {labels: '{alertname="RucketDataDirectoryFull"}', value: 1}
          - {labels: '{alertname="RucketDeviceUndrainable"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h29m
        exp_samples: []
  - name: "Health: a disk and a node are slow, one certificate expires soon and one has expired"
    interval: 1m
    input_series:
      - {series: 'rucket_storage_sync_probe_seconds{region="eu", node="a", path="/0"}', values: "0.01x59 0.4x129 0.01x79"}
      - {series: 'rucket_cluster_node_slow{region="eu", node="a", exported_node="b"}', values: "0x59 1x129 0x79"}
      - {series: 'rucket_certificate_expiry_timestamp_seconds{region="eu", node="a", setting="server.tls_cert", path="/a"}', values: "9000000x59 86400x129 9000000x79"}
      - {series: 'rucket_certificate_expiry_timestamp_seconds{region="eu", node="b", setting="server.tls_cert", path="/b"}', values: "9000000x59 60x129 9000000x79"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="RucketDiskSlow"}', value: 1}
          - {labels: '{alertname="RucketNodeSlow"}', value: 1}
          - {labels: '{alertname="RucketCertificateExpiring"}', value: 1}
          - {labels: '{alertname="RucketCertificateExpired"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h29m
        exp_samples: []
  - name: "Redundancy: no further disk can be lost"
    interval: 1m
    input_series:
      - {series: 'rucket_cluster_redundancy_exhausted{region="eu", node="a"}', values: "0x9 1x29 0x9"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RucketRedundancyExhausted"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples: []
  - name: "Integrity: the scrubber finds damage, and checkpoints fail"
    interval: 1m
    input_series:
      - {series: 'rucket_scrub_errors_total{region="eu", node="a", kind="blob_corrupt"}', values: "0x59 1+1x129 130x79"}
      - {series: 'rucket_checkpoint_failed_total{region="eu", node="a"}', values: "0x59 1+1x129 130x79"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="RucketDamageFound"}', value: 1}
          - {labels: '{alertname="RucketCheckpointsFail"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h29m
        exp_samples: []
  - name: "Garbage: collection stalls in region eu, where node b is behind; region us has a long read"
    interval: 1m
    input_series:
      - {series: 'rucket_garbage_oldest_age_seconds{region="eu", node="a"}', values: "0x59 25000+60x129 0x79"}
      - {series: 'rucket_garbage_oldest_age_seconds{region="eu", node="b"}', values: "NaN+0x269"}
      - {series: 'rucket_garbage_oldest_age_seconds{region="us", node="u"}', values: "5000+60x269"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="RucketGarbageOld"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h29m
        exp_samples: []
  - name: "One node lacks a master key for ten minutes"
    interval: 1m
    input_series:
      - {series: 'rucket_encryption_missing_master_keys{region="eu", node="a"}', values: "1x10 0x10"}
      - {series: 'rucket_encryption_missing_master_keys{region="eu", node="b"}', values: "0x21"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RucketMasterKeyMissing"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
  - name: "A job stays paused, another job fails briefly, and a backup holds garbage collection"
    interval: 1m
    input_series:
      - {series: 'rucket_job_held_seconds{node="a", exported_job="repair", reason="paused"}', values: "0+60x60 0x30"}
      - {series: 'rucket_job_held_seconds{node="a", exported_job="scrub", reason="failing"}', values: "0x30 0+60x20 0x39"}
      - {series: 'rucket_job_held_seconds{node="a", exported_job="garbage", reason="backup-running"}', values: "0+60x90"}
    promql_expr_test:
      - expr: count by (alertname, exported_job) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="RucketJobHeld", exported_job="repair"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []
  - name: "The scrubber of node a misses a cycle and meets the next, while node b is always in time"
    interval: 1m
    input_series:
      - {series: 'rucket_scrub_cycle_duration_ratio{region="eu", node="a"}', values: "0.9x5 1.2x10 0.7x10"}
      - {series: 'rucket_scrub_cycle_duration_ratio{region="eu", node="b"}', values: "0.75x27"}
    promql_expr_test:
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="RucketScrubTooSlow", node="a"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []
  - name: "Lifecycle rules wait for two hours in region eu, and briefly in region us"
    interval: 1m
    input_series:
      - {series: 'rucket_lifecycle_waiting_seconds{region="eu", node="a"}', values: "0+60x120 0x30"}
      - {series: 'rucket_lifecycle_waiting_seconds{region="us", node="u"}', values: "0x70 0+60x30 0x49"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="RucketLifecycleWaiting"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 140m
        exp_samples: []
  - name: "Cluster: region eu is cut into single nodes; region us has one that is behind, with a wrong clock"
    interval: 1m
    input_series:
      - {series: 'rucket_cluster_has_leader{region="eu", node="a"}', values: "1x59 0x129 1x79"}
      - {series: 'rucket_cluster_has_leader{region="eu", node="b"}', values: "1x59 0x129 1x79"}
      - {series: 'rucket_cluster_has_leader{region="us", node="u"}', values: "1x269"}
      - {series: 'rucket_cluster_is_ready{region="eu", node="a"}', values: "1x59 0x129 1x79"}
      - {series: 'rucket_database_available{region="eu", node="a", operation="commit"}', values: "1x59 0x129 1x79"}
      - {series: 'rucket_database_errors_total{region="eu", node="a", cause="exhausted"}', values: "0x59 1+1x129 130x79"}
      - {series: 'rucket_cluster_voters{region="eu", node="a"}', values: "3x269"}
      - {series: 'rucket_cluster_voters_in_reach{region="eu", node="a"}', values: "3x59 1x129 3x79"}
      - {series: 'rucket_cluster_voters{region="us", node="u"}', values: "3x269"}
      - {series: 'rucket_cluster_voters_in_reach{region="us", node="u"}', values: "3x269"}
      - {series: 'rucket_cluster_node_in_reach{region="eu", node="a", exported_node="a"}', values: "1x269"}
      - {series: 'rucket_cluster_node_in_reach{region="eu", node="a", exported_node="b"}', values: "1x59 0x129 1x79"}
      - {series: 'rucket_cluster_behind_entries{region="us", node="u", exported_node="v"}', values: "5x59 20000x129 5x79"}
      - {series: 'rucket_cluster_clock_deviation_seconds{region="us", node="u", exported_node="v"}', values: "0.01x59 -2x129 0.01x79"}
      - {series: 'rucket_cluster_refused_connections_total{region="us", node="u", reason="secret"}', values: "0x59 1+1x129 130x79"}
      - {series: 'rucket_repair_missing_blobs{region="us", node="u"}', values: "0x59 7x129 0x79"}
      - {series: 'rucket_repair_unrecoverable_blobs{region="us", node="u"}', values: "0x59 2x129 0x79"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="RucketDatabaseUnavailable"}', value: 1}
          - {labels: '{alertname="RucketDatabaseConnectionsExhausted"}', value: 1}
          - {labels: '{alertname="RucketLeaderMissing"}', value: 1}
          - {labels: '{alertname="RucketQuorumOutOfReach"}', value: 1}
          - {labels: '{alertname="RucketVoterOutOfReach"}', value: 1}
          - {labels: '{alertname="RucketNodeOutOfReach"}', value: 1}
          - {labels: '{alertname="RucketNodeNotReady"}', value: 1}
          - {labels: '{alertname="RucketNodeBehind"}', value: 1}
          - {labels: '{alertname="RucketNodeClockWrong"}', value: 1}
          - {labels: '{alertname="RucketConnectionsRefused"}', value: 1}
          - {labels: '{alertname="RucketReplicasMissing"}', value: 1}
          - {labels: '{alertname="RucketBlobsLost"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h29m
        exp_samples: []
  - name: "Replication: another region and a target of buckets are away, and clocks apart"
    interval: 1m
    input_series:
      - {series: 'rucket_replication_lag_seconds{region="eu", node="a", exported_region="us"}', values: "0x59 0+60x129 0x79"}
      - {series: 'rucket_replication_lag_seconds{region="eu", node="b", exported_region="us"}', values: "0x59 0+60x129 0x79"}
      - {series: 'rucket_region_comparison_differences{region="eu", node="a", exported_region="us", kind="undecided"}', values: "0x59 3x129 0x79"}
      - {series: 'rucket_region_held_buckets{region="eu", node="a", exported_region="us"}', values: "0x59 3x129 0x79"}
      - {series: 'rucket_region_blocks_changes{region="eu", node="a", exported_region="us"}', values: "0x59 1x129 0x79"}
      - {series: 'rucket_storage_device_free_bytes{region="eu", node="a", path="/data"}', values: "30x269"}
      - {series: 'rucket_storage_device_used_bytes{region="eu", node="a", path="/data"}', values: "70x269"}
      - {series: 'rucket_region_lost_versions{region="eu", node="a", exported_region="us"}', values: "0x59 3x129 0x79"}
      - {series: 'rucket_region_comparison_timestamp_seconds{region="eu", node="a", exported_region="us"}', values: "-169200x189 11400x79"}
      - {series: 'rucket_region_root_key_differs{region="eu", node="a", exported_region="us"}', values: "0x59 1x129 0x79"}
      - {series: 'rucket_region_outdated{region="eu", node="a", exported_region="us"}', values: "0x59 1x129 0x79"}
      - {series: 'rucket_hlc_ahead_seconds{region="eu", node="a", exported_region="us"}', values: "4x269"}
      - {series: 'rucket_clock_jump_seconds{region="eu", node="a"}', values: "0x59 86400x129 0x79"}
      - {series: 'rucket_log_ahead_seconds{region="eu", node="a"}', values: "0x59 86400x129 0x79"}
      - {series: 'rucket_hlc_waits_total{region="eu", node="a", exported_region="us"}', values: "0x59 1+1x129 130x79"}
      - {series: 'rucket_bucket_replication_lag_seconds{region="eu", node="a", target="archive"}', values: "0x59 0+60x129 0x79"}
      - {series: 'rucket_bucket_replication_failed_total{region="eu", node="a", target="archive"}', values: "0x59 1+1x129 130x79"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="RucketRegionBehind"}', value: 1}
          - {labels: '{alertname="RucketOutageFillsDevice"}', value: 1}
          - {labels: '{alertname="RucketRegionBlocksChanges"}', value: 1}
          - {labels: '{alertname="RucketRegionsDiffer"}', value: 1}
          - {labels: '{alertname="RucketRegionDataLost"}', value: 1}
          - {labels: '{alertname="RucketRegionComparisonOverdue"}', value: 1}
          - {labels: '{alertname="RucketRootKeysDiffer"}', value: 1}
          - {labels: '{alertname="RucketRegionOutdated"}', value: 1}
          - {labels: '{alertname="RucketRegionClockWrong"}', value: 1}
          - {labels: '{alertname="RucketClockJumped"}', value: 1}
          - {labels: '{alertname="RucketLogAhead"}', value: 1}
          - {labels: '{alertname="RucketBucketReplicationBehind"}', value: 1}
          - {labels: '{alertname="RucketBucketReplicationFailed"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h29m
        exp_samples: []
  - name: "Deliveries: receivers of events and of access logs are away"
    interval: 1m
    input_series:
      - {series: 'rucket_events_lost_records_total{region="eu", node="a"}', values: "0x59 1+1x129 130x79"}
      - {series: 'rucket_events_backlog_records{region="eu", node="a"}', values: "0x59 1+5x129 0x79"}
      - {series: 'rucket_access_log_lines_total{region="eu", node="a", outcome="delivered"}', values: "0+9x269"}
      - {series: 'rucket_access_log_lines_total{region="eu", node="a", outcome="dropped"}', values: "0x59 1+1x129 130x79"}
      - {series: 'rucket_access_log_waiting_seconds{region="eu", node="a"}', values: "0x59 0+60x129 0x79"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="RucketEventsLost"}', value: 1}
          - {labels: '{alertname="RucketEventsBehind"}', value: 1}
          - {labels: '{alertname="RucketAccessLogLinesLost"}', value: 1}
          - {labels: '{alertname="RucketAccessLogsWait"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h29m
        exp_samples: []
  - name: "A rebuilt node reports lost events before its first scrape"
    interval: 1m
    input_series:
      - {series: 'rucket_events_lost_records_total{region="eu", node="a"}', values: "_x19 7x80"}
      - {series: 'rucket_events_last_loss_timestamp_seconds{region="eu", node="a"}', values: "_x19 1130x80"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RucketEventsLost"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples: []
  - name: "Buckets approach their quotas"
    interval: 1m
    input_series:
      - {series: 'rucket_bucket_quota_limit_bytes{region="eu", node="a", bucket="large"}', values: "100x60"}
      - {series: 'rucket_bucket_quota_used_bytes{region="eu", node="a", bucket="large"}', values: "89x19 90x19 10x20"}
      - {series: 'rucket_bucket_quota_limit_objects{region="eu", node="a", bucket="many"}', values: "10x60"}
      - {series: 'rucket_bucket_quota_used_objects{region="eu", node="a", bucket="many"}', values: "1x19 10x19 1x20"}
      - {series: 'rucket_bucket_quota_limit_bytes{region="eu", node="a", bucket="frozen"}', values: "0x60"}
      - {series: 'rucket_bucket_quota_used_bytes{region="eu", node="a", bucket="frozen"}', values: "5x60"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Quota.*"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Quota.*"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RucketBucketQuotaNearlyReached"}', value: 2}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Quota.*"})
        eval_time: 50m
        exp_samples: []
  - name: "An import blocks a bucket until it ends"
    interval: 1m
    input_series:
      - {series: 'rucket_bucket_import_running{region="eu", node="a", bucket="old"}', values: "1x10 stale"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Import.*"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RucketImportBlocksBucket"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Import.*"})
        eval_time: 15m
        exp_samples: []
  - name: "Devices are unprotected until the operator acknowledges the risk"
    interval: 1m
    input_series:
      - {series: 'rucket_storage_unprotected_devices{region="eu", node="a"}', values: "4x10 0x10"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Unprotected"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RucketDevicesUnprotected"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Unprotected"})
        eval_time: 15m
        exp_samples: []
  - name: "A role trusts any repository until its policy is corrected"
    interval: 1m
    input_series:
      - {series: 'rucket_role_trusts_any_repository{region="eu", node="a", arn="ci"}', values: "1x10 stale"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"RucketRole.*"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RucketRoleTrustsAnyRepository"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"RucketRole.*"})
        eval_time: 20m
        exp_samples: []
  - name: "A grant names nobody until its policy is corrected"
    interval: 1m
    input_series:
      - {series: 'rucket_grant_names_nobody{region="eu", node="a", resource="data", principal="ann"}', values: "1x10 stale"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"RucketGrantNames.*"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RucketGrantNamesNobody"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"RucketGrantNames.*"})
        eval_time: 20m
        exp_samples: []
  - name: "A declaration is not in force until the stored value agrees"
    interval: 1m
    input_series:
      - {series: 'rucket_declaration_not_in_force{region="eu", node="a", item="policy", cause="stored"}', values: "1x10 stale"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"RucketDeclaration.*"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RucketDeclarationNotInForce"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"RucketDeclaration.*"})
        eval_time: 20m
        exp_samples: []
  - name: "A notification target is down for half an hour and loses events"
    interval: 1m
    input_series:
      - {series: 'rucket_notification_oldest_event_age_seconds{region="eu", node="a", target="jobs:amqp"}', values: "0+60x30 0x70"}
      - {series: 'rucket_notification_last_loss_timestamp_seconds{region="eu", node="a", target="jobs:amqp"}', values: "0x19 1200x80"}
      - {series: 'rucket_notification_set_aside_events{region="eu", node="a", target="hook:webhook"}', values: "0x19 2x20 0x60"}
      - {series: 'rucket_notification_refused_total{region="eu", node="a", target="jobs:amqp"}', values: "0x19 1x80"}
      - {series: 'rucket_notification_last_loss_timestamp_seconds{region="eu", node="a", target="hook:webhook"}', values: "0x100"}
    promql_expr_test:
      - expr: count by (alertname, target) (ALERTS{alertstate="firing", alertname=~"RucketNotifications.*"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="RucketNotificationsDelayed", target="jobs:amqp"}', value: 1}
          - {labels: '{alertname="RucketNotificationsLost", target="jobs:amqp"}', value: 1}
          - {labels: '{alertname="RucketNotificationsSetAside", target="hook:webhook"}', value: 1}
          - {labels: '{alertname="RucketNotificationsRefused", target="jobs:amqp"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"RucketNotifications.*"})
        eval_time: 90m
        exp_samples: []
  - name: "The audit webhook is down for half an hour"
    interval: 1m
    input_series:
      - {series: 'rucket_audit_records_dropped_total{region="eu", node="a", sink="webhook"}', values: "0x19 5+5x19 100x60"}
      - {series: 'rucket_audit_records_dropped_total{region="eu", node="a", sink="file"}', values: "0x100"}
      - {series: 'rucket_audit_oldest_change_age_seconds{region="eu", node="a", sink="webhook"}', values: "0x9 0+60x29 0x60"}
    promql_expr_test:
      - expr: count by (alertname, sink) (ALERTS{alertstate="firing", alertname=~"RucketAudit.*"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RucketAuditRecordsDropped", sink="webhook"}', value: 1}
          - {labels: '{alertname="RucketAuditChangesWait", sink="webhook"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"RucketAudit.*"})
        eval_time: 70m
        exp_samples: []
  - name: "Backups: those of region eu fail for two hours, those of region us don't"
    interval: 1m
    input_series:
      - {series: 'rucket_backup_interval_seconds{region="eu", node="a"}', values: "1800x269"}
      - {series: 'rucket_backup_interval_seconds{region="eu", node="b"}', values: "1800x269"}
      - {series: 'rucket_backup_interval_seconds{region="us", node="u"}', values: "1800x269"}
      - {series: 'rucket_backup_last_completed_timestamp_seconds{region="eu", node="a"}', values: "0+60x59 3540x129 11400+60x79"}
      - {series: 'rucket_backup_last_completed_timestamp_seconds{region="eu", node="b"}', values: "0x269"}
      - {series: 'rucket_backup_last_completed_timestamp_seconds{region="us", node="u"}', values: "0+60x269"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname, region) (ALERTS{alertstate="firing"})
        eval_time: 3h5m
        exp_samples:
          - {labels: '{alertname="RucketBackupOverdue", region="eu"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h29m
        exp_samples: []
  - name: "Backups: region eu has never completed one, and region us stopped after its first"
    interval: 1m
    input_series:
      - {series: 'rucket_backup_interval_seconds{region="eu", node="a"}', values: "600x121"}
      - {series: 'rucket_backup_interval_seconds{region="us", node="u"}', values: "600x121"}
      - {series: 'rucket_backup_last_completed_timestamp_seconds{region="eu", node="a"}', values: "0x121"}
      - {series: 'rucket_backup_last_completed_timestamp_seconds{region="us", node="u"}', values: "60x121"}
    alert_rule_test:
      - alertname: RucketBackupOverdue
        eval_time: 2h1m
        exp_alerts:
          - exp_labels: {region: eu, severity: warning}
            exp_annotations:
              summary: Backup of region eu is overdue
              description: No backup has completed yet. The leader's log gives the reason.
              runbook: docs/reference/alerts.md#rucketbackupoverdue
          - exp_labels: {region: us, severity: warning}
            exp_annotations:
              summary: Backup of region us is overdue
              description: The newest complete backup is 2h 0m 0s old. The leader's log gives the reason.
              runbook: docs/reference/alerts.md#rucketbackupoverdue
  - name: "First failure: a counter that begins at 1 counts, and an old one that Prometheus meets doesn't"
    interval: 1m
    input_series:
      - {series: 'up{job="rucket", instance="a", region="eu", node="a"}', values: "1x180"}
      - {series: 'rucket_process_up{instance="a", region="eu", node="a", role="gateway"}', values: "1x180"}
      - {series: 'rucket_process_up{instance="a", region="eu", node="a", role="node"}', values: "1x180"}
      - {series: 'rucket_process_up{instance="a", region="eu", node="a", role="maintenance"}', values: "1x180"}
      - {series: 'rucket_errors_total{instance="a", region="eu", node="a", code="InternalError"}', values: "_x60 1x119"}
      - {series: 'rucket_bucket_replication_failed_total{instance="a", region="eu", node="a", target="archive"}', values: "_x60 1x119"}
      - {series: 'rucket_access_log_lines_total{instance="a", region="eu", node="a", outcome="refused"}', values: "_x60 1x119"}
      - {series: 'up{job="rucket", instance="old", region="eu", node="old"}', values: "_x60 1x119"}
      - {series: 'rucket_process_up{instance="old", region="eu", node="old", role="gateway"}', values: "_x60 1x119"}
      - {series: 'rucket_process_up{instance="old", region="eu", node="old", role="node"}', values: "_x60 1x119"}
      - {series: 'rucket_process_up{instance="old", region="eu", node="old", role="maintenance"}', values: "_x60 1x119"}
      - {series: 'rucket_errors_total{instance="old", region="eu", node="old", code="InternalError"}', values: "_x60 7x119"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1h5m
        exp_samples:
          - {labels: '{alertname="RucketInternalErrors"}', value: 1}
          - {labels: '{alertname="RucketBucketReplicationFailed"}', value: 1}
          - {labels: '{alertname="RucketAccessLogLinesLost"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1h30m
        exp_samples: []
