package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/replication"
)

// This file is for -changed-rows: the first outbox has payloads that are filled after the insert, and copied rows.

// drawChangedRows sets o.late if the outbox keeps its rows, lets the role read them, and has a time. Without a time,
// updates leave a recovery no evidence.
func (p *plan) drawChangedRows(o *outbox, entry section) {
	hasTime := slices.Contains([]int{timeMarked, hashPartitioned, pooledIDs}, o.layout)
	o.late = hasTime && entry["after"] != "delete" && entry["snapshot"] != "none"
	if !o.late {
		return
	}
	o.create = strings.Replace(o.create, "payload jsonb NOT NULL", "payload jsonb", 1)
	if p.chance(60) { // so that copies wait for an answer
		delete(entry, "marked-inserts")
	}
}

// lateEvent is outbox.event with a placeholder, which the same transaction replaces. No other transaction sees one.
func (o *outbox) lateEvent(columns, payload, placeholder string) string {
	return fmt.Sprintf(`WITH stamp AS (SELECT n, set_config('oracle.payload', %s::text, true) FROM oracle.event(%d) n),
		e AS (SELECT %s, %s::json AS payload FROM stamp) %s;
		UPDATE %s SET payload = current_setting('oracle.payload')::jsonb WHERE coalesce(payload, '{}') = '{}';`,
		payload, o.Tag, columns, placeholder, o.insert, o.table)
}

// changedRowFaults are not drawn among the other faults.
func changedRowFaults() []fault {
	return []fault{{name: "outbox-rows-copied", do: copyOutboxRows, fits: fillsLate}}
}

func fillsLate(p *plan) bool { return p.outbox != nil && p.outbox.late }

// copyOutboxRows deletes delivered rows, and restores them with marks beside a new event. Only that event may be sent.
func copyOutboxRows(w *world, d dice) bool {
	o := w.outbox
	hasUnsentRows := o.missesEvents() || len(o.Dead) > len(o.Resent) || len(o.Unsent) > 0
	if hasUnsentRows {
		return false
	}
	last := w.value("SELECT coalesce(array_agg(id), '{}') FROM (SELECT id FROM app.outbox ORDER BY id DESC LIMIT 10) o")
	w.await("the existing rows", w.needsNoOutboxRow)
	if !w.catchUp() || last == "{}" {
		return false
	}
	rows := w.value(`WITH gone AS (DELETE FROM app.outbox WHERE id = ANY ('` + last + `') RETURNING *)
		SELECT jsonb_agg(to_jsonb(gone) || jsonb_build_object('published_at', coalesce(published_at, now()))) FROM gone`)
	w.sometimesStopped(d)
	w.quietly(func() {
		w.sql("INSERT INTO app.outbox SELECT * FROM jsonb_populate_recordset(NULL::app.outbox, " +
			replication.QuoteLiteral(rows) + ");" + o.emit(d, 0, ""))
	})
	return w.leaveCopiesOut(d)
}

// leaveCopiesOut answers the question about copies, unless the file does, or the world polls.
func (w *world) leaveCopiesOut(d dice) bool {
	_, fileAnswers := w.config["outbox"].([]section)[0]["marked-inserts"]
	if w.polling || fileAnswers {
		return w.catchUp()
	}
	w.await("the status to name a copy", func() bool { return w.waiter() != nil })
	w.sometimesStopped(d)
	lsn := w.lsn("pg_current_wal_insert_lsn")
	return w.await("the stream to pass the copies", func() bool {
		w.write(1)
		if in := w.waiter(); in != nil {
			w.command("outbox", "skip", "--all", "--yes", "--addr", in.admin)
			w.sleep(2 * time.Second)
		}
		return w.passed(lsn)
	})
}
