# Alerting rules for Prometheus. StorybusDown expects a scrape job named storybus.
groups:
  - name: storybus
    rules:
      - alert: StorybusDown
        expr: up{job="storybus"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The bus at {{ $labels.instance }} does not answer, or /metrics refuses Prometheus, which needs a login from another machine or container"
          runbook: docs/machine-faults.md#the-bus-fails-or-exits

      - alert: StorybusHeld
        expr: storybus_held == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The bus at {{ $labels.instance }} is held after a restore, and serves no producer or consumer until an admin resumes it"
          runbook: docs/backups.md#after-a-restore

      - alert: StorybusConsumerStalled
        expr: |
          (storybus_queue_oldest_seconds > 300
            unless storybus_consumer_paused == 1 unless storybus_consumer_disabled == 1
            unless on (job, instance) storybus_held == 1)
          * on (job, instance, consumer) group_left (name, workspace) storybus_consumer_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} in {{ $labels.workspace }} has a message that has waited for {{ $value | humanizeDuration }}"
          runbook: docs/troubleshooting.md#a-consumer-is-stalled

      - alert: StorybusConsumerLeftOff
        expr: |
          (storybus_queue_oldest_seconds > 86400
            and (storybus_consumer_paused == 1 or storybus_consumer_disabled == 1))
          * on (job, instance, consumer) group_left (name, workspace) storybus_consumer_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} in {{ $labels.workspace }} is paused or disabled, and its messages have waited for a day"
          runbook: docs/troubleshooting.md#a-consumer-is-stalled

      - alert: StorybusMessagesExpireSoon
        expr: |
          (storybus_queue_oldest_seconds > 12 * 86400)
          * on (job, instance, consumer) group_left (name, workspace) storybus_consumer_info
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} in {{ $labels.workspace }} has messages that expire within two days"
          runbook: docs/troubleshooting.md#a-consumer-is-stalled

      - alert: StorybusPushEndpointDown
        expr: |
          (storybus_push_endpoint_state{state=~"paused|gone"} == 1
            and ignoring (state) storybus_queue_oldest_seconds > 0
            unless ignoring (state) storybus_consumer_paused == 1
            unless ignoring (state) storybus_consumer_disabled == 1)
          * on (job, instance, consumer) group_left (name, workspace) storybus_consumer_info
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The push endpoint of {{ $labels.name }} in {{ $labels.workspace }} takes no messages ({{ $labels.state }})"
          runbook: docs/push.md#see-the-attempts-and-free-a-story

      - alert: StorybusDeadLetters
        expr: |
          (storybus_queue_messages{state="dead_lettered"} > 0)
          * on (job, instance, consumer) group_left (name, workspace) storybus_consumer_info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} in {{ $labels.workspace }} has {{ $value }} dead letters"
          runbook: docs/redeliver.md#return-dead-letters

      - alert: StorybusDeadLettersExpired
        expr: |
          (storybus_queue_expired_dead_letters > 0)
          * on (job, instance, consumer) group_left (name, workspace) storybus_consumer_info
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} dead letters of {{ $labels.name }} in {{ $labels.workspace }} have expired"
          runbook: docs/redeliver.md#deliver-messages-again

      - alert: StorybusProducerRefused
        expr: |
          (storybus_producer_refusals >= 3)
          * on (job, instance, producer) group_left (name, workspace) storybus_producer_info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last {{ $value }} messages of {{ $labels.name }} in {{ $labels.workspace }} were refused"
          runbook: docs/troubleshooting.md#a-producer-cannot-publish

      # The second line adds no names, for a producer that a scrape has left out.
      - alert: StorybusKillRefused
        expr: |
          (storybus_refused_kills > 0) * on (job, instance, producer) group_left (name, workspace) storybus_producer_info
          or on (job, instance, producer) storybus_refused_kills > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Stories in {{ $labels.workspace }} are still live after a kill of {{ $labels.name }} was refused ({{ $value }}); storybus status names them"
          runbook: docs/troubleshooting.md#a-kill-was-refused

      - alert: StorybusTakedownMissing
        expr: |
          (storybus_takedowns_missing > 0) * on (job, instance, consumer) group_left (name, workspace) storybus_consumer_info
          or on (job, instance, consumer) storybus_takedowns_missing > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} in {{ $labels.workspace }} may still show stories that were killed or spiked ({{ $value }}); storybus status names them"
          runbook: docs/troubleshooting.md#a-takedown-is-missing

      - alert: StorybusCertificateExpiring
        expr: storybus_certificate_expiring == 1 or storybus_certificate_renewal_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of the bus at {{ $labels.instance }} needs renewal, or its renewal has failed; read the log before a restart"
          runbook: docs/operating.md#tls

      - alert: StorybusBackupOverdue
        expr: storybus_backup_overdue == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The bus at {{ $labels.instance }} had backups, and no longer gets them"
          runbook: docs/operating.md#backup-restore-check

      - alert: StorybusPublicationsFail
        expr: increase(storybus_publications_failed_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The bus at {{ $labels.instance }} fails to publish messages"
          runbook: docs/machine-faults.md#the-bus-fails-or-exits

      - alert: StorybusServerErrors
        expr: |
          sum by (job, instance) (rate(storybus_requests_total{status=~"5.."}[5m])) > 0
          unless on (job, instance) storybus_held == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The bus at {{ $labels.instance }} keeps answering with 5xx"
          runbook: docs/machine-faults.md#the-bus-fails-or-exits

      - alert: StorybusDiskLow
        expr: |
          storybus_disk_available_bytes < 2 ^ 30
          or predict_linear(storybus_disk_available_bytes[6h], 86400) < 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "The bus at {{ $labels.instance }} has less than 1 GiB of disk space, or runs out within a day"
          runbook: docs/machine-faults.md#the-bus-fails-or-exits

      - alert: StorybusDamagedData
        expr: increase(storybus_damaged_reads_total[1h]) > 0 or storybus_bad_pages_total > 0
        labels: {severity: critical}
        annotations:
          summary: "The bus at {{ $labels.instance }} has found damaged data on its disk"
          runbook: docs/machine-faults.md#damaged-data

      - alert: StorybusStoreFailing
        expr: max_over_time(storybus_store_failures[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The store of the bus at {{ $labels.instance }} has a failing task or has lost a file"
          runbook: docs/machine-faults.md#the-bus-fails-or-exits

      - alert: StorybusMessagesExpired
        expr: increase(storybus_expired_messages_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Messages have expired in a queue of the bus at {{ $labels.instance }}; its log names the consumer"
          runbook: docs/redeliver.md#deliver-messages-again

      - alert: StorybusPanics
        expr: increase(storybus_panics_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The bus at {{ $labels.instance }} had an internal fault; please report it with the log"

      - alert: StorybusLoginFailures
        expr: increase(storybus_login_failures_total[10m]) > 100
        labels: {severity: warning}
        annotations:
          summary: "The bus at {{ $labels.instance }} sees many wrong secrets; its log names the clients"

      - alert: StorybusConnectionsRefused
        expr: increase(storybus_connections_refused_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The bus at {{ $labels.instance }} refuses connections; raise --connections"

      - alert: StorybusLogLinesDropped
        expr: increase(storybus_log_lines_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The reader of the log of {{ $labels.instance }} is too slow"

      - alert: StorybusQueueMetricsIncomplete
        expr: storybus_queue_metrics_complete == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The bus at {{ $labels.instance }} does not report every consumer and producer; use storybus status"
