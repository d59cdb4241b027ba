# For `promtool test rules`: a stopped relay or receiver raises an alert, and no other target does.
# So does a TLS certificate that needs renewal.
rule_files: [../monitoring/sender-alerts.yml, ../monitoring/edi-alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="own",instance="relay"}', values: 1+0x9 0+0x200}
      - {series: 'storybus_sender_healthy{job="own",instance="relay"}', values: 1+0x9 stale}
      - {series: 'up{job="own",instance="receiver"}', values: 1+0x9 0+0x200}
      - {series: 'storybus_receiver_held_files{job="own",instance="receiver"}', values: 0+0x9 stale}
      # These have never answered.
      - {series: 'up{job="storybus-relay",instance="new"}', values: 0+0x210}
      - {series: 'up{job="storybus-receiver",instance="new"}', values: 0+0x210}
      - {series: 'up{job="own",instance="another program"}', values: 1+0x9 0+0x200}
      - {series: 'up{job="storybus-relay",instance="restarted"}', values: 1+0x9 0 0 0 1+0x200}
      - {series: 'storybus_sender_healthy{job="storybus-relay",instance="restarted"}', values: 1+0x9 stale _ _ 1+0x200}
      - {series: 'up{job="storybus-relay",instance="removed"}', values: 1+0x9 0 0 stale}
      - {series: 'storybus_sender_healthy{job="storybus-relay",instance="removed"}', values: 1+0x9 stale}
    promql_expr_test:
      - expr: count by (alertname, instance) (last_over_time(ALERTS{alertstate="firing"}[4h]))
        eval_time: 200m
        exp_samples: &stopped
          - {labels: '{alertname="StorybusRelayDown",instance="relay"}', value: 1}
          - {labels: '{alertname="StorybusRelayDown",instance="new"}', value: 1}
          - {labels: '{alertname="StorybusReceiverDown",instance="receiver"}', value: 1}
          - {labels: '{alertname="StorybusReceiverDown",instance="new"}', value: 1}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 200m
        exp_samples: *stopped
  - interval: 1m
    input_series:
      - {series: 'storybus_sender_tls_needs_renewal{instance="relay"}', values: 0 1+0x9}
      - {series: 'storybus_receiver_tls_needs_renewal{instance="receiver"}', values: 0 1+0x9}
      # The key was written a minute after its certificate.
      - {series: 'storybus_receiver_tls_needs_renewal{instance="slow"}', values: 0 1 1 0+0x7}
    promql_expr_test:
      - expr: count by (alertname, instance) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="StorybusTlsNeedsRenewal",instance="relay"}', value: 1}
          - {labels: '{alertname="StorybusTlsNeedsRenewal",instance="receiver"}', value: 1}
  - interval: 1m
    input_series:
      - {series: 'storybus_sender_attempts_total{target="down",outcome="network_error"}', values: 0+1x60}
      - {series: 'storybus_sender_attempts_total{target="once",outcome="refused"}', values: 0 0 1+0x58}
      # A bad message among good ones, which come every ten minutes.
      - {series: 'storybus_sender_attempts_total{target="busy",outcome="refused"}', values: 0+1x60}
      - {series: 'storybus_sender_attempts_total{target="busy",outcome="accepted"}', values: 0+0x9 1+0x9 2+0x9 3+0x9 4+0x9 5+0x10}
      - {series: 'storybus_sender_attempts_total{target="back",outcome="refused"}', values: 0+1x40 40+0x19}
      - {series: 'storybus_sender_attempts_total{target="back",outcome="accepted"}', values: 0+0x40 1+0x19}
      # These make no attempts: the relay probes them, or waits.
      - {series: 'storybus_sender_unreachable{target="probed"}', values: 1+0x60}
      - {series: 'storybus_sender_outbox_messages{target="probed",state="pending"}', values: 8+0x60}
      - {series: 'storybus_sender_unreachable{target="parked"}', values: 1+0x60}
      - {series: 'storybus_sender_outbox_messages{target="parked",state="pending"}', values: 0+0x60}
    promql_expr_test:
      - expr: count by (alertname, target) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 60m
        exp_samples:
          - &down {labels: '{alertname="StorybusTargetFails",target="down"}', value: 1}
          - &probed {labels: '{alertname="StorybusTargetFails",target="probed"}', value: 1}
          - {labels: '{alertname="StorybusTargetFails",target="back"}', value: 1}
      - expr: count by (alertname, target) (ALERTS{alertstate="firing"})
        eval_time: 42m
        exp_samples: [*down, *probed]
  - interval: 1m
    input_series:
      - {series: 'storybus_sender_spool_unsent_files_total{target="later"}', values: 0+0x69 1+0x130}
      - {series: 'storybus_sender_spool_unsent_files_total{target="at the start"}', values: _x70 1+0x130}
      - {series: 'storybus_sender_spool_unsent_files_total{target="never"}', values: _x70 0+0x130}
      - {series: 'storybus_sender_table_rows_total{instance="bad row",state="not_enqueued"}', values: 0+0x69 1+0x130}
      - {series: 'storybus_sender_table_rows_total{instance="busy",state="not_enqueued"}', values: 0+0x200}
      - {series: 'storybus_sender_table_rows_total{instance="busy",state="delivered"}', values: 0+9x200}
      - {series: 'storybus_sender_saves_total{instance="bad save",state="not_enqueued"}', values: 0+0x69 1+0x130}
      - {series: 'storybus_sender_saves_total{instance="first save",state="refused"}', values: _x70 1+0x130}
      - {series: 'storybus_sender_saves_total{instance="busy",state="unchanged"}', values: 0+9x200}
      - {series: 'storybus_sender_saves_ended_last_snapshot_total{instance="bad kill"}', values: 0+0x69 1+0x130}
      - {series: 'storybus_sender_saves_ended_last_snapshot_total{instance="busy"}', values: 0+0x200}
      - {series: 'storybus_sender_spool_stray_files{instance="typo"}', values: 0+0x69 2+0x30 0+0x100}
      - {series: 'storybus_sender_spool_stray_files{instance="passing"}', values: 0+0x69 1 1 0+0x130}
      - {series: 'storybus_receiver_messages_total{target="acme",outcome="rejected"}', values: 0+0x69 5+0x130}
      - {series: 'storybus_receiver_messages_total{target="",outcome="rejected"}', values: 0+1x200}
      - {series: 'storybus_receiver_messages_total{target="fine",outcome="new"}', values: 0+1x200}
    promql_expr_test:
      - expr: count by (alertname, target, instance) (last_over_time(ALERTS{alertstate="firing"}[4h]))
        eval_time: 200m
        exp_samples:
          - {labels: '{alertname="StorybusSpoolFileFailed",target="later"}', value: 1}
          - {labels: '{alertname="StorybusSpoolFileFailed",target="at the start"}', value: 1}
          - {labels: '{alertname="StorybusTableRowFailed",instance="bad row"}', value: 1}
          - {labels: '{alertname="StorybusSaveFailed",instance="bad save"}', value: 1}
          - {labels: '{alertname="StorybusSaveFailed",instance="first save"}', value: 1}
          - {labels: '{alertname="StorybusSaveFailed",instance="bad kill"}', value: 1}
          - {labels: '{alertname="StorybusSpoolFileStray",instance="typo"}', value: 1}
          - {labels: '{alertname="StorybusReceiverRejects",target="acme"}', value: 1}
      - {expr: ALERTS, eval_time: 135m, exp_samples: []}
