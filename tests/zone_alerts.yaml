# Tests of the alert for replication through the bucket, in the format of `promtool test rules`.
rule_files: [../helm/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a lasting outage fires; a short one, a few slow objects and an idle broker do not
    interval: 1m
    input_series:
      - {series: 'weir_replication_bytes_total{job="weir",instance="down",path="fallback"}', values: 0+100x20}
      - {series: 'weir_replication_bytes_total{job="weir",instance="short",path="fallback"}', values: 0x14 0+100x5}
      - {series: 'weir_replication_bytes_total{job="weir",instance="few",path="fallback"}', values: 0+5x20}
      - {series: 'weir_replication_bytes_total{job="weir",instance="few",path="bucket"}', values: 0+95x20}
      - {series: 'weir_replication_bytes_total{job="weir",instance="idle",path="fallback"}', values: 7x20}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="ReplicationBypassesBucket",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="down"}', value: 1}]
