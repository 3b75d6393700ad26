# The alerts of the canary. Each fault begins after ten minutes.

rule_files: [alerts.yaml]
evaluation_interval: 15s

tests:
  - name: An object is lost, and replication stalls in one direction
    interval: 15s
    input_series:
      - {series: 'up{job="rucket-canary"}', values: "1x80"}
      - {series: 'rucket_canary_damaged_objects{region="eu", kind="lost"}', values: "0x40 1x20 0x20"}
      - {series: 'rucket_canary_damaged_objects{region="us", kind="lost"}', values: "0x80"}
      - {series: 'rucket_canary_replication_pending_seconds{region="us", destination="eu"}', values: "0x40 15+15x20 0x20"}
      - {series: 'rucket_canary_replication_pending_seconds{region="eu", destination="us"}', values: "5x80"}
    promql_expr_test:
      - expr: &firing count by (alertname, region) (ALERTS{alertname=~"RucketCanary.*", alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 11m15s
        exp_samples:
          - {labels: '{alertname="RucketCanaryDamage", region="eu"}', value: 1}
          - {labels: '{alertname="RucketCanaryReplicationStalled", region="us"}', value: 1}
      - {expr: *firing, eval_time: 17m, exp_samples: []}
  - name: All writes fail in region eu, and one write fails in region us
    interval: 15s
    input_series:
      - {series: 'rucket_canary_checks_total{region="eu", check="write", result="passed"}', values: "0+1x40 40x20"}
      - {series: 'rucket_canary_checks_total{region="eu", check="write", result="failed"}', values: "0x40 1+1x20"}
      - {series: 'rucket_canary_checks_total{region="us", check="write", result="passed"}', values: "0+1x40 40+1x20"}
      - {series: 'rucket_canary_checks_total{region="us", check="write", result="failed"}', values: "0x40 1x20"}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m30s, exp_samples: []}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="RucketCanaryFailing", region="eu"}', value: 1}]}
  - name: Old objects, a check and a direction have no results
    interval: 1m
    input_series:
      - {series: 'rucket_canary_unchecked_seconds{region="eu"}', values: "40x10 100+60x20"}
      - {series: 'rucket_canary_checks_total{region="us", check="write", result="passed"}', values: "0+4x10 40x20"}
      - {series: 'rucket_canary_checks_total{region="us", check="write", result="not_checked"}', values: "0x10 4+4x20"}
      - {series: 'rucket_canary_replication_checks_total{region="ap", destination="eu", result="passed"}', values: "0+4x10 40x20"}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m, exp_samples: []}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="RucketCanaryNotChecking", region="eu"}', value: 1}
          - {labels: '{alertname="RucketCanaryNotChecking", region="us"}', value: 1}
          - {labels: '{alertname="RucketCanaryNotChecking", region="ap"}', value: 1}
  - name: The canary stops, returns, and then loses its pod
    interval: 1m
    input_series:
      - {series: 'up{job="rucket-canary"}', values: "1x10 0x9 1x9 stale"}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: &down [{labels: '{alertname="RucketCanaryDown"}', value: 1}]}
      - {expr: *firing, eval_time: 25m, exp_samples: []}
      - {expr: *firing, eval_time: 35m, exp_samples: *down}
  - name: Healthy canaries with the same region do not hide a failing or an idle canary
    interval: 1m
    input_series:
      - {series: 'rucket_canary_checks_total{instance="a", region="eu", check="write", result="passed"}', values: "0+4x10 40x20"}
      - {series: 'rucket_canary_checks_total{instance="a", region="eu", check="write", result="failed"}', values: "0x10 4+4x20"}
      - {series: 'rucket_canary_checks_total{instance="b", region="eu", check="write", result="passed"}', values: "0+4x10 40x20"}
      - {series: 'rucket_canary_checks_total{instance="c", region="eu", check="write", result="passed"}', values: "0+4x30"}
      - {series: 'rucket_canary_replication_checks_total{instance="c", region="eu", destination="us", result="passed"}', values: "0+4x30"}
      - {series: 'rucket_canary_replication_checks_total{instance="d", region="eu", destination="us", result="passed"}', values: "0+4x10 40x20"}
    promql_expr_test:
      - expr: &instances count by (alertname, instance) (ALERTS{alertname=~"RucketCanary.*", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="RucketCanaryFailing", instance="a"}', value: 1}
          - {labels: '{alertname="RucketCanaryNotChecking", instance="b"}', value: 1}
          - {labels: '{alertname="RucketCanaryNotChecking", instance="d"}', value: 1}
  - name: Beside a healthy canary, another canary stops, returns, and then disappears
    interval: 1m
    input_series:
      - {series: 'up{job="rucket-canary", instance="a"}', values: "1x10 0x9 1x9 stale"}
      - {series: 'up{job="rucket-canary", instance="b"}', values: "1x40"}
    promql_expr_test:
      - {expr: *instances, eval_time: 15m, exp_samples: [{labels: '{alertname="RucketCanaryDown", instance="a"}', value: 1}]}
      - {expr: *instances, eval_time: 25m, exp_samples: []}
      - {expr: *instances, eval_time: 35m, exp_samples: *down}
  - name: A new pod replaces the canary's pod after a short overlap
    interval: 1m
    input_series:
      - {series: 'up{job="rucket-canary", instance="a", pod="a"}', values: "1x14 stale"}
      - {series: 'up{job="rucket-canary", instance="b", pod="b"}', values: "_x10 1x30"}
    promql_expr_test:
      - {expr: *firing, eval_time: 30m, exp_samples: []}
