package config

import "fmt"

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
	for _, k := range specs() {
		if k.walOnly != "" && v.isSet(k.path) {
			v.report(k.path, v.at(k.path).text, "has no meaning with source.mode polling: "+k.walOnly,
				"remove it, or write source.mode: wal")
		}
	}
}

// isSet reports whether the file has a key at path, whatever its value.
func (v *validator) isSet(path string) bool { return v.at(path).line > 0 }

// The usual values of spec.walOnly.
const (
	noSlot        = "there is no replication slot and no publication"
	outboxOnly    = "it reads outbox tables only"
	noSnapshot    = "it reads pending rows only"
	noTransaction = "it uses no Kafka transactions and stores no position"
	tableFormat   = "it applies to regular tables, and polling reads outbox tables only"
)
