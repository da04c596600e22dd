package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// outboxFaults are the releases that add or migrate an outbox.
func outboxFaults() []fault {
	hasOutbox := func(p *plan) bool { return p.outbox != nil }
	hasTable := func(p *plan) bool { return hasOutbox(p) && p.outbox.table != "" }
	mapped := func(p *plan) bool { return hasTable(p) && p.storesMappings() }
	return []fault{
		{name: "outbox-added", weight: 2, do: addOutbox, fits: hasOutbox},
		{name: "outbox-rolled-out", weight: 2, do: rollOutOutbox, fits: func(p *plan) bool {
			return hasOutbox(p) && streams(p)
		}},
		{name: "outbox-column-added", weight: 2, do: addOutboxColumn, fits: mapped},
		{name: "outbox-column-renamed", weight: 2, do: renameOutboxColumn, fits: mapped},
		{name: "outbox-replaced", weight: 2, do: replaceOutbox, fits: func(p *plan) bool {
			return hasTable(p) && !fillsLate(p) // a late payload goes with its table
		}},
	}
}

func (p *plan) storesMappings() bool { return streams(p) || p.waits() }

// outboxes returns the first outbox, the later ones, and those of the tenants.
func (p *plan) outboxes() []*outbox {
	if p.outbox == nil {
		return nil
	}
	return slices.Concat([]*outbox{p.outbox}, p.later, p.tenants)
}

// skipsPendingRows reports whether a new outbox begins with the stream, whatever its entry says. The application then
// uses the outbox only once it has begun, so that each of its events is still owed.
func (p *plan) skipsPendingRows() bool { return streams(p) && p.get("snapshot.mode", "") == "never" }

// createOutbox creates a table. Unless skipsPendingRows, it has pending rows, and the workload writes to it from now
// on. createOutbox returns the table's entry, which the file lacks so far.
func (w *world) createOutbox(d dice) (*outbox, section) {
	w.tags++
	name := fmt.Sprint("events", w.unique())
	o := &outbox{table: "later." + name, Events: oracle.Events{Name: "later." + name, Tag: w.tags, AtLeastOnce: w.polling}}
	topic := w.name + ".event." + name
	entry := section{"table": o.table, "topic": topic + ".{type}", "after": pick(d, "mark", "delete")}
	o.layOut(timeMarked, entry)
	o.insert = strings.ReplaceAll(o.insert, "app.outbox", o.table)
	if !w.polling {
		if entry["snapshot"] = "pending"; d.chance(30) {
			entry["after"], o.pending = "keep", ""
		}
	}
	if w.get("topics.create", "") == "false" {
		asTable := strings.Replace(w.tableTopic(name), ".app.", ".later.", 1) // source.tables may select it
		w.createTopics(topic+".paid", topic+".sent", asTable)
	}
	sql := "CREATE SCHEMA IF NOT EXISTS later;" + strings.ReplaceAll(o.create, "app.outbox", o.table)
	if w.skipsPendingRows() {
		w.sql("SET LOCAL ROLE app;" + sql)
	} else {
		w.useOutbox(d, o, sql, &w.later)
	}
	if w.publication == "TABLE" {
		w.sql("ALTER PUBLICATION " + w.publicationName() + " ADD TABLE " + o.table)
	}
	w.catchUp() // a standby must have the table
	return o, entry
}

// useOutbox commits sql with an outbox's first events, and adds the outbox to a list of the workload.
func (w *world) useOutbox(d dice, o *outbox, sql string, list *[]*outbox) {
	for range d.between(10, 60) {
		sql += o.emit(d, d.IntN(writers), "")
	}
	w.quietly(func() {
		w.sql("SET LOCAL ROLE app;" + sql)
		*list = append(*list, o)
	})
}

func (w *world) listOutbox(entry section) {
	w.config["outbox"] = append(w.config["outbox"].([]section), entry)
	w.writeConfig()
	w.grantPrintedACLs(w.configFile())
}

// startUnderLoad waits for a leader with the new outbox o while the application writes, and may kill it at once.
func (w *world) startUnderLoad(d dice, o *outbox) bool {
	w.await("an instance to deliver", func() bool {
		w.replenish()
		w.write(2)
		leader, _, _ := w.leader()
		return leader != nil
	})
	if w.skipsPendingRows() && w.catchUp() {
		w.useOutbox(d, o, "", &w.later)
	}
	if w.linger(d, 500*time.Millisecond); d.chance(40) {
		kill(w, d)
	}
	return w.catchUp()
}

// addOutbox restarts with a new outbox. Its pending rows must precede its newer events.
func addOutbox(w *world, d dice) bool {
	o, entry := w.createOutbox(d)
	w.killAll()
	w.listOutbox(entry)
	return w.startUnderLoad(d, o)
}

// rollOutOutbox publishes a new outbox as the script for the new file does, while the old file is still in use. The
// old instances, also restarted ones, must leave that alone.
func rollOutOutbox(w *world, d dice) bool {
	o, entry := w.createOutbox(d)
	if w.publication == "" && w.publicationOf(o) == "" {
		w.sql("ALTER PUBLICATION " + w.publicationName() + "_insert ADD TABLE " + o.table)
	}
	w.sometimesStopped(d)
	w.awaitPolls(2) // with the old file
	if w.ready(); w.publicationOf(o) == "" {
		w.fail("lost", "an instance with the old file has unpublished %s", o.table)
	}
	old := slices.Clone(w.fleet)
	w.listOutbox(entry)
	w.limitConnections(commandRoom)
	defer w.limitConnections(0)
	w.start(nil)
	w.linger(d, 2*time.Second)
	for _, in := range old { // none of them may follow the new instance, which would be a rollback of the file
		if in.Running() {
			w.must(in.Signal(syscall.SIGSTOP))
		}
	}
	for _, in := range old {
		w.kill(in)
	}
	return w.startUnderLoad(d, o)
}

func (w *world) publicationOf(o *outbox) string {
	return w.value("SELECT pubname FROM pg_publication_tables WHERE schemaname || '.' || tablename = '" + o.table + "'")
}

// migrateOutbox runs statements between two events, in one transaction. insert is the application's new statement.
// Call it inside quietly.
func (w *world) migrateOutbox(d dice, sql, insert string) {
	before := w.outbox.emit(d, 0, "")
	w.outbox.insert = insert
	w.apply(before + sql + ";" + w.outbox.emit(d, 0, ""))
}

// addOutboxColumn adds a column that a first start would take for the key, the topic or the type.
func addOutboxColumn(w *world, d dice) bool {
	w.sometimesStopped(d)
	column := pick(d, "partition_key", "partition_key", "topic", "aggregate_type", "event_name")
	w.quietly(func() {
		w.migrateOutbox(d, "ALTER TABLE app.outbox ADD IF NOT EXISTS "+column+" text DEFAULT 'wrong'", w.outbox.insert)
	})
	return true
}

// renameOutboxColumn renames the column of the key. The file stays as it is.
func renameOutboxColumn(w *world, d dice) bool {
	w.sometimesStopped(d)
	o, name := w.outbox, fmt.Sprint("renamed", w.unique())
	w.quietly(func() {
		w.migrateOutbox(d, "ALTER TABLE app.outbox RENAME "+o.key+" TO "+name, strings.Replace(o.insert, o.key, name, 1))
		o.key = name
	})
	return true
}

// replaceOutbox drops the outbox for a new table, which its migration publishes as the guard would.
func replaceOutbox(w *world, d dice) bool {
	o := w.outbox
	if o.missesEvents() {
		return false
	}
	fresh := &outbox{}
	fresh.layOut(o.layout, section{})
	sql := "DROP TABLE app.outbox;" + fresh.create
	if streams(w.plan) && w.publication != "ALL TABLES" {
		sql += "RESET ROLE; ALTER PUBLICATION " + w.publicationOf(o) + " ADD TABLE app.outbox;"
	}
	w.quietly(func() {
		w.await("the rows of the old outbox", w.needsNoOutboxRow)
		w.sometimesStopped(d)
		if !w.polling {
			sql = o.emit(d, 0, "") + sql
		}
		o.insert, o.key = fresh.insert, fresh.key
		w.apply(sql + o.emit(d, 0, ""))
		w.declareRowsNew()
		w.await("the new outbox", func() bool { // so that it has a mapping before its next migration
			w.declareInsertNew()
			return w.needsNoOutboxRow()
		})
	})
	return true
}

// declareInsertNew answers the question about the migration's own insert. Only a publication for all tables has that
// insert, and it looks like a copy of the old table's rows.
func (w *world) declareInsertNew() {
	in := w.waiter()
	if in == nil || w.publication != "ALL TABLES" {
		return
	}
	if strings.Contains(strings.Join(in.status().Problems, ""), undelivered.CopyReplacement) {
		w.command("outbox", "skip", "--send", "--yes", "--addr", in.admin)
		w.sleep(2 * time.Second)
	}
}

// declareRowsNew requires the refusal of a replacement whose rows no mark tells from copies, and applies its remedy.
func (w *world) declareRowsNew() {
	entry := w.config["outbox"].([]section)[0]
	if entry["after"] != "keep" || entry["snapshot"] != nil {
		return
	}
	refused := false
	w.mayExit = func(in *instance) bool {
		asks := in.ExitCode() == 4 && bytes.Contains(in.lastWords(), []byte("snapshot: all if all of its rows are new"))
		refused = refused || asks
		return asks
	}
	w.await("the refusal of the new outbox", func() bool {
		w.replenish()
		return refused
	})
	w.killAll()
	w.mayExit, entry["snapshot"] = nil, "all"
	w.writeConfig()
}

// needsNoOutboxRow reports whether each row of the first outbox is delivered, or in the stream.
func (w *world) needsNoOutboxRow() bool {
	if w.replenish(); w.polling {
		return len(w.unmarked()) == 0
	}
	cp, err := w.checkpoint()
	m := cp.Members["app.outbox"]
	progress, read := cp.Tables[m.OID]
	reading := read && progress.State != checkpoint.TableDone
	return err == nil && !reading && !m.Backlog && fmt.Sprint(m.OID) == w.value("SELECT 'app.outbox'::regclass::oid")
}
