package main

import (
	"fmt"
	"strings"
	"time"
)

// PostgreSQL's decoder takes other paths beyond these sizes. See replication/DESIGN.md.
const (
	restoredChanges = 4096 // spilled changes that it reads back at once
	cachedSubxacts  = 64   // subtransactions that a session keeps in shared memory
)

// outsider is the writer of a transaction that is not the workload's. Its outbox events have aggregates of their own.
const outsider = 100

// job is one large transaction. It changes only its own rows, so it never waits for the workload. Most of its volume
// goes to a table that is not captured: the decoder counts that too, and the oracle need not read it.
type job struct {
	w       *world
	d       dice
	t       *table
	session *session
	label   string // marks its rows
}

// crossThresholds commits a transaction that exceeds logical_decoding_work_mem, and one more of the decoder's limits.
func crossThresholds(w *world, d dice) bool {
	t := w.victim(d, func(t *table) bool { return t.shape != insertsOnly })
	if t == nil {
		return false
	}
	// 64 kB gives many small blocks. 1 MB holds restoredChanges small rows, so they are spilled together.
	w.sql(fmt.Sprintf("ALTER ROLE walrelay SET logical_decoding_work_mem = '%s'", pick(d, "64kB", "1MB", "1MB")))
	defer w.sql("ALTER ROLE walrelay RESET logical_decoding_work_mem")
	w.db.proxy.Cut() // only new sessions get the setting
	w.catchUp()

	j := &job{w: w, d: d, t: t, session: &session{db: w.db, user: "app"}, label: fmt.Sprint("job", w.unique())}
	defer j.session.close()
	j.run("BEGIN")
	j.mix()
	pick(d, j.largeSavepoint, j.largeSavepoint, j.manySavepoints, j.noSavepoint)()
	j.mix()
	j.run(t.expand("DELETE FROM # WHERE note = '" + j.label + "' AND id % 20 > 0")) // it keeps the world small
	j.run("COMMIT")
	if d.chance(50) {
		w.sleep(time.Duration(d.IntN(200)) * time.Millisecond)
		kill(w, d)
	}
	return w.catchUp()
}

func (j *job) run(sql string) [][]string {
	rows, err := j.session.run(j.w.ctx, sql)
	if err != nil {
		j.w.fail("application", "%v, in: %s", err, sql)
	}
	return rows
}

// largeSavepoint has more than restoredChanges changes in one subtransaction, which is kept or rolled back.
func (j *job) largeSavepoint() {
	kept := j.d.chance(40)
	j.w.note("a large savepoint in %s, kept: %t", j.t.Name, kept)
	j.run("SAVEPOINT large")
	j.mix()
	if j.d.chance(30) {
		j.run("SAVEPOINT nested")
		j.mix()
		j.run(pick(j.d, "RELEASE nested", "ROLLBACK TO nested"))
	}
	if !kept && j.d.chance(30) {
		j.insert(restoredChanges/2+100, "''") // each has an entry in the journal
	}
	j.bulk()
	j.run(endSavepoint("large", kept))
}

// manySavepoints is an import with an exception block per row.
func (j *job) manySavepoints() {
	n := j.d.between(cachedSubxacts+1, 2*cachedSubxacts)
	j.w.note("%d savepoints in %s", n, j.t.Name)
	for range n {
		j.run("SAVEPOINT row")
		j.change(1)
		j.run(endSavepoint("row", j.d.chance(80)))
	}
	j.bulk()
}

// noSavepoint has the shape that walrelay may take as it is streamed.
func (j *job) noSavepoint() {
	j.w.note("a large transaction in %s", j.t.Name)
	j.bulk()
}

func endSavepoint(name string, kept bool) string {
	if kept {
		return "RELEASE " + name
	}
	return fmt.Sprintf("ROLLBACK TO %s; RELEASE %[1]s", name)
}

// bulk writes more than restoredChanges changes, and more than logical_decoding_work_mem. The decoder spills instead of
// streaming if it reaches that limit inside a TOASTed row, or in WAL that it reads again after a restart.
func (j *job) bulk() {
	const pad = "INSERT INTO oracle.padding SELECT repeat('x', %d) FROM generate_series(1, %d)"
	j.run(fmt.Sprintf(pad, 1, restoredChanges+j.d.between(1, 500)))
	if j.d.chance(70) {
		j.run(fmt.Sprintf(pad, 1<<20, 1))
	} else {
		j.run(fmt.Sprintf(pad, 1000, 1000))
	}
	if j.d.chance(40) {
		j.awaitDecoder()
		j.w.note("a restart while the transaction is open")
		j.w.db.proxy.Cut()
		j.change(3)
	}
	if j.d.chance(85) { // a decoder that is behind may see the rollback coming, and drop the changes by itself
		j.awaitDecoder()
	}
}

// awaitDecoder waits until the stream has passed the job's changes. catchUp would vouch for their stamps, too.
func (j *job) awaitDecoder() {
	lsn := j.w.lsn("pg_current_wal_insert_lsn")
	j.w.sql(j.w.transfer(j.d))
	j.w.poll(patience, func() bool { return j.w.passed(lsn) })
}

// mix makes a few changes of different kinds.
func (j *job) mix() {
	for range j.d.between(2, 5) {
		j.change(j.d.between(1, 12))
	}
}

// change writes up to this many rows, or a message.
func (j *job) change(rows int) {
	switch j.d.IntN(7) {
	case 0:
		j.insert(rows, largeValue)
	case 1:
		j.copyIn(rows)
	case 2:
		j.upsert(rows)
	case 3: // it leaves out the large values
		j.run(fmt.Sprintf("UPDATE %s SET ver = DEFAULT, amount = amount + 1 WHERE id IN (SELECT id %s)", j.t.own(), j.own(rows)))
	case 4:
		if j.w.outbox != nil {
			j.run(j.w.outbox.emit(j.d, outsider, ""))
		}
		if j.w.messages {
			j.run(emitMessage())
		}
		fallthrough // a message and the next row may have the same LSN
	default:
		j.insert(rows, "''")
	}
}

// own returns the end of a query for some of the job's rows.
func (j *job) own(rows int) string {
	return fmt.Sprintf("FROM %s WHERE note = '%s' ORDER BY hashint8(id + %d) LIMIT %d", j.t.own(), j.label, j.d.IntN(1e6), rows)
}

func (j *job) insert(rows int, big string) {
	j.run(fmt.Sprintf("INSERT INTO %s (id, part, note, big) SELECT %s, g %% 2, '%s', %s FROM generate_series(1, %d) g",
		j.t.sql(), newID(0), j.label, big, rows))
}

// upsert inserts rows speculatively, and updates others if the table has a unique index.
func (j *job) upsert(rows int) {
	source := fmt.Sprintf("SELECT %s, g %% 2 FROM generate_series(1, %d) g", newID(0), rows)
	action := "DO NOTHING"
	if !j.t.Whole {
		key := map[shape]string{composite: "region, ", partitioned: "part, "}[j.t.shape] + "id"
		source += " UNION ALL (SELECT id, part " + j.own(rows) + ")"
		action = "(" + key + ") DO UPDATE SET ver = DEFAULT, big = excluded.big"
	}
	j.run(fmt.Sprintf("INSERT INTO %s (id, part, note, big) SELECT *, '%s', %s FROM (%s) s ON CONFLICT %s",
		j.t.sql(), j.label, pick(j.d, "''", largeValue), source, action))
}

// copyIn writes several rows with one WAL record.
func (j *job) copyIn(rows int) {
	var text strings.Builder
	for i, id := range j.run(fmt.Sprintf("SELECT %s FROM generate_series(1, %d)", newID(0), rows)) {
		fmt.Fprintf(&text, "%s\t%d\t%s\t%s\n", id[0], i%2, j.label, strings.Repeat("c", pick(j.d, 0, 0, 2300)))
	}
	if j.w.ctx.Err() != nil {
		return
	}
	sql := "COPY " + j.t.sql() + " (id, part, note, big) FROM STDIN"
	if _, err := j.session.conn.CopyFrom(j.w.ctx, strings.NewReader(text.String()), sql); err != nil {
		j.w.fail("application", "%v, in: %s", err, sql)
	}
}
