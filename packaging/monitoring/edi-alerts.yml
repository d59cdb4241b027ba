# Alerting rules for Prometheus, for relays with AS2 or AS4 partners, and for receivers.
groups:
  - name: storybus-edi
    rules:
      - alert: StorybusReceiptOverdue
        expr: storybus_sender_overdue_receipts > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} MDNs of {{ $labels.target }} are overdue"
          runbook: docs/edi.md#receive-asynchronous-mdns

      - alert: StorybusAcknowledgmentOverdue
        expr: storybus_sender_overdue_acknowledgments > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} acknowledgments of {{ $labels.target }} are overdue"
          runbook: docs/edi-operate.md#match-acknowledgments

      - alert: StorybusCertificateExpires
        expr: >-
          storybus_sender_certificate_expiry_timestamp_seconds - time() < 30 * 86400
          or storybus_receiver_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate for {{ $labels.target }} has expired or expires within 30 days"
          runbook: docs/edi-operate.md#change-a-certificate

      - alert: StorybusTlsNeedsRenewal
        expr: storybus_sender_tls_needs_renewal == 1 or storybus_receiver_tls_needs_renewal == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} needs renewal, or its renewal has failed; read the log before a restart"
          runbook: docs/operating.md#tls

      - alert: StorybusDeliveryContradicted
        expr: increase(storybus_sender_receipts_total{result="as2.contradicted"}[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A partner reports an error for a delivered message; the log of {{ $labels.instance }} names it"
          runbook: docs/edi-reference.md#rules

      - alert: StorybusDocumentRejected
        expr: storybus_sender_rejected_messages > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has rejected {{ $value }} delivered messages"
          runbook: docs/edi-operate.md#match-acknowledgments

      - alert: StorybusRejectionUnmatched
        expr: storybus_sender_unmatched_rejections > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} rejections match no message, so an invoice that looks accepted may stay unpaid"
          runbook: docs/edi-operate.md#match-acknowledgments

      - alert: StorybusFileHeld
        expr: storybus_receiver_held_files > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} files of the receiver {{ $labels.instance }} wait for a decision"
          runbook: docs/edi-receive.md#decide-on-a-held-file

      # As StorybusRelayDown in sender-alerts.yml.
      - alert: StorybusReceiverDown
        expr: >-
          up{job="storybus-receiver"} == 0
          or (up == 0 and on (job, instance) last_over_time(storybus_receiver_held_files[7d]))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The receiver {{ $labels.instance }} does not answer, so partners may not be able to deliver"
          runbook: docs/edi-operate.md#monitor

      - alert: StorybusReceiverFails
        expr: increase(storybus_receiver_messages_total{outcome="failed"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The receiver {{ $labels.instance }} cannot store messages of {{ $labels.target }}; its log says why"
          runbook: docs/edi-reference.md#the-receiver

      # The empty target has the requests of strangers.
      - alert: StorybusReceiverRejects
        expr: increase(storybus_receiver_messages_total{outcome="rejected",target!=""}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The receiver {{ $labels.instance }} has rejected messages of {{ $labels.target }}; its log says why"
          runbook: docs/edi-receive.md#the-receiver-rejects-a-partners-messages
