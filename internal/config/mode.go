package config

import (
	"fmt"
	"slices"
	"strings"
)

// mode validates the other keys against source.mode. Polling has no slot, publication, checkpoint or snapshot. Keys
// that configure those are errors, so that they are not silently ignored.
func (v *validator) mode(c Config) {
	if c.Source.Mode != ModePolling {
		return
	}
	if len(c.Outbox) == 0 && !v.reportedWithin("outbox") {
		v.report("outbox", "[]", "is empty, and polling reads outbox tables only",
			"write for example [{table: public.outbox, after: mark}]")
	}
	for i, o := range c.Outbox {
		path := fmt.Sprintf("outbox[%d]", i)
		if o.Prefix != "" {
			v.report(path+".message-prefix", o.Prefix,
				"has no meaning with source.mode polling: messages exist only in the WAL",
				"write the events into a table, or write source.mode: wal")
			continue
		}
		if o.After == AfterKeep {
			v.report(path+".after", o.After, "gives polling no way to distinguish published rows from new ones",
				"write after: mark, or after: delete")
		}
		if v.isSet(path + ".snapshot") {
			v.report(path+".snapshot", o.Snapshot,
				"has no meaning with source.mode polling, where every row that is not marked is pending",
				"remove it; mark the rows that should not be sent")
		}
	}
	for _, k := range append(walOnly(), tableFormatKeys()...) {
		if v.isSet(k.path) {
			v.report(k.path, v.at(k.path).text, "has no meaning with source.mode polling: "+k.why,
				"remove it, or write source.mode: wal")
		}
	}
}

// tableFormatKeys lists the keys under format that do not apply to events.
func tableFormatKeys() (keys []struct{ path, why string }) {
	const why = "it applies to regular tables, and polling reads outbox tables only"
	forEvents := []string{"key", "value", "schema-registry", "kafka-connect"}
	for _, s := range specs() {
		name, ok := strings.CutPrefix(s.path, "format.")
		if ok && !strings.Contains(name, ".") && !slices.Contains(forEvents, name) {
			keys = append(keys, struct{ path, why string }{s.path, why})
		}
	}
	return keys
}

// isSet reports whether the file has a key at path, whatever its value.
func (v *validator) isSet(path string) bool { return v.at(path).line > 0 }

// walOnly lists the keys that apply only to logical replication and its Kafka transactions.
func walOnly() []struct{ path, why string } {
	const (
		noSlot        = "there is no replication slot and no publication"
		outboxOnly    = "it reads outbox tables only"
		noSnapshot    = "it reads pending rows only"
		noTransaction = "it uses no Kafka transactions and stores no position"
	)
	return []struct{ path, why string }{
		{"source.slot", noSlot},
		{"source.publication", noSlot},
		{"source.publication-mode", noSlot},
		{"source.tables", outboxOnly},
		{"source.messages", outboxOnly},
		{"source.context-prefix", "messages exist only in the WAL"},
		{"source.keyless", outboxOnly},
		{"source.children", outboxOnly},
		{"source.keys", outboxOnly},
		{"source.rows", outboxOnly},
		{"source.skip", outboxOnly},
		{"source.skip-unchanged", outboxOnly},
		{"source.dropped-partitions", outboxOnly},
		{"source.detached-partitions", outboxOnly},
		{"source.signal-table", noSnapshot},
		{"source.heartbeat-query", noSlot},
		{"source.replica-identity", noSlot},
		{"source.toast", outboxOnly},
		{"source.toast-memory", outboxOnly},
		{"source.columns", outboxOnly},
		{"source.secrets", outboxOnly},
		{"source.unlisted", outboxOnly},
		{"source.max-retained-wal", noSlot},
		{"source.hold", outboxOnly},
		{"source.spool-limit", noSlot},
		{"source.catch-up", noSlot},
		{"source.primary-dsn", "rows are read and marked at source.dsn, which must be the primary"},
		{"snapshot", noSnapshot},
		{"replay", noSlot},
		{"audit", "it delivers at least once, so topics and tables cannot be compared exactly"},
		{"batch.max-delay", "each poll forms one batch, and source.poll-interval sets the timing"},
		{"topics.table", outboxOnly},
		{"topics.compact-after", outboxOnly},
		{"topics.overrides", outboxOnly},
		{"topics.routes", outboxOnly},
		{"topics.source-field", outboxOnly},
		{"topics.source", outboxOnly},
		{"topics.message", outboxOnly},
		{"topics.schema-changes", outboxOnly},
		{"topics.added-values", outboxOnly},
		{"topics.transactions", noSlot},
		{"topics.heartbeat", noTransaction},
		{"topics.heartbeat-interval", noTransaction},
		{"kafka.transactional-id", noTransaction},
		{"kafka.transaction-timeout", noTransaction},
		{"kafka.checkpoint-topic", noTransaction},
		{"on-fenced", "several instances share the work, and none is fenced"},
	}
}
