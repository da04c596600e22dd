# Prometheus alerting rules for outboxes: rule_files: [walrelay-outbox.yaml].
groups:
  - name: walrelay-outbox
    rules:
      - alert: WalrelayOutboxPending
        # Rows are marked or deleted within a second of their commit. Minutes mean that walrelay, Kafka or marking is
        # stalled, or that dead letters need attention.
        expr: walrelay_outbox_oldest_pending_seconds > 300
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The oldest row of outbox {{ $labels.table }} has been pending for {{ $value | humanizeDuration }}"
          description: >-
            It is neither marked nor deleted. If only marking fails, its event is in Kafka already.
            Check /status and the log for Kafka or marking errors, and check
            dead letters: walrelay_records_total{outcome="dead_lettered"}. Nothing is lost: the slot keeps the WAL.
            Rows skipped by snapshot: none stay pending until you mark them by hand.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayoutboxpending

      - alert: WalrelayOutboxGrows
        expr: walrelay_outbox_pending_rows > 10000 and deriv(walrelay_outbox_pending_rows[15m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Outbox {{ $labels.table }} has {{ $value | humanize }} pending rows, and the backlog is growing"
          description: >-
            walrelay_lag_bytes and walrelay_catch_up_seconds show whether the stream is behind; if not, marks fail or
            dead letters pile up.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayoutboxgrows

      - alert: WalrelayEventWaits
        # The series exists only while an event waits. The instances of a connector take turns at that event.
        expr: min by (namespace, job, connector, outbox, reason, topic) (walrelay_event_wal_limit_seconds)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            An event of {{ $labels.outbox }} cannot be delivered
            ({{ $labels.reason }}{{ with $labels.topic }}, topic {{ . }}{{ end }})
          description: >-
            What follows it waits too.
            {{ if lt $value 1e9 }}The slot reaches its WAL limit in {{ $value | humanizeDuration }}. {{ end -}}
            Provide the topic, ACL or size limit that walrelay status names, or correct the file.
            Or make the event a dead letter with walrelay outbox skip, which also answers for rows that may be copies.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayeventwaits

      - alert: WalrelayEventsUndelivered
        expr: max by (namespace, job, connector, outbox) (walrelay_undelivered_events) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} events of {{ $labels.outbox }} are dead letters"
          description: Consumers lack them. Fix the cause, and run walrelay verify --repair before the dead letters expire.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayeventsundelivered
