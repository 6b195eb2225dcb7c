# Tests of the alerts for mirrors and pairs, in the format of `promtool test rules`. tests/tiered_storage/operations.rs runs them.
rule_files: [../helm/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a growing or unknown loss alerts, and a short one does not
    interval: 1m
    input_series:
      - {series: 'weir_mirror_possible_loss_seconds{job="weir",mirror="cut"}', values: 1+60x10}
      - {series: 'weir_mirror_possible_loss_seconds{job="weir",mirror="unknown"}', values: Inf Inf Inf Inf Inf}
      - {series: 'weir_mirror_possible_loss_seconds{job="weir",mirror="restarted"}', values: 1 1 1 1 Inf}
    promql_expr_test:
      - expr: count by (mirror) (ALERTS{alertname="MirrorBehind",alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{mirror="cut"}', value: 1}, {labels: '{mirror="unknown"}', value: 1}]
  - name: only a pair that needs an operator alerts
    interval: 1m
    input_series:
      - {series: 'weir_pair_state{job="weir",mirror="a",state="standby"}', values: 1x10}
      - {series: 'weir_pair_partner_silent_seconds{job="weir",mirror="a"}', values: 1x10}
      - {series: 'weir_pair_state{job="weir",mirror="b",state="deposed"}', values: 1x10}
      - {series: 'weir_pair_unconfirmed{job="weir",mirror="c"}', values: 1x10}
      - {series: 'weir_pair_partner_silent_seconds{job="weir",mirror="c"}', values: 0+60x10}
      - {series: 'weir_mirror_incomplete{job="weir",mirror="d"}', values: 1x10}
    promql_expr_test:
      - expr: count by (mirror) (ALERTS{alertname=~"Pair.*|Mirror.*",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{mirror="b"}', value: 1}
          - {labels: '{mirror="c"}', value: 2}
          - {labels: '{mirror="d"}', value: 1}
