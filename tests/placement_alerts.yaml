# Tests of the balancer's alerts, in the format of `promtool test rules`. tests/tiered_storage/operations.rs runs them.
rule_files: [../helm/files/alerts.yaml]
evaluation_interval: 5m
tests:
  - name: each alert waits for its time, also if the balancer moves to another broker
    interval: 5m
    input_series:
      - {series: 'up{job="weir",instance="a"}', values: 1x80}
      - {series: 'weir_balancer_healing_blocked{job="weir",instance="a"}', values: 1 0x80}
      - {series: 'weir_balancer_healing_blocked{job="weir",instance="b"}', values: 0 1 0x80}
      - {series: 'weir_balancer_rack_violations{job="weir",instance="a"}', values: 3x80}
      - {series: 'weir_balancer_skew_percent{job="weir",instance="a"}', values: 60x80}
      - {series: 'weir_balancer_slow_brokers{job="weir",instance="a"}', values: 1x80}
    promql_expr_test:
      - expr: &firing count by (alertname) (ALERTS{alertname=~"Healing.*|Rack.*|BrokersSkewed|BrokerSlow",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="HealingBlocked"}', value: 1}]
      - expr: *firing
        eval_time: 6h
        exp_samples:
          - {labels: '{alertname="RackPlacementBroken"}', value: 1}
          - {labels: '{alertname="BrokersSkewed"}', value: 1}
          - {labels: '{alertname="BrokerSlow"}', value: 1}
