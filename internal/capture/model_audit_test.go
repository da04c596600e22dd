package capture

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/fold"
	"github.com/walrelay/walrelay/internal/verify/audit"
	"github.com/walrelay/walrelay/replication"
)

// TestAuditAgainstModel adds the real Auditor to the model of TestSimulation, and a vandal who removes rows
// from the topic and brings deleted ones back. The comparison is a stand-in that takes many steps. Besides the checks of
// that test, it checks that:
//
//  1. each damage causes at most one row, and nothing else causes a record of the audit;
//  2. such a row was read after every change of its key that precedes it, and before every other;
//  3. in the end the audit has repaired everything, and says so.
func TestAuditAgainstModel(t *testing.T) {
	first, last := seeds(60)
	rows, deletes := 0, 0
	for seed := first; seed <= last; seed++ {
		m := newAuditModel(t, seed)
		if f := try(func() {
			for range 3000 {
				m.step()
			}
			m.finish()
		}); f != nil {
			t.Fatalf("seed %d (again with -model.seed=%[1]d): %s\n%s", seed, f.text, m.lastTrace())
		}
		rows, deletes = rows+m.rows, deletes+m.deletes
	}
	if min(rows, deletes) < int(last-first) {
		t.Errorf("only %d rows and %d deletes of the audit were checked", rows, deletes)
	}
}

type auditModel struct {
	*model
	board *audit.Board

	lastRow  map[string]kgo.Record     // by key
	streamed map[string]checkpoint.LSN // by key, the commit of its last change in the topic
	damaged  map[string]bool           // keys whose last record is the vandal's
	mayRow   map[string]bool           // keys whose damage has not caused a row yet
	mayClear map[string]bool           // keys that the vandal has brought back
	// disturbed counts the records that make a comparison start again.
	disturbed     int
	rows, deletes int
}

func newAuditModel(t *testing.T, seed uint64) *auditModel {
	with := [...]settings{{}, {"debezium"}, {"debezium", "schemas"}, {"bare"}}[seed%4]
	if seed%5 == 0 {
		with = append(with, "no-tombstones")
	}
	m := &auditModel{
		model: newModel(t, seed, with), board: audit.NewBoard(nil), lastRow: map[string]kgo.Record{},
		streamed: map[string]checkpoint.LSN{}, damaged: map[string]bool{}, mayRow: map[string]bool{},
		mayClear: map[string]bool{},
	}
	m.audit = audit.Options{
		Enabled: true, Repair: true, RepairLimit: 100, Budget: 1, Compare: m.compare, Board: m.board,
		Lagging: func() bool { return false },
	}
	m.onRecord = m.checkRecord
	m.kill()
	return m
}

func (m *auditModel) step() {
	switch n := m.r.IntN(1000); {
	case n < 60:
		m.damage()
	case n < 84:
		m.write(true)
	case n < 86:
		m.write(false)
	case n < 87:
		m.kill()
	case n < 90:
		m.kafka.compact()
	case n < 91 && m.r.IntN(2) == 0:
		m.addPartition()
	default:
		m.work()
	}
}

// mayBeDeadLetter reports whether the model poisons a row, which the comparison must then leave alone.
func mayBeDeadLetter(t *fakeTable, word string) bool { return t.name == "a" && word < "2" }

// damage makes the topic wrong about one key, at a moment at which the connector has nothing on its way.
func (m *auditModel) damage() {
	t, word := m.db.sorted()[m.r.IntN(2)], string(rune('0'+m.r.IntN(10)))
	key := modelKey(t, word)
	r, known := m.lastRow[key]
	quiet := m.txn == len(m.db.wal) && m.inFlight == nil && m.current.Records() == 0 && m.tables.repairs.Idle()
	if !quiet || !known || m.damaged[key] || mayBeDeadLetter(t, word) || m.consumer[key] != slices.Contains(t.rows, word) {
		return
	}
	m.logf("the vandal inverts %s", key)
	m.damaged[key], m.mayRow[key] = true, true
	if m.consumer[key] {
		for _, partition := range slices.Sorted(maps.Keys(m.live[key])) {
			m.kafka.commit(kgo.Record{Topic: r.Topic, Partition: partition, Key: r.Key})
		}
		delete(m.live, key)
		delete(m.consumer, key)
		return
	}
	m.kafka.commit(r)
	if m.live[key] == nil {
		m.live[key] = map[int32]checkpoint.Cut{}
	}
	m.live[key][r.Partition], m.consumer[key], m.mayClear[key] = checkpoint.Cut{}, true, true
	m.removed[key] = append(m.removed[key], checkpoint.Cut{CommitLSN: 1})
}

// compare reads the tables, lets the application and the connector run until the topic has what it saw, and then
// reports the keys that have not changed since.
func (m *auditModel) compare(ctx context.Context, tasks []audit.Task, _ *audit.Meter) ([]audit.Result, error) {
	lsn, disturbed, rows := m.db.end, m.disturbed, map[uint32][]string{}
	for _, t := range m.db.sorted() {
		rows[t.oid] = slices.Clone(t.rows)
	}
	for m.load().Position.LSN < lsn {
		for range 20 {
			if m.work(); m.r.IntN(100) == 0 {
				m.write(true)
			}
		}
	}
	_, ends, err := m.kafka.List(ctx, "t")
	results := make([]audit.Result, len(tasks))
	for i, task := range tasks {
		t := m.db.byOID(task.Table.OID)
		r := audit.Result{Began: m.now(), Key: t.key, Read: ends["t"], Differences: map[string]int64{}}
		for digit := range 10 {
			word := string(rune('0' + digit))
			key := modelKey(t, word)
			switch exists := slices.Contains(rows[t.oid], word); {
			case exists == m.consumer[key], m.streamed[key] >= lsn, mayBeDeadLetter(t, word):
			case exists:
				r.Differences["missing"]++
				r.Rows = append(r.Rows, []string{word})
			default:
				r.Differences["extra"]++
				for _, partition := range slices.Sorted(maps.Keys(m.live[key])) {
					r.Gone = append(r.Gone, replication.Repair{Key: m.lastRow[key].Key, Columns: []byte(key), Partition: partition})
				}
			}
		}
		if results[i] = r; m.disturbed != disturbed {
			results[i] = audit.Result{Problem: "a truncate or a read came between"}
		}
		m.logf("compared %s as of %d: %v %s", t.name, lsn, results[i].Differences, results[i].Problem)
	}
	return results, err
}

func (m *auditModel) checkRecord(r kgo.Record, key, op string, at checkpoint.LSN, read bool) {
	isRow := r.Value != nil && op != "d" && op != "t"
	switch ours := string(fold.Header(&r, "repair")) == audit.Reason; {
	case ours && isRow:
		m.rows++
		if !m.mayRow[key] {
			m.fatalf("the audit sends %s, which it has repaired or nobody has damaged", key)
		}
		if readAt := m.readAt[key+at.String()]; readAt <= m.streamed[key] || readAt > max(at+10, 100) {
			m.fatalf("%s was read at %d and is sent at %d; its last change is at %d", key, readAt, at, m.streamed[key])
		}
		m.mayRow[key] = false
	case ours:
		if m.deletes++; !m.mayClear[key] {
			m.fatalf("the audit deletes %s, which nobody has brought back", key)
		}
	case read || op == "t":
		m.disturbed++
	default:
		m.streamed[key] = at
	}
	if delete(m.damaged, key); isRow {
		m.lastRow[key] = r
	}
}

// finish waits until a comparison that began after the last damage has found both tables equal.
func (m *auditModel) finish() {
	for range 200 { // a comparison that is running may still write
		m.work()
	}
	var since time.Time
	for steps, end := 0, checkpoint.LSN(0); ; steps++ {
		if m.work(); end != m.db.end || m.txn < len(m.db.wal) {
			end, since = m.db.end, m.now()
		}
		status := m.board.Status(m.now())
		if len(status) == 2 && !slices.ContainsFunc(status, func(s audit.TableStatus) bool {
			return s.Equal.Before(since) || len(s.Differences) > 0
		}) {
			break
		}
		if steps > 50_000 {
			m.fatalf("the audit does not find the tables equal: %+v", status)
		}
	}
	m.audit = audit.Options{} // it would never be finished
	m.kill()
	m.model.finish()
}
