# Tests the alerts that name the cause of an outage, and that planned maintenance raises none.
# alerts_test.yaml explains the notation.

rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: "Regions: one is unreachable, one refuses changes, this one catches up and has a conflict"
    interval: 1m
    input_series:
      - {series: 'rucket_region_link_broken{region="eu", exported_region="us", state="unreachable"}', values: "0x9 1x29 0x9"}
      - {series: 'rucket_region_link_broken{region="eu", exported_region="asia", state="refused"}', values: "0x9 1x29 0x9"}
      - {series: 'rucket_region_catching_up{region="eu", node="a"}', values: "0x9 1x29 0x9"}
      - {series: 'rucket_region_setting_conflicts{region="eu", node="a"}', values: "0x9 2x29 0x9"}
    promql_expr_test:
      - &quiet
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RucketRegionUnreachable"}', value: 1}
          - {labels: '{alertname="RucketRegionRefusesChanges"}', value: 1}
          - {labels: '{alertname="RucketRegionCatchingUp"}', value: 1}
          - {labels: '{alertname="RucketSettingsConflict"}', value: 1}
      - &recovered
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples: []
  - name: "Jobs: repair is paused, garbage is paused with and without a full disk, the backup fails"
    interval: 1m
    input_series:
      - {series: 'rucket_job_paused{region="eu", node="a", exported_job="repair"}', values: "0x9 1x29 0x9"}
      - {series: 'rucket_job_paused{region="eu", node="a", exported_job="scrub"}', values: "1x49"}
      - {series: 'rucket_job_paused{region="eu", node="a", exported_job="garbage"}', values: "1x49"}
      - {series: 'rucket_job_paused{region="us", node="u", exported_job="garbage"}', values: "1x49"}
      - {series: 'rucket_storage_data_directory_full{region="us", node="u"}', values: "0x9 1x29 0x9"}
      - {series: 'rucket_job_held_seconds{region="eu", node="a", exported_job="backup", reason="failing"}', values: "0x9 60+60x24 0x14"}
    promql_expr_test:
      - *quiet
      - expr: count by (alertname, region) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RucketJobPaused", region="eu"}', value: 1}
          - {labels: '{alertname="RucketJobPaused", region="us"}', value: 1}
          - {labels: '{alertname="RucketDataDirectoryFull", region="us"}', value: 1}
          - {labels: '{alertname="RucketBackupFailing", region="eu"}', value: 1}
      - *recovered
  - name: "Disks: a probe hangs, while the probes of another disk are only caught in flight"
    interval: 1m
    input_series:
      - {series: 'rucket_storage_sync_probe_start_timestamp_seconds{region="eu", node="a", path="/0"}', values: "0x9 590x29 0x9"}
      - {series: 'rucket_storage_sync_probe_start_timestamp_seconds{region="eu", node="a", path="/1"}', values: "0 59+60x48"}
    promql_expr_test:
      - *quiet
      - expr: count by (alertname, device) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RucketDeviceHanging", device="/0"}', value: 1}
      - *recovered
  - name: "Settings: a node has a value that is not in force"
    interval: 1m
    input_series:
      - {series: 'rucket_settings_not_in_force{region="eu", node="a"}', values: "0x9 1x29 0x9"}
    promql_expr_test:
      - *quiet
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RucketSettingsDiffer"}', value: 1}
      - *recovered
  - name: "Maintenance: node b is down throughout, but its window ends after 20 minutes"
    interval: 1m
    input_series:
      - {series: 'up{job="rucket", instance="a", region="eu", node="a"}', values: "1x49"}
      - {series: 'up{job="rucket", instance="b", region="eu", node="b"}', values: "0x49"}
      - {series: 'rucket_process_up{instance="a", region="eu", node="a", role="gateway"}', values: "1x49"}
      - {series: 'rucket_process_up{instance="a", region="eu", node="a", role="node"}', values: "1x49"}
      - {series: 'rucket_process_up{instance="a", region="eu", node="a", role="maintenance"}', values: "1x49"}
      - {series: 'rucket_cluster_node_in_maintenance{region="eu", node="a", exported_node="b"}', values: "1x19 0x29"}
      - {series: 'rucket_cluster_node_in_reach{region="eu", node="a", exported_node="b"}', values: "0x49"}
      - {series: 'rucket_cluster_voters{region="eu", node="a"}', values: "3x49"}
      - {series: 'rucket_cluster_voters_in_reach{region="eu", node="a"}', values: "2x49"}
      - {series: 'rucket_cluster_redundancy_exhausted{region="eu", node="a"}', values: "1x49"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="RucketNodeDown"}', value: 1}
          - {labels: '{alertname="RucketNodeOutOfReach"}', value: 1}
          - {labels: '{alertname="RucketVoterOutOfReach"}', value: 1}
          - {labels: '{alertname="RucketRedundancyExhausted"}', value: 1}
