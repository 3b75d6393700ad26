# Alerts for targets that disappear. In Kubernetes, a pod that is Pending or deleted is not a target.

rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: All pods of region eu disappear for two hours
    interval: 1m
    input_series:
      - {series: 'up{job="rucket", region="eu", node="eu-0"}', values: "1x9 stale _x119 1x20"}
      - {series: 'up{job="rucket", region="eu", node="eu-1"}', values: "1x9 stale"}
      - {series: 'up{job="rucket", region="us", node="us-0"}', values: "1x150"}
      - {series: 'up{job="rucket", region="us", node="us-1"}', values: "1x9 stale"}
    promql_expr_test:
      - expr: &firing count by (alertname, region, exported_node) (ALERTS{alertname=~"RucketRegion.*", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 13m
        exp_samples: &absent [{labels: '{alertname="RucketRegionAbsent", region="eu"}', value: 1}]
      - {expr: *firing, eval_time: 2h, exp_samples: *absent}
      - {expr: *firing, eval_time: 2h20m, exp_samples: []}
  - name: Node eu-3 loses its pod without a drain, and is removed from the cluster after half an hour
    interval: 1m
    input_series:
      - {series: 'up{job="rucket", region="eu", node="eu-0", pod="eu-0"}', values: "1x60"}
      - {series: 'up{job="rucket", region="eu", node="eu-3", pod="eu-3"}', values: "1x9 stale"}
      - {series: 'rucket_cluster_node_in_reach{region="eu", node="eu-0", exported_node="eu-3"}', values: "1x9 0x29 stale"}
      # This node is unreachable too, but it has a pod.
      - {series: 'up{job="rucket", region="eu", node="eu-1", pod="eu-1"}', values: "0x60"}
      - {series: 'rucket_cluster_node_in_reach{region="eu", node="eu-0", exported_node="eu-1"}', values: "0x60"}
    promql_expr_test:
      - expr: &stranded count by (exported_node) (ALERTS{alertname="RucketNodeWithoutPod", alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - {expr: *stranded, eval_time: 20m, exp_samples: [{labels: '{exported_node="eu-3"}', value: 1}]}
      - {expr: *stranded, eval_time: 50m, exp_samples: []}
