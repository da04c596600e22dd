# promtool test rules deploy/alerts/test/walrelay.yaml; make alerts runs it.
rule_files: [../walrelay.yaml, ../walrelay-outbox.yaml]
evaluation_interval: 1m

tests:
  - name: a leader and its standby work
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="shop", instance="a", phase="streaming"}', values: 1x60}
      - {series: 'walrelay_state{job="shop", instance="a", phase="standby"}', values: 0x60}
      - {series: 'walrelay_state{job="shop", instance="b", phase="streaming"}', values: 0x60}
      - {series: 'walrelay_state{job="shop", instance="b", phase="standby"}', values: 1x60}
      - {series: 'walrelay_lag_seconds{job="shop", instance="a"}', values: 2x60}
      - {series: 'walrelay_slot_retained_wal_bytes{job="shop", instance="a"}', values: 16777216x60}
      - {series: 'walrelay_slot_retained_wal_bytes{job="shop", instance="b"}', values: 99e9x60} # from when it was the leader
      - {series: 'walrelay_isr_short_partitions{job="shop", instance="b"}', values: 3x60}
      - {series: 'walrelay_tables{job="shop", instance="b", state="set_aside"}', values: 1x60}
      - {series: 'walrelay_records_total{job="shop", instance="a", topic="t", outcome="dead_lettered"}', values: 7x60}
    alert_rule_test:
      - {eval_time: 50m, alertname: WalrelayNotStreaming}
      - {eval_time: 50m, alertname: WalrelayLag}
      - {eval_time: 50m, alertname: WalrelayRetainedWAL}
      - {eval_time: 50m, alertname: WalrelayUnderReplicated}
      - {eval_time: 50m, alertname: WalrelayTablesSetAside}
      - {eval_time: 50m, alertname: WalrelayDeadLetters}

  - name: one connector of a job retries, the other one works
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="all", connector="shop", instance="a", phase="streaming"}', values: 1x10 0x30}
      - {series: 'walrelay_state{job="all", connector="shop", instance="a", phase="retrying"}', values: 0x10 1x30}
      - {series: 'walrelay_state{job="all", connector="crm", instance="b", phase="polling"}', values: 1x40}
    alert_rule_test:
      - {eval_time: 14m, alertname: WalrelayNotStreaming}
      - eval_time: 20m
        alertname: WalrelayNotStreaming
        exp_alerts:
          - exp_labels: {severity: page, job: all, connector: shop}
            exp_annotations:
              summary: No instance of all, connector shop is streaming
              description: Nothing reaches Kafka. Nothing is lost either, as long as the database can keep the WAL.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaynotstreaming

  - name: the only instance is gone, and with it its metrics
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="shop", instance="a", phase="streaming"}', values: 1x10 stale}
    alert_rule_test:
      - {eval_time: 10m, alertname: WalrelayNotStreaming}
      - eval_time: 12h
        alertname: WalrelayNotStreaming
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: No instance of shop is streaming
              description: Nothing reaches Kafka. Nothing is lost either, as long as the database can keep the WAL.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaynotstreaming

  - name: a connector that falls behind, WAL that piles up, replicas that are missing
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="shop", instance="a", phase="standby"}', values: 0x60}
      - {series: 'walrelay_lag_seconds{job="shop", instance="a"}', values: 0+60x60}
      - {series: 'walrelay_slot_retained_wal_bytes{job="shop", instance="a"}', values: 0+1073741824x60}
      - {series: 'walrelay_isr_short_partitions{job="shop", instance="a"}', values: 2x60}
      - {series: 'walrelay_tables{job="shop", instance="a", state="captured"}', values: 9x60}
      - {series: 'walrelay_tables{job="shop", instance="a", state="set_aside"}', values: 0x10 2x50}
    alert_rule_test:
      - {eval_time: 10m, alertname: WalrelayLag}
      - eval_time: 12m
        alertname: WalrelayLag
        exp_alerts:
          - exp_labels: {severity: page, job: shop, instance: a}
            exp_annotations:
              summary: a is 12m 0s behind the database
              description: Changes committed that long ago are not in Kafka yet.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaylag
      - {eval_time: 20m, alertname: WalrelayRetainedWAL}
      - eval_time: 30m
        alertname: WalrelayRetainedWAL
        exp_alerts:
          - exp_labels: {severity: page, job: shop, instance: a}
            exp_annotations:
              summary: The replication slot of a keeps 30GiB of WAL on the database's disk
              description: If the disk fills up, the database stops. Beyond max_slot_wal_keep_size the slot is lost.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayretainedwal
      - eval_time: 11m
        alertname: WalrelayUnderReplicated
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, instance: a}
            exp_annotations:
              summary: 2 partitions that a writes to lack in-sync replicas
              description: If one more broker fails, Kafka may refuse the records, or lose them.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayunderreplicated
      - {eval_time: 10m, alertname: WalrelayTablesSetAside}
      - eval_time: 20m
        alertname: WalrelayTablesSetAside
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, instance: a, state: set_aside}
            exp_annotations:
              summary: 2 tables of a are set aside
              description: Their changes do not reach Kafka. The other tables continue.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaytablessetaside

  - name: a table is held, loses one change, loses another, and is unpublished
    interval: 1m
    input_series:
      - {series: 'walrelay_held_tables{job="shop", instance="a"}', values: 0x4 1x4 0x90}
      - {series: 'walrelay_records_total{job="shop", instance="a", outcome="set_aside"}', values: 0x99}
      - {series: 'walrelay_records_total{job="shop", instance="a", topic="t", outcome="set_aside"}', values: _x10 1x29 2x59}
      - {series: 'walrelay_dropping_tables{job="shop", instance="a"}', values: 0x79 1x19}
    alert_rule_test:
      - {eval_time: 4m, alertname: WalrelayTableHeld}
      - {eval_time: 9m, alertname: WalrelayChangesDropped}
      - {eval_time: 79m, alertname: WalrelayChangesDropped}
      - eval_time: 6m
        alertname: WalrelayTableHeld
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: shop waits for the topic or schema of 1 tables
              description: All tables wait, and nothing is lost yet. When source.hold ends, changes are dropped.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaytableheld
      - eval_time: 10m
        alertname: WalrelayChangesDropped
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: shop drops changes
              description: A table is set aside. Its repair will send the current rows, but not each change.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaychangesdropped
      - eval_time: 40m
        alertname: WalrelayChangesDropped
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: shop drops changes
              description: A table is set aside. Its repair will send the current rows, but not each change.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaychangesdropped
      - eval_time: 80m
        alertname: WalrelayChangesDropped
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: shop drops changes
              description: A table is set aside. Its repair will send the current rows, but not each change.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaychangesdropped

  - name: the first dead letter, and one more
    interval: 1m
    input_series:
      - {series: 'walrelay_records_total{job="shop", instance="a", topic="t", outcome="delivered"}', values: 5+5x200}
      - {series: 'walrelay_records_total{job="shop", instance="a", topic="t", outcome="dead_lettered"}', values: _x10 1x90 2x100}
    alert_rule_test:
      - {eval_time: 9m, alertname: WalrelayDeadLetters}
      - eval_time: 12m
        alertname: WalrelayDeadLetters
        exp_alerts: &dead_letter
          - exp_labels: {severity: ticket, job: shop, instance: a, topic: t, outcome: dead_lettered}
            exp_annotations:
              summary: Changes of t went to the dead-letter topic
              description: They could not become records. Other changes continue.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaydeadletters
      - {eval_time: 60m, alertname: WalrelayDeadLetters}
      - {eval_time: 105m, alertname: WalrelayDeadLetters, exp_alerts: *dead_letter}
      - {eval_time: 150m, alertname: WalrelayDeadLetters}

  - name: a few slow batches in one instance, a single one in another, and none at all in a third
    interval: 1m
    input_series:
      - {series: 'walrelay_delivery_seconds_bucket{instance="a", le="8"}', values: 0+98x40}
      - {series: 'walrelay_delivery_seconds_bucket{instance="a", le="17"}', values: 0+100x40}
      - {series: 'walrelay_delivery_seconds_bucket{instance="a", le="+Inf"}', values: 0+100x40}
      - {series: 'walrelay_delivery_seconds_bucket{instance="b", le="8"}', values: 0+1x9 9+1x30}
      - {series: 'walrelay_delivery_seconds_bucket{instance="b", le="17"}', values: 0+1x40}
      - {series: 'walrelay_delivery_seconds_bucket{instance="b", le="+Inf"}', values: 0+1x40}
      - {series: 'walrelay_delivery_seconds_bucket{instance="c", le="8"}', values: 0x40}
      - {series: 'walrelay_delivery_seconds_bucket{instance="c", le="+Inf"}', values: 0x40}
    alert_rule_test:
      - {eval_time: 14m, alertname: WalrelaySlowDelivery}
      - eval_time: 26m
        alertname: WalrelaySlowDelivery
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: One in a hundred batches of a takes more than 12.5s to reach Kafka
              description: The time is from the commit in the database to the commit in Kafka. Nothing is lost.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayslowdelivery

  - name: an outbox whose oldest event waits
    interval: 1m
    input_series:
      - {series: 'walrelay_outbox_oldest_pending_seconds{table="public.outbox"}', values: 0+60x60}
      - {series: 'walrelay_outbox_oldest_pending_seconds{table="public.quiet"}', values: 1x60}
      - {series: 'walrelay_outbox_pending_rows{table="public.outbox"}', values: 0+1000x60}
      - {series: 'walrelay_outbox_pending_rows{table="public.quiet"}', values: 20000x60} # many, but no more than before
    alert_rule_test:
      - eval_time: 10m
        alertname: WalrelayOutboxPending
        exp_alerts:
          - exp_labels: {severity: page, table: public.outbox}
            exp_annotations:
              summary: The oldest row of outbox public.outbox has been pending for 10m 0s
              description: >-
                It is neither marked nor deleted. If only marking fails, its event is in Kafka already.
                Check /status and the log for Kafka or marking errors, and check
                dead letters: walrelay_records_total{outcome="dead_lettered"}. Nothing is lost: the slot keeps the WAL.
                Rows skipped by snapshot: none stay pending until you mark them by hand.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayoutboxpending
      - eval_time: 40m
        alertname: WalrelayOutboxGrows
        exp_alerts:
          - exp_labels: {severity: ticket, table: public.outbox}
            exp_annotations:
              summary: Outbox public.outbox has 40k pending rows, and the backlog is growing
              description: >-
                walrelay_lag_bytes and walrelay_catch_up_seconds show whether the stream is behind; if not, marks fail or
                dead letters pile up.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayoutboxgrows

  - name: a short-lived token is no longer renewed, and a certificate nears its end
    interval: 1m
    input_series:
      - series: 'walrelay_credentials_expire_timestamp_seconds{instance="a", target="source", kind="token"}'
        values: 60+60x10 660x10
      - series: 'walrelay_credentials_expire_timestamp_seconds{instance="a", target="kafka", kind="certificate"}'
        values: 259900x20
    alert_rule_test:
      - {eval_time: 10m, alertname: WalrelayCredentialsExpire}
      - eval_time: 15m
        alertname: WalrelayCredentialsExpire
        exp_alerts:
          - exp_labels: {severity: page, instance: a, target: source, kind: token}
            exp_annotations:
              summary: The source token of a is expiring or has expired
              description: New connections will fail unless it is renewed.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaycredentialsexpire
          - exp_labels: {severity: page, instance: a, target: kafka, kind: certificate}
            exp_annotations:
              summary: The kafka certificate of a is expiring or has expired
              description: New connections will fail unless it is renewed.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaycredentialsexpire

  - name: only the anchor slot retains much WAL
    interval: 1m
    input_series:
      - {series: 'walrelay_slot_retained_wal_bytes{job="shop", instance="a"}', values: 16777216x30}
      - {series: 'walrelay_anchor_retained_wal_bytes{job="shop", instance="a"}', values: 0+1073741824x30}
    alert_rule_test:
      - {eval_time: 20m, alertname: WalrelayRetainedWAL}
      - eval_time: 30m
        alertname: WalrelayRetainedWAL
        exp_alerts:
          - exp_labels: {severity: page, job: shop, instance: a}
            exp_annotations:
              summary: The replication slot of a keeps 30GiB of WAL on the database's disk
              description: If the disk fills up, the database stops. Beyond max_slot_wal_keep_size the slot is lost.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayretainedwal

  - name: the slot nears a low limit of the server
    interval: 1m
    input_series:
      - {series: 'walrelay_slot_retained_wal_bytes{job="shop", instance="a"}', values: 1073741824x20}
      - {series: 'walrelay_slot_wal_limit_bytes{job="shop", instance="a"}', values: 2e9x10 1.2e9x10}
    alert_rule_test:
      - {eval_time: 10m, alertname: WalrelayRetainedWAL}
      - eval_time: 20m
        alertname: WalrelayRetainedWAL
        exp_alerts:
          - exp_labels: {severity: page, job: shop, instance: a}
            exp_annotations:
              summary: The replication slot of a keeps 1GiB of WAL on the database's disk
              description: If the disk fills up, the database stops. Beyond max_slot_wal_keep_size the slot is lost.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayretainedwal

  - name: a re-read waits until it is approved
    interval: 1m
    input_series:
      - {series: 'walrelay_rereads_waiting{instance="a"}', values: 1x10 0x10}
      - {series: 'walrelay_rereads_waiting{instance="b"}', values: 1x20}
      - {series: 'walrelay_state{instance="b", phase="standby"}', values: 1x20}
    alert_rule_test:
      - eval_time: 2m
        alertname: WalrelayRereadWaiting
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: The re-reads of 1 tables of a wait for approval
              description: New changes arrive, but earlier rows may be wrong until you approve the re-read.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayrereadwaiting
      - {eval_time: 12m, alertname: WalrelayRereadWaiting}

  - name: a read stalls and continues
    interval: 1m
    input_series:
      - {series: 'walrelay_snapshot_stalls{instance="a"}', values: 0 1 1 0}
    alert_rule_test:
      - eval_time: 1m
        alertname: WalrelaySnapshotStalled
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: A snapshot of a makes no progress
              description: Existing rows are missing in Kafka until the read ends. The status has the cause.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaysnapshotstalled
      - {eval_time: 3m, alertname: WalrelaySnapshotStalled}

  - name: the audit repairs one table and never gets to another
    interval: 4m
    input_series:
      - {series: 'walrelay_audit_differences_total{instance="a", table="t", kind="extra"}', values: 0 0 3x500}
      - {series: 'walrelay_audit_open_differences{instance="a", table="t"}', values: 0x500}
      - {series: 'walrelay_audit_due_timestamp_seconds{instance="a", table="t"}', values: 0+240x500}
      - {series: 'walrelay_audit_due_timestamp_seconds{instance="a", table="u"}', values: 0x500}
      - {series: 'walrelay_audit_due_timestamp_seconds{instance="a", table="daily"}', values: 86400x500}
      # Retention hides rows of t, so it is compared, but never proved.
      - {series: 'walrelay_audit_verified_timestamp_seconds{instance="a", table="t"}', values: 0x500}
    alert_rule_test:
      - eval_time: 30m
        alertname: WalrelayAuditDifferences
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, table: t}
            exp_annotations:
              summary: The audit of a found differences between t and its topic
              description: Consumers have seen wrong data. Find the cause, even if it is repaired.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayauditdifferences
      - {eval_time: 2h, alertname: WalrelayAuditDifferences}
      - eval_time: 31h
        alertname: WalrelayAuditBehind
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, table: u}
            exp_annotations:
              summary: The audit of a has yet to compare u
              description: The comparison is its first, or more than a day late. A difference would go unnoticed.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayauditbehind

  - name: a stale topic and a rejected reload are repaired
    interval: 1m
    input_series:
      - {series: 'walrelay_stale_tables{instance="a"}', values: 2x10 0x10}
      - {series: 'walrelay_stale_tables{instance="b"}', values: 2x20}
      - {series: 'walrelay_state{instance="b", phase="standby"}', values: 1x20}
      - {series: 'walrelay_config_last_reload_successful{instance="a"}', values: 0x10 1x10}
    alert_rule_test:
      - {eval_time: 4m, alertname: WalrelayTopicsStale}
      - eval_time: 10m
        alertname: WalrelayTopicsStale
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: The topics of 2 tables of a may be stale or incomplete
              description: New changes arrive, but earlier rows may be wrong or missing until you repair them.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaytopicsstale
      - {eval_time: 12m, alertname: WalrelayTopicsStale}
      - {eval_time: 4m, alertname: WalrelayReloadRejected}
      - eval_time: 10m
        alertname: WalrelayReloadRejected
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              summary: a rejected its new configuration
              description: The previous one stays in effect. A restart with this file may fail.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayreloadrejected
      - {eval_time: 12m, alertname: WalrelayReloadRejected}

  - name: events stay undelivered until they are sent
    interval: 1m
    input_series:
      - {series: 'walrelay_undelivered_events{instance="a", outbox="public.outbox"}', values: 2x60 stale}
    alert_rule_test:
      - eval_time: 60m
        alertname: WalrelayEventsUndelivered
        exp_alerts:
          - exp_labels: {severity: ticket, outbox: public.outbox}
            exp_annotations:
              summary: 2 events of public.outbox are dead letters
              description: Consumers lack them. Fix the cause, and run walrelay verify --repair before the dead letters expire.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayeventsundelivered
      - {eval_time: 62m, alertname: WalrelayEventsUndelivered}

  - name: an event waits for its topic at two instances
    interval: 1m
    input_series:
      - series: 'walrelay_event_wal_limit_seconds{instance="a", outbox="public.outbox", reason="route", topic="t"}'
        values: 7200x5 stale
      - series: 'walrelay_event_wal_limit_seconds{instance="b", outbox="public.outbox", reason="route", topic="t"}'
        values: 7300x5 stale
    alert_rule_test:
      - eval_time: 2m
        alertname: WalrelayEventWaits
        exp_alerts:
          - exp_labels: {severity: page, outbox: public.outbox, reason: route, topic: t}
            exp_annotations:
              summary: An event of public.outbox cannot be delivered (route, topic t)
              description: >-
                What follows it waits too. The slot reaches its WAL limit in 2h 0m 0s.
                Provide the topic, ACL or size limit that walrelay status names, or correct the file.
                Or make the event a dead letter with walrelay outbox skip, which also answers for rows that may be copies.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayeventwaits
      - {eval_time: 7m, alertname: WalrelayEventWaits}

  - name: a withheld column raises a ticket until the decision, whatever the standby remembers
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="shop", instance="a", phase="streaming"}', values: 1x60}
      - {series: 'walrelay_state{job="shop", instance="b", phase="standby"}', values: 1x60}
      - {series: 'walrelay_state{job="shop", instance="b", phase="streaming"}', values: 0x60}
      - series: 'walrelay_problems{job="shop", instance="a", code="column-undecided", severity="warning"}'
        values: 2x30 0x30
      - series: 'walrelay_problems{job="shop", instance="b", code="column-undecided", severity="warning"}'
        values: 2x60
    alert_rule_test:
      - {eval_time: 19m, alertname: WalrelayProblem}
      - eval_time: 21m
        alertname: WalrelayProblem
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, code: column-undecided}
            exp_annotations:
              summary: "shop: column-undecided"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
      - {eval_time: 32m, alertname: WalrelayProblem}

  - name: a warning about the setup raises a ticket while it threatens data
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="shop", instance="a", phase="streaming"}', values: 1x60}
      - {series: 'walrelay_problems{job="shop", instance="a", code="setup", severity="warning"}', values: 2x30 1x30}
      - {series: 'walrelay_setup_risks{job="shop", instance="a"}', values: 1x30 0x30}
    alert_rule_test:
      - eval_time: 21m
        alertname: WalrelayProblem
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, code: setup}
            exp_annotations:
              summary: "shop: setup"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
      - {eval_time: 32m, alertname: WalrelayProblem}

  - name: an incident raises a ticket until it is dismissed, whether the connector streams or polls
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="shop", instance="a", phase="streaming"}', values: 1x60}
      - {series: 'walrelay_state{job="polls", instance="b", phase="polling"}', values: 1x60}
      - {series: 'walrelay_problems{job="shop", instance="a", code="incident", severity="warning"}', values: 1x30 0x30}
      - {series: 'walrelay_problems{job="polls", instance="b", code="incident", severity="warning"}', values: 2x30 0x30}
    alert_rule_test:
      - {eval_time: 19m, alertname: WalrelayProblem}
      - eval_time: 21m
        alertname: WalrelayProblem
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, code: incident}
            exp_annotations:
              summary: "shop: incident"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
          - exp_labels: {severity: ticket, job: polls, code: incident}
            exp_annotations:
              summary: "polls: incident"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
      - {eval_time: 32m, alertname: WalrelayProblem}

  - name: two pollers raise one ticket
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="shop", instance="a", phase="polling"}', values: 1x60}
      - {series: 'walrelay_state{job="shop", instance="b", phase="polling"}', values: 1x60}
      - {series: 'walrelay_problems{job="shop", instance="a", code="reload", severity="warning"}', values: 1x60}
      - {series: 'walrelay_problems{job="shop", instance="b", code="reload", severity="warning"}', values: 1x60}
    alert_rule_test:
      - eval_time: 21m
        alertname: WalrelayProblem
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, code: reload}
            exp_annotations:
              summary: "shop: reload"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem

  - name: no ticket for a choice, a repaired transaction, or a problem with an alert of its own
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="shop", instance="a", phase="streaming"}', values: 1x60}
      - {series: 'walrelay_state{job="shop", instance="b", phase="retrying"}', values: 1x60}
      - {series: 'walrelay_problems{job="shop", instance="a", code="setup", severity="warning"}', values: 1x60}
      - {series: 'walrelay_setup_risks{job="shop", instance="a"}', values: 0x60}
      - series: 'walrelay_problems{job="shop", instance="a", code="open-transaction", severity="warning"}'
        values: 1x15 0x45
      - {series: 'walrelay_problems{job="shop", instance="a", code="topic-stale", severity="warning"}', values: 1x60}
      - series: 'walrelay_problems{job="shop", instance="a", code="kafka-unreachable", severity="problem"}'
        values: 1x60
      - {series: 'walrelay_problems{job="shop", instance="b", code="right-missing", severity="problem"}', values: 1x60}
    alert_rule_test:
      - {eval_time: 15m, alertname: WalrelayProblem}
      - {eval_time: 30m, alertname: WalrelayProblem}

  - name: a problem raises a ticket only while its own alert misses it
    interval: 1m
    input_series:
      - {series: 'walrelay_state{job="shop", instance="a", phase="streaming"}', values: 1x60}
      - {series: 'walrelay_problems{job="shop", instance="a", code="waiting", severity="problem"}', values: 1x60}
      - series: 'walrelay_problems{job="shop", instance="a", code="open-transaction", severity="problem"}'
        values: 1x60
      - {series: 'walrelay_problems{job="shop", instance="a", code="refused", severity="problem"}', values: 1x60}
      - {series: 'walrelay_problems{job="shop", instance="a", code="snapshot-waits", severity="warning"}', values: 1x60}
      - series: 'walrelay_problems{job="shop", instance="a", code="events-undelivered", severity="warning"}'
        values: 1x60
      - {series: 'walrelay_problems{job="shop", instance="a", code="outbox-marks", severity="problem"}', values: 1x60}
      - {series: 'walrelay_problems{job="shop", instance="a", code="reload", severity="warning"}', values: 1x60}
      - {series: 'walrelay_lag_seconds{job="shop", instance="a"}', values: 0x25 400x30}
      - {series: 'walrelay_tables{job="shop", instance="a", state="set_aside"}', values: 0x25 1x30}
      - {series: 'walrelay_snapshot_stalls{job="shop", instance="a"}', values: 0x25 1x30}
      - {series: 'walrelay_undelivered_events{job="shop", instance="a", outbox="o"}', values: _x26 1x30}
      - {series: 'walrelay_outbox_oldest_pending_seconds{job="shop", instance="a", table="o"}', values: 0x25 400x30}
      - {series: 'walrelay_config_last_reload_successful{job="shop", instance="a"}', values: 1x25 0x30}
    alert_rule_test:
      - eval_time: 21m
        alertname: WalrelayProblem
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, code: waiting}
            exp_annotations:
              summary: "shop: waiting"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
          - exp_labels: {severity: ticket, job: shop, code: open-transaction}
            exp_annotations:
              summary: "shop: open-transaction"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
          - exp_labels: {severity: ticket, job: shop, code: refused}
            exp_annotations:
              summary: "shop: refused"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
          - exp_labels: {severity: ticket, job: shop, code: snapshot-waits}
            exp_annotations:
              summary: "shop: snapshot-waits"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
          - exp_labels: {severity: ticket, job: shop, code: events-undelivered}
            exp_annotations:
              summary: "shop: events-undelivered"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
          - exp_labels: {severity: ticket, job: shop, code: outbox-marks}
            exp_annotations:
              summary: "shop: outbox-marks"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
          - exp_labels: {severity: ticket, job: shop, code: reload}
            exp_annotations:
              summary: "shop: reload"
              description: walrelay status names the cause and the remedy.
              runbook_url: https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelayproblem
      - {eval_time: 27m, alertname: WalrelayProblem}
