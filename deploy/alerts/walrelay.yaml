# Prometheus alerting rules for every connector: rule_files: [walrelay.yaml, walrelay-outbox.yaml].
# docs/runbook.md has a section for each alert, and docs/guide/production.md the scrape job. The instances of one
# connector must share a job. If a job has several connectors, give their targets the label "connector".
groups:
  - name: walrelay
    rules:
      - alert: WalrelayNotStreaming
        # The connector was seen within a day, but all its instances are now down, starting, waiting or retrying.
        expr: |
          group by (namespace, job, connector) (last_over_time(walrelay_state[1d]))
          unless group by (namespace, job, connector) (walrelay_state{phase=~"streaming|polling"} == 1)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "No instance of {{ $labels.job }}{{ with $labels.connector }}, connector {{ . }}{{ end }} is streaming"
          description: Nothing reaches Kafka. Nothing is lost either, as long as the database can keep the WAL.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaynotstreaming

      - alert: WalrelayLag
        expr: walrelay_lag_seconds > 300
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} behind the database"
          description: Changes committed that long ago are not in Kafka yet.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaylag

      - alert: WalrelaySlowDelivery
        # Set the limit to what your consumers need.
        expr: histogram_quantile(0.99, rate(walrelay_delivery_seconds_bucket[5m])) > 10
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "One in a hundred batches of {{ $labels.instance }} takes more than {{ $value | humanizeDuration }} to reach Kafka"
          description: The time is from the commit in the database to the commit in Kafka. Nothing is lost.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayslowdelivery

      - alert: WalrelayRetainedWAL
        # Set the limits well below the free disk space, and above replay.retain-wal. A standby reports its last value.
        expr: |
          (walrelay_slot_retained_wal_bytes > 20 * 1024 ^ 3
            or walrelay_slot_retained_wal_bytes > 0.8 * walrelay_slot_wal_limit_bytes
            or walrelay_anchor_retained_wal_bytes > 20 * 1024 ^ 3
            or walrelay_anchor_retained_wal_bytes > 0.8 * walrelay_slot_wal_limit_bytes)
          unless ignoring (phase) walrelay_state{phase="standby"} == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The replication slot of {{ $labels.instance }} keeps {{ $value | humanize1024 }}B of WAL on the database's disk"
          description: If the disk fills up, the database stops. Beyond max_slot_wal_keep_size the slot is lost.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayretainedwal

      - alert: WalrelayTableHeld
        # The instances take turns during the wait. Keep "for" far below source.hold, which may be only 5 minutes.
        expr: max by (namespace, job, connector) (walrelay_held_tables) > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }} waits for the topic or schema of {{ $value }} tables"
          description: All tables wait, and nothing is lost yet. When source.hold ends, changes are dropped.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaytableheld

      - alert: WalrelayChangesDropped
        # The gauge covers a table that is no longer published. The counter covers a drop between two scrapes, and the
        # last line its first value, which increase() misses.
        expr: |
          group by (namespace, job, connector) (
            (walrelay_dropping_tables > 0 unless ignoring (phase) walrelay_state{phase="standby"} == 1)
            or increase(walrelay_records_total{outcome="set_aside"}[15m]) > 0
            or (walrelay_records_total{outcome="set_aside"} > 0 unless walrelay_records_total{outcome="set_aside"} offset 15m))
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }} drops changes"
          description: A table is set aside. Its repair will send the current rows, but not each change.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaychangesdropped

      - alert: WalrelayTablesSetAside
        expr: walrelay_tables{state="set_aside"} > 0 unless ignoring (phase, state) walrelay_state{phase="standby"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} tables of {{ $labels.instance }} are set aside"
          description: Their changes do not reach Kafka. The other tables continue.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaytablessetaside

      - alert: WalrelayDeadLetters
        # The second half catches a counter's first value, which increase() misses.
        expr: |
          increase(walrelay_records_total{outcome="dead_lettered"}[15m]) > 0
          or (walrelay_records_total{outcome="dead_lettered"} unless walrelay_records_total{outcome="dead_lettered"} offset 15m)
        labels: {severity: ticket}
        annotations:
          summary: "Changes of {{ $labels.topic }} went to the dead-letter topic"
          description: They could not become records. Other changes continue.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaydeadletters

      - alert: WalrelayUnderReplicated
        expr: walrelay_isr_short_partitions > 0 unless ignoring (phase) walrelay_state{phase="standby"} == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} partitions that {{ $labels.instance }} writes to lack in-sync replicas"
          description: If one more broker fails, Kafka may refuse the records, or lose them.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayunderreplicated

      - alert: WalrelayCredentialsExpire
        # A short-lived token is always close to its expiry, so it counts only if it has stopped changing.
        expr: |
          (walrelay_credentials_expire_timestamp_seconds{kind="token"} - time() < 120
            and changes(walrelay_credentials_expire_timestamp_seconds[2m]) == 0)
          or walrelay_credentials_expire_timestamp_seconds{kind="certificate"} - time() < 3 * 86400
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The {{ $labels.target }} {{ $labels.kind }} of {{ $labels.instance }} is expiring or has expired"
          description: New connections will fail unless it is renewed.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaycredentialsexpire

      - alert: WalrelayTopicsStale
        expr: walrelay_stale_tables > 0 unless ignoring (phase) walrelay_state{phase="standby"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The topics of {{ $value }} tables of {{ $labels.instance }} may be stale or incomplete"
          description: New changes arrive, but earlier rows may be wrong or missing until you repair them.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaytopicsstale

      - alert: WalrelayRereadWaiting
        expr: walrelay_rereads_waiting > 0 unless ignoring (phase) walrelay_state{phase="standby"} == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The re-reads of {{ $value }} tables of {{ $labels.instance }} wait for approval"
          description: New changes arrive, but earlier rows may be wrong until you approve the re-read.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayrereadwaiting

      - alert: WalrelaySnapshotStalled
        expr: walrelay_snapshot_stalls > 0 unless ignoring (phase) walrelay_state{phase="standby"} == 1
        labels: {severity: ticket}
        annotations:
          summary: "A snapshot of {{ $labels.instance }} makes no progress"
          description: Existing rows are missing in Kafka until the read ends. The status has the cause.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaysnapshotstalled

      - alert: WalrelayAuditDifferences
        expr: >-
          walrelay_audit_open_differences > 0
          or sum without (kind) (increase(walrelay_audit_differences_total[1h])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "The audit of {{ $labels.instance }} found differences between {{ $labels.table }} and its topic"
          description: Consumers have seen wrong data. Find the cause, even if it is repaired.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayauditdifferences

      - alert: WalrelayAuditBehind
        expr: time() - walrelay_audit_due_timestamp_seconds > 86400 unless walrelay_audit_open_differences > 0
        for: 6h
        labels: {severity: ticket}
        annotations:
          summary: "The audit of {{ $labels.instance }} has yet to compare {{ $labels.table }}"
          description: The comparison is its first, or more than a day late. A difference would go unnoticed.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayauditbehind

      - alert: WalrelayReloadRejected
        expr: walrelay_config_last_reload_successful == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} rejected its new configuration"
          description: The previous one stays in effect. A restart with this file may fail.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayreloadrejected

      - alert: WalrelayProblem
        # Every problem in the status that no other alert reports. Only an instance that delivers counts: a standby's
        # problems can be outdated, and WalrelayNotStreaming covers the other phases. A warning about the setup counts
        # only if it threatens data. "for" outlasts the warning about a repaired Kafka transaction.
        expr: |
          max by (namespace, job, connector, code) (
            walrelay_problems > 0
            and ignoring (code, severity, phase) walrelay_state{phase=~"streaming|polling"} == 1
            unless walrelay_problems{code=~"credentials-rejected|disk-full|postgresql-unreachable|kafka-unreachable"}
            unless walrelay_problems{code=~"other|slot|event-waits|set-aside|topic-stale|audit-differs|audit-failed"}
            unless (walrelay_problems{code="setup", severity="warning"}
              unless ignoring (code, severity) walrelay_setup_risks > 0)
            unless (walrelay_problems{code=~"waiting|open-transaction", severity="problem"}
              and ignoring (code, severity) walrelay_lag_seconds > 300)
            unless (walrelay_problems{code="refused"}
              and ignoring (code, severity, state) walrelay_tables{state="set_aside"} > 0)
            unless (walrelay_problems{code="snapshot-waits"}
              and ignoring (code, severity) walrelay_snapshot_stalls > 0)
            unless (walrelay_problems{code="events-undelivered"}
              and ignoring (code, severity, outbox) walrelay_undelivered_events > 0)
            unless (walrelay_problems{code="outbox-marks", severity="problem"}
              and ignoring (code, severity, table) walrelay_outbox_oldest_pending_seconds > 300)
            unless (walrelay_problems{code="reload"}
              and ignoring (code, severity) walrelay_config_last_reload_successful == 0))
        for: 20m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.connector }}, connector {{ . }}{{ end }}: {{ $labels.code }}"
          description: walrelay status names the cause and the remedy.
          runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
