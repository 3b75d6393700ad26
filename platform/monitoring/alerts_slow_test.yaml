# Tests for slow alerts, with hourly samples. See alerts_test.yaml.

rule_files: [alerts.yaml]
evaluation_interval: 1h

tests:
  - name: "Scrubber: node a ended a cycle on the first day and none since, b none ever, c one each week"
    interval: 1h
    input_series:
      - {series: 'rucket_scrub_last_cycle_completed_timestamp_seconds{region="eu", node="a"}', values: "86400x400"}
      - {series: 'rucket_scrub_last_cycle_completed_timestamp_seconds{region="eu", node="b"}', values: "0x400"}
      - {series: 'rucket_scrub_last_cycle_completed_timestamp_seconds{region="eu", node="c"}', values: "86400x167 604800x167 1209600x64"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13d
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 16d
        exp_samples:
          - {labels: '{alertname="RucketScrubLate"}', value: 2}
  - name: "Fragments: blobs that are written anew within hours are no reason to wake anybody"
    interval: 1h
    input_series:
      - {series: 'rucket_repair_unfit_blobs{region="eu", node="a"}', values: "0 900 500 100 0x20"}
      - {series: 'rucket_repair_unfit_blobs{region="us", node="u"}', values: "0 900x10 0x10"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5h
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10h
        exp_samples:
          - {labels: '{alertname="RucketFragmentsUnfit"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13h
        exp_samples: []
