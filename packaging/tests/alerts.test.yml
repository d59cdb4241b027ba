# For `promtool test rules`: a backlog raises an alert with names, unless its consumer is paused.
rule_files: [../monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'storybus_queue_oldest_seconds{consumer="c1"}', values: 0+60x20}
      - {series: 'storybus_queue_oldest_seconds{consumer="c2"}', values: 0+60x20}
      - {series: 'storybus_queue_oldest_seconds{consumer="c3"}', values: 86400+60x20}
      - {series: 'storybus_consumer_paused{consumer="c1"}', values: 0+0x20}
      - {series: 'storybus_consumer_paused{consumer="c2"}', values: 1+0x20}
      - {series: 'storybus_consumer_disabled{consumer="c3"}', values: 1+0x20}
      - {series: 'storybus_consumer_info{consumer="c1",name="web"}', values: 1+0x20}
      - {series: 'storybus_consumer_info{consumer="c2",name="print"}', values: 1+0x20}
      - {series: 'storybus_consumer_info{consumer="c3",name="radio"}', values: 1+0x20}
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="StorybusConsumerStalled",name="web"}', value: 1}
          - {labels: '{alertname="StorybusConsumerLeftOff",name="radio"}', value: 1}
  # So does an endpoint that takes nothing, if messages wait for it.
  - interval: 1m
    input_series:
      - {series: 'storybus_push_endpoint_state{consumer="c1",state="paused"}', values: 1+0x5}
      - {series: 'storybus_push_endpoint_state{consumer="c2",state="paused"}', values: 0+0x5}
      - {series: 'storybus_push_endpoint_state{consumer="c3",state="gone"}', values: 1+0x5}
      - {series: 'storybus_queue_oldest_seconds{consumer="c1"}', values: 1+60x5}
      - {series: 'storybus_queue_oldest_seconds{consumer="c2"}', values: 1+60x5}
      - {series: 'storybus_queue_oldest_seconds{consumer="c3"}', values: 0+0x5}
      - {series: 'storybus_consumer_info{consumer="c1",name="web"}', values: 1+0x5}
      - {series: 'storybus_consumer_info{consumer="c2",name="print"}', values: 1+0x5}
      - {series: 'storybus_consumer_info{consumer="c3",name="radio"}', values: 1+0x5}
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="StorybusPushEndpointDown",name="web"}', value: 1}
