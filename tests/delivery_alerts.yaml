# Tests of the alerts for deliveries, in the format of `promtool test rules`. tests/tiered_storage/operations.rs runs them.
rule_files: [../helm/files/alerts.yaml]
evaluation_interval: 5m
tests:
  - name: a delivery that stays stopped or without a worker alerts, also if the dispatcher moves
    interval: 5m
    input_series:
      - {series: 'weir_delivery_state{job="weir",instance="a",delivery="stopped",state="stopped"}', values: 0 0 1 stale}
      - {series: 'weir_delivery_state{job="weir",instance="b",delivery="stopped",state="stopped"}', values: _ _ _ 1}
      - {series: 'weir_delivery_state{job="weir",instance="a",delivery="waiting",state="waiting"}', values: 1x3}
      - {series: 'weir_delivery_state{job="weir",instance="a",delivery="short",state="stopped"}', values: 0 0 0 1}
      - {series: 'weir_delivery_state{job="weir",instance="a",delivery="paused",state="paused"}', values: 1x3}
    promql_expr_test:
      - expr: count by (delivery) (ALERTS{alertname="DeliveryStopped",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{delivery="stopped"}', value: 1}, {labels: '{delivery="waiting"}', value: 1}]

  - name: the age counts from the end of the interval, and the group of a delivery does not alert as a consumer
    interval: 5m
    input_series:
      - {series: 'weir_delivery_oldest_undelivered_age_seconds{job="weir",delivery="behind"}', values: 3000x4}
      - {series: 'weir_delivery_interval_seconds{job="weir",delivery="behind"}', values: 60x4}
      - {series: 'weir_delivery_oldest_undelivered_age_seconds{job="weir",delivery="hourly"}', values: 3000x4}
      - {series: 'weir_delivery_interval_seconds{job="weir",delivery="hourly"}', values: 3600x4}
      - {series: 'weir_consumergroup_lag_seconds{job="weir",consumergroup="weir.delivery.hourly"}', values: 3000x4}
      - {series: 'weir_consumergroup_lag_seconds{job="weir",consumergroup="weir-delivery-app"}', values: 3000x4}
    promql_expr_test:
      - expr: count by (delivery, consumergroup) (ALERTS{alertname=~"DeliveryBehind|ConsumerBehind",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{delivery="behind"}', value: 1}, {labels: '{consumergroup="weir-delivery-app"}', value: 1}]

  - name: new dead letters and lost offsets alert, also in the first sample, and old ones do not
    interval: 5m
    input_series:
      - {series: 'weir_delivery_dead_letters_total{job="weir",delivery="rises"}', values: 0x20 3x4}
      - {series: 'weir_delivery_dead_letters_total{job="weir",delivery="first"}', values: _x20 3x4}
      - {series: 'weir_delivery_dead_letters_total{job="weir",delivery="old"}', values: 3x24}
      - {series: 'weir_delivery_lost_offsets_total{job="weir",delivery="rises"}', values: 0x20 3x4}
      - {series: 'weir_delivery_lost_offsets_total{job="weir",delivery="first"}', values: _x20 3x4}
      - {series: 'weir_delivery_lost_offsets_total{job="weir",delivery="old"}', values: 3x24}
      - {series: 'weir_delivery_lost_offsets_total{job="weir",delivery="none"}', values: _x20 0x4}
    promql_expr_test:
      - expr: count by (delivery) (ALERTS{alertname=~"DeliveryHasDeadLetters|DeliveryLostRecords",alertstate="firing"})
        eval_time: 2h
        exp_samples: [{labels: '{delivery="rises"}', value: 2}, {labels: '{delivery="first"}', value: 2}]

  - name: problems alert for as long as they last
    interval: 5m
    input_series:
      - {series: 'weir_delivery_waiting_dead_letters{job="weir",delivery="lasts"}', values: 1x24}
      - {series: 'weir_delivery_waiting_dead_letters{job="weir",delivery="ended"}', values: 1x20 0x4}
      - {series: 'weir_delivery_mostly_rejected{job="weir",delivery="lasts"}', values: 1x24}
      - {series: 'weir_delivery_mostly_rejected{job="weir",delivery="ended"}', values: 1x20 0x4}
      - {series: 'weir_delivery_maintenance_failing{job="weir",delivery="lasts"}', values: 1x24}
      - {series: 'weir_delivery_maintenance_failing{job="weir",delivery="ended"}', values: 1x20 0x4}
    promql_expr_test:
      - expr: count by (delivery) (ALERTS{alertname=~"Delivery.*",alertstate="firing"})
        eval_time: 2h
        exp_samples: [{labels: '{delivery="lasts"}', value: 3}]
