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
  # A held bus has one alert, however long its messages wait.
  - interval: 1m
    input_series:
      - {series: 'storybus_held{job="storybus"}', values: 1+0x20}
      - {series: 'storybus_queue_oldest_seconds{job="storybus",consumer="c1"}', values: 0+60x20}
      - {series: 'storybus_consumer_info{job="storybus",consumer="c1",name="web"}', values: 1+0x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="StorybusHeld"}', value: 1}
  # An endpoint that takes nothing has an alert, if messages wait for it.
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
  # Refusals that persist, a certificate that ends, backups that stop, and dead letters that have expired.
  - interval: 1m
    input_series:
      - {series: 'storybus_producer_refusals{producer="p1"}', values: 40+0x15}
      - {series: 'storybus_producer_info{producer="p1",name="wire"}', values: 1+0x15}
      - {series: 'storybus_certificate_expiring', values: 1+0x15}
      - {series: 'storybus_backup_overdue', values: 1+0x15}
      - {series: 'storybus_queue_expired_dead_letters{consumer="c1"}', values: 10+0x15}
      - {series: 'storybus_consumer_info{consumer="c1",name="web"}', values: 1+0x15}
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="StorybusProducerRefused",name="wire"}', value: 1}
          - {labels: '{alertname="StorybusCertificateExpiring"}', value: 1}
          - {labels: '{alertname="StorybusBackupOverdue"}', value: 1}
          - {labels: '{alertname="StorybusDeadLettersExpired",name="web"}', value: 1}
  # A renewal that stays broken fires. A certificate whose key is written a moment later does not.
  - interval: 1m
    input_series:
      - {series: 'storybus_certificate_expiring{instance="broken"}', values: 0+0x10}
      - {series: 'storybus_certificate_renewal_failed{instance="broken"}', values: 0 1+0x9}
      - {series: 'storybus_certificate_expiring{instance="slow"}', values: 0+0x10}
      - {series: 'storybus_certificate_renewal_failed{instance="slow"}', values: 0 1 1 0+0x7}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="StorybusCertificateExpiring",instance="broken"}', value: 1}
  # An ordinary day fires nothing: a typo that stays, typos that are corrected, a short backlog.
  - interval: 1m
    input_series:
      - {series: 'storybus_producer_refusals{producer="p1"}', values: 0 1+0x59}
      - {series: 'storybus_producer_refusals{producer="p2"}', values: 0 1 2 3 5+0x6 0 0 4+0x8 0+0x40}
      - {series: 'storybus_producer_info{producer="p1",name="wire"}', values: 1+0x60}
      - {series: 'storybus_producer_info{producer="p2",name="desk"}', values: 1+0x60}
      - {series: 'storybus_requests_total{status="400"}', values: 0+1x60}
      - {series: 'storybus_requests_total{status="409"}', values: 0+2x60}
      - {series: 'storybus_requests_total{status="503"}', values: 0+0x20 3+0x40}
      - {series: 'storybus_queue_oldest_seconds{consumer="c1"}', values: 0+60x4 0+0x55}
      - {series: 'storybus_queue_expired_dead_letters{consumer="c1"}', values: 0+0x60}
      - {series: 'storybus_consumer_info{consumer="c1",name="web"}', values: 1+0x60}
      - {series: 'storybus_certificate_expiring', values: 0+0x60}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 1h
        exp_samples: []
  # A missing takedown fires even for a paused consumer. One that a redrive brings at once does not.
  - interval: 1m
    input_series:
      - {series: 'storybus_takedowns_missing{consumer="c1"}', values: 0 1 1 1}
      - {series: 'storybus_takedowns_missing{consumer="c2"}', values: 0 1 0 0}
      - {series: 'storybus_consumer_paused{consumer="c1"}', values: 1+0x3}
      - {series: 'storybus_consumer_info{consumer="c1",name="site",workspace="news"}', values: 1+0x3}
    promql_expr_test:
      - expr: count by (consumer, name) (ALERTS{alertname="StorybusTakedownMissing",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{consumer="c1",name="site"}', value: 1}
  # One refused kill is enough, also of a producer without names. One that is sent again at once is not.
  - interval: 1m
    input_series:
      - {series: 'storybus_refused_kills{producer="p1"}', values: 0 1 1 1}
      - {series: 'storybus_refused_kills{producer="p2"}', values: 0 1 0 0}
      - {series: 'storybus_refused_kills{producer="p3"}', values: 0 2 2 2}
      - {series: 'storybus_producer_info{producer="p1",name="desk",workspace="news"}', values: 1+0x3}
      - {series: 'storybus_producer_info{producer="p2",name="wire",workspace="news"}', values: 1+0x3}
    promql_expr_test:
      - expr: count by (producer, name) (ALERTS{alertname="StorybusKillRefused",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{producer="p1",name="desk"}', value: 1}
          - {labels: '{producer="p3"}', value: 1}
