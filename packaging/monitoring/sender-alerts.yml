# Alerting rules for Prometheus, for every relay.
groups:
  - name: storybus-sender
    rules:
      # All other rules need the relay's own metrics. In a job of another name, those that it had
      # within a week show that a target is a relay.
      - alert: StorybusRelayDown
        expr: >-
          up{job="storybus-relay"} == 0
          or (up == 0 and on (job, instance) last_over_time(storybus_sender_healthy[7d]))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The relay {{ $labels.instance }} does not answer, so its outbox may not be sent"
          runbook: docs/sender-operate.md#monitor-a-relay

      - alert: StorybusRelayUnhealthy
        expr: storybus_sender_healthy == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The relay {{ $labels.instance }} cannot send; its /healthz says why"
          runbook: docs/sender-operate.md#monitor-a-relay

      - alert: StorybusOutboxLate
        expr: storybus_sender_oldest_pending_seconds > 3600
        labels: {severity: warning}
        annotations:
          summary: "A message has been pending for more than an hour"
          runbook: docs/sender-operate.md#a-relay-sends-nothing

      # One failure counts for 20 minutes, so it alone does not fire. A relay that probes a target, or
      # waits as Retry-After asks, may make no attempt for longer than that: the gauge covers this time.
      - alert: StorybusTargetFails
        expr: >-
          (sum without (outcome, rule) (increase(storybus_sender_attempts_total{outcome!~"accepted|duplicate"}[20m])) > 0
          or (storybus_sender_unreachable == 1
          and ignoring (state) storybus_sender_outbox_messages{state="pending"} > 0))
          unless sum without (outcome, rule) (increase(storybus_sender_attempts_total{outcome=~"accepted|duplicate"}[20m])) > 0
        for: 25m
        labels: {severity: warning}
        annotations:
          summary: "Every attempt to send to {{ $labels.target }} fails"
          runbook: docs/sender-operate.md#every-attempt-for-a-target-fails

      - alert: StorybusOutboxParked
        expr: storybus_sender_outbox_messages{state="parked"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} messages for {{ $labels.target }} wait for an operator"
          runbook: docs/sender-operate.md#settle-a-message-in-doubt

      # The counter appears with its first refusal, which increase() does not see.
      - alert: StorybusOutboxRefused
        expr: >-
          increase(storybus_sender_messages_total{state="refused"}[1h]) > 0
          or (storybus_sender_messages_total{state="refused"} > 0
          unless storybus_sender_messages_total{state="refused"} offset 1h)
          or delta(storybus_sender_outbox_messages{state="refused"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Messages for {{ $labels.target }} were refused or dropped, and will never be sent"
          runbook: docs/sender-operate.md#an-outbox-has-given-up-a-message

      # The second line sees a file that has failed before the first scrape.
      - alert: StorybusSpoolFileFailed
        expr: >-
          increase(storybus_sender_spool_unsent_files_total[1h]) > 0
          or (storybus_sender_spool_unsent_files_total > 0 unless storybus_sender_spool_unsent_files_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "A file for {{ $labels.target }} is in failed/, and the outbox does not have its content"
          runbook: docs/sender-operate.md#a-file-of-a-spool-has-failed

      - alert: StorybusTableRowFailed
        expr: >-
          increase(storybus_sender_table_rows_total{state="not_enqueued"}[1h]) > 0
          or (storybus_sender_table_rows_total{state="not_enqueued"} > 0
            unless storybus_sender_table_rows_total{state="not_enqueued"} offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "The relay {{ $labels.instance }} could not enqueue a row of storybus_outgoing; its log names the row"
          runbook: docs/mysql.md#a-row-was-not-enqueued

      # The last two lines see a save that has failed before the first scrape.
      - alert: StorybusSaveFailed
        expr: >-
          increase(storybus_sender_saves_total{state=~"not_enqueued|refused"}[1h]) > 0
          or increase(storybus_sender_saves_ended_last_snapshot_total[1h]) > 0
          or (storybus_sender_saves_total{state=~"not_enqueued|refused"} > 0 unless storybus_sender_saves_total offset 1h)
          or (storybus_sender_saves_ended_last_snapshot_total > 0 unless storybus_sender_saves_ended_last_snapshot_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "The relay {{ $labels.instance }} could not send the state of a saved story; its log names the story"
          runbook: docs/saves.md#a-save-has-failed

      - alert: StorybusSpoolFileStray
        expr: storybus_sender_spool_stray_files > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The relay {{ $labels.instance }} does not take {{ $value }} files of its partners' spool; its log names them"
          runbook: docs/edi-folders.md#a-file-is-in-no-partners-folder
