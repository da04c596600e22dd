package outbox

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

// fakeMarker marks rows of a model: those in trouble end the job with their error.
type fakeMarker struct {
	job     *Job
	done    chan *Job
	trouble map[string]string // event id to SQLSTATE
	table   map[string]string // table to SQLSTATE
	unseen  map[string]bool
	marked  []string
	jobs    int
}

func (m *fakeMarker) Do(j *Job)         { m.job = j }
func (m *fakeMarker) Done() <-chan *Job { return m.done }
func (m *fakeMarker) Close()            {}

// work runs the job. It returns false if there is none.
func (m *fakeMarker) work() bool {
	j := m.job
	if j == nil {
		return false
	}
	m.job = nil
	m.jobs++
	state := m.table[j.Target.Name]
	var seen []int
	for i := range j.Len() {
		id := j.Key(i)[0]
		if m.unseen[id] {
			continue
		}
		if code := m.trouble[id]; code != "" {
			state = code
		}
		seen = append(seen, i)
	}
	if state != "" {
		j.Err = fmt.Errorf("mark: %w", &pgconn.PgError{Code: state, Message: "in trouble"})
		return true
	}
	for _, i := range seen {
		j.SetDone(i)
		m.marked = append(m.marked, j.Key(i)[0])
	}
	return true
}

// afterBench is the marks of a loop that does nothing else.
type afterBench struct {
	*Tracker
	m       *fakeMarker
	rels    map[string]*replication.Relation
	seq     uint64
	at      Progress
	now     time.Time
	problem string
}

func newAfterBench(t *testing.T, cp checkpoint.Checkpoint, tables ...string) *afterBench {
	t.Helper()
	b := &afterBench{m: &fakeMarker{trouble: map[string]string{}, table: map[string]string{}, unseen: map[string]bool{}}, rels: map[string]*replication.Relation{}}
	o := TrackerOptions{
		Policies: connector.AfterPolicies{}, Logger: zerolog.Nop(),
		OnProblem: func(text string) { b.problem = text }, OnBlocked: func(bool) {},
	}
	for i, name := range tables {
		oid := uint32(i + 1)
		o.Policies["public."+name] = connector.AfterMark
		o.Targets = append(o.Targets, &Target{Table: Table{OID: oid, Schema: "public", Name: name, After: connector.AfterMark, EventID: "id"}, Key: []string{"id"}, NoUniqueKey: true})
		b.rels[name] = &replication.Relation{OID: oid, Schema: "public", Name: name, Columns: []replication.Column{{Name: "id"}}}
	}
	b.now, b.at.Routed = time.Unix(1000, 0), cp.Position
	a, err := NewTracker(t.Context(), cp, o)
	if err != nil {
		t.Fatal(err)
	}
	a.Close()
	a.marker = b.m
	b.Tracker = a
	return b
}

// insert passes an event of the stream, in a transaction of its own.
func (b *afterBench) insert(t *testing.T, table, id string, dead bool) {
	t.Helper()
	b.seq++
	commit := b.at.Routed.LSN + 1
	c := &replication.Change{Op: replication.OpCreate, Relation: b.rels[table], Txn: &replication.Transaction{XID: checkpoint.XID(b.seq), CommitLSN: commit},
		New: replication.Tuple{{Kind: replication.ValueText, Text: []byte(id)}}}
	b.Begin(b.at.Sent)
	if err := b.Routed(c, dead, b.at); err != nil {
		t.Fatal(err)
	}
	b.at.Routed = checkpoint.Position{LSN: commit + 10, CommitLSN: commit}
	b.at.Sent = b.at.Routed.LSN
}

// deliver commits the changes so far and returns the checkpoint.
func (b *afterBench) deliver() *checkpoint.After {
	cp := checkpoint.Checkpoint{Position: b.at.Routed}
	b.Checkpoint(&cp, b.at)
	b.Delivered(b.at.Routed)
	return cp.After
}

// round passes one job to the marker, if there is one.
func (b *afterBench) round() bool {
	b.Dispatch(b.now)
	if !b.m.work() {
		return false
	}
	b.Complete(b.now, false)
	return true
}

// settleAll works until nothing is left to be done for the moment.
func (b *afterBench) settleAll(t *testing.T) {
	t.Helper()
	for n := 0; b.round(); n++ {
		if n > 100_000 {
			t.Fatal("it never comes to rest")
		}
	}
}

// pass lets time pass.
func (b *afterBench) pass(d time.Duration) { b.now = b.now.Add(d) }

// Many locked rows do not prevent the others from being marked, and the marker does not spend all its time waiting
// for them.
func TestRowsThatAreLockedDoNotKeepOthersFromBeingMarked(t *testing.T) {
	b := newAfterBench(t, checkpoint.Checkpoint{}, "outbox")
	for i := range 5000 {
		id := fmt.Sprint(i)
		b.insert(t, "outbox", id, false)
		if i%100 == 7 || i < 20 {
			b.m.trouble[id] = "55P03"
		}
	}
	locked := len(b.m.trouble)
	b.deliver()
	b.settleAll(t)
	if n := len(b.m.marked); n != 5000-locked {
		t.Fatalf("%d rows are marked, want %d", n, 5000-locked)
	}
	// A locked row costs some halvings of a thousand, not a try of each of its neighbours.
	if limit := 5 + 12*2*locked; b.m.jobs > limit {
		t.Errorf("%d statements, want at most %d", b.m.jobs, limit)
	}
	// New rows are marked at once, though the locked ones are due for another try.
	b.pass(time.Minute)
	b.m.jobs = 0
	b.insert(t, "outbox", "new", false)
	b.deliver()
	for range 2 {
		b.round()
	}
	if !slices.Contains(b.m.marked, "new") {
		t.Error("a new row waits behind locked ones")
	}
	if free := b.Confirmable(b.at.Routed.LSN, b.at); free >= 10 {
		t.Errorf("PostgreSQL may be told of %s, behind a row that is not marked", free)
	}
	clear(b.m.trouble)
	for range 20 {
		b.pass(time.Minute)
		b.settleAll(t)
	}
	if n := len(b.m.marked); n != 5001 || len(b.rows) != 0 || b.suspects != 0 {
		t.Errorf("%d rows are marked, %d are left, %d in trouble", n, len(b.rows), b.suspects)
	}
	if free := b.Confirmable(b.at.Routed.LSN, b.at); free != b.at.Routed.LSN {
		t.Errorf("PostgreSQL may be told of %s, want all of %s", free, b.at.Routed.LSN)
	}
}

// A table that cannot be marked at all does not keep another from it.
func TestATableThatCannotBeMarkedDoesNotKeepAnotherFromIt(t *testing.T) {
	b := newAfterBench(t, checkpoint.Checkpoint{}, "first", "second")
	b.m.table["first"] = "42501"
	for i := range 10 {
		b.insert(t, "first", fmt.Sprintf("f%d", i), false)
		b.insert(t, "second", fmt.Sprintf("s%d", i), false)
	}
	b.deliver()
	b.settleAll(t)
	if n := len(b.m.marked); n != 10 {
		t.Fatalf("%d rows are marked, want those of the second table", n)
	}
	if b.problem == "" {
		t.Error("nothing is said of the first table")
	}
	b.insert(t, "second", "s10", false)
	b.deliver()
	b.settleAll(t)
	if b.problem == "" {
		t.Error("a row of the second table took the first one's problem away")
	}
	delete(b.m.table, "first")
	b.pass(time.Minute)
	b.settleAll(t)
	if len(b.rows) != 0 || b.problem != "" {
		t.Errorf("%d rows are left; reported problem: %q", len(b.rows), b.problem)
	}
}

// A failure that concerns everything is waited out with everything.
func TestAFailureOfTheServerIsWaitedOut(t *testing.T) {
	b := newAfterBench(t, checkpoint.Checkpoint{}, "first", "second")
	b.insert(t, "first", "f", false)
	b.insert(t, "second", "s", false)
	b.deliver()
	b.m.table["first"], b.m.table["second"] = "53100", "53100" // disk full
	b.settleAll(t)
	if b.m.jobs != 1 {
		t.Errorf("%d statements, want one", b.m.jobs)
	}
	if d := b.NextWake(b.now); d <= 0 || d > maxTableRetry {
		t.Errorf("it wakes in %s", d)
	}
	clear(b.m.table)
	b.pass(time.Minute)
	b.settleAll(t)
	if len(b.m.marked) != 2 {
		t.Errorf("marked: %v", b.m.marked)
	}
}

// A statement that takes too long is run with fewer rows.
func TestASlowStatementGetsFewerRows(t *testing.T) {
	b := newAfterBench(t, checkpoint.Checkpoint{}, "outbox")
	for i := range rowsPerMark {
		b.insert(t, "outbox", fmt.Sprint(i), false)
	}
	b.deliver()
	b.m.table["outbox"] = "57014"
	b.round()
	if b.lanes[1].size != rowsPerMark/2 {
		t.Errorf("the next job has %d rows, want half of them", b.lanes[1].size)
	}
	clear(b.m.table)
	b.settleAll(t)
	if len(b.m.marked) != rowsPerMark {
		t.Errorf("%d rows are marked", len(b.m.marked))
	}
}

// Nothing is marked before its delivery, nothing twice, and a row whose transaction cannot be
// seen yet is waited for.
func TestRowsAreMarkedAfterTheirDelivery(t *testing.T) {
	b := newAfterBench(t, checkpoint.Checkpoint{}, "outbox")
	b.insert(t, "outbox", "a", false)
	b.insert(t, "outbox", "dead", true)
	if b.round() {
		t.Fatal("a row that is not delivered was handed out")
	}
	out := b.deliver()
	if want := (checkpoint.ChangeID{CommitLSN: b.at.Routed.CommitLSN}); len(out.Dead) != 1 || out.Dead[0] != want {
		t.Errorf("dead letters %v, want %v", out.Dead, want)
	}
	b.insert(t, "outbox", "b", false)
	b.m.unseen["a"] = true
	b.settleAll(t)
	if len(b.m.marked) > 0 || b.Confirmable(99, b.at) != 0 {
		t.Errorf("marked %v, free %s", b.m.marked, b.Confirmable(99, b.at))
	}
	delete(b.m.unseen, "a")
	b.pass(time.Minute)
	b.settleAll(t)
	b.deliver()
	b.settleAll(t)
	if !slices.Equal(b.m.marked, []string{"a", "b"}) {
		t.Errorf("marked %v, want a and b", b.m.marked)
	}
}

// After a restart, exactly the delivered rows are marked.
func TestARestartMarksWhatWasDelivered(t *testing.T) {
	id := func(lsn checkpoint.LSN) checkpoint.ChangeID { return checkpoint.ChangeID{CommitLSN: lsn} }
	cp := checkpoint.Checkpoint{Position: checkpoint.Position{LSN: 200, CommitLSN: 190}, After: &checkpoint.After{
		Done: id(20), Dead: []checkpoint.ChangeID{id(40)}, Skipped: []checkpoint.ChangeRange{{From: id(50), To: id(60)}},
		Tables: map[uint32]checkpoint.AfterTable{1: {From: id(10), Key: []string{"id"}, Rows: [][]string{{"read"}}}, 2: {From: id(30)}},
	}}
	b := newAfterBench(t, cp, "first", "second", "third")
	for _, table := range []string{"first", "second", "third"} {
		for lsn := checkpoint.LSN(5); lsn <= 75; lsn += 10 {
			for _, at := range []checkpoint.LSN{lsn, lsn + 5} {
				c := &replication.Change{Op: replication.OpCreate, Relation: b.rels[table], Txn: &replication.Transaction{CommitLSN: at},
					New: replication.Tuple{{Kind: replication.ValueText, Text: fmt.Appendf(nil, "%s %d", table, at)}}}
				b.Begin(b.at.Sent)
				if err := b.Resent(c, b.at); err != nil {
					t.Fatal(err)
				}
				b.at.Sent = at + 1
			}
		}
	}
	b.settleAll(t)
	slices.Sort(b.m.marked)
	want := []string{"first 20", "first 25", "first 30", "first 35", "first 45", "first 60", "first 65", "first 70", "first 75", "first 80", "read",
		"second 30", "second 35", "second 45", "second 60", "second 65", "second 70", "second 75", "second 80"}
	if !slices.Equal(b.m.marked, want) {
		t.Errorf("marked %v\nwant   %v", b.m.marked, want)
	}
	// Nothing new has arrived. Rows not yet resent are not done.
	if out := b.deliver(); out.Done.CommitLSN > b.at.Sent || len(out.Skipped) > 1 {
		t.Errorf("checkpoint %+v, and the stream has sent no more than %s", out, b.at.Sent)
	}
}

// A renamed table stays known across repeated restarts until its pending rows have been resent.
func TestWhatWaitsInARenamedTableIsNotForgotten(t *testing.T) {
	from := checkpoint.AfterTable{From: checkpoint.ChangeID{CommitLSN: 10}}
	cp := checkpoint.Checkpoint{Position: checkpoint.Position{LSN: 200, CommitLSN: 190}, After: &checkpoint.After{
		Done: from.From, Tables: map[uint32]checkpoint.AfterTable{1: from, 9: from},
	}}
	b := newAfterBench(t, cp, "outbox")
	if out := b.deliver(); out.Tables[9].From != from.From {
		t.Errorf("checkpoint %+v; want the renamed table in it", out.Tables)
	}
	b.insert(t, "outbox", "new", false)
	if out := b.deliver(); len(out.Tables) != 1 {
		t.Errorf("checkpoint %+v; want the outbox alone in it", out.Tables)
	}
}

// Rows of a snapshot are stored by one key, though the table got another one in between.
func TestRowsOfASnapshotAreStoredByOneKey(t *testing.T) {
	b := newAfterBench(t, checkpoint.Checkpoint{}, "outbox")
	read := func(rel *replication.Relation, texts ...string) {
		c := &replication.Change{Op: replication.OpRead, Relation: rel, Read: &replication.ReadPoint{}}
		for _, text := range texts {
			c.New = append(c.New, replication.Value{Kind: replication.ValueText, Text: []byte(text)})
		}
		if err := b.Routed(c, false, b.at); err != nil {
			t.Fatal(err)
		}
	}
	read(b.rels["outbox"], "a")
	keyed := *b.lanes[1].target
	keyed.Key, keyed.NoUniqueKey = []string{"n", "id"}, false
	b.lanes[1] = newLane(&keyed)
	read(&replication.Relation{OID: 1, Schema: "public", Name: "outbox", Columns: []replication.Column{{Name: "n"}, {Name: "id"}}}, "7", "b")
	want := checkpoint.AfterTable{Key: []string{"id"}, Rows: [][]string{{"a"}, {"b"}}}
	if got := b.deliver().Tables[1]; !slices.Equal(got.Key, want.Key) || !slices.EqualFunc(got.Rows, want.Rows, slices.Equal) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// A column of the key that had another name when the row was written does not end the
// stream: the event's id finds the row.
func TestARowIsFoundByItsEventWhereTheKeyHadAnotherName(t *testing.T) {
	b := newAfterBench(t, checkpoint.Checkpoint{}, "outbox")
	old := &replication.Relation{OID: 1, Schema: "public", Name: "outbox", Columns: []replication.Column{{Name: "uid"}}}
	c := &replication.Change{Op: replication.OpCreate, Relation: old, Txn: &replication.Transaction{CommitLSN: 1}, New: replication.Tuple{{Kind: replication.ValueText, Text: []byte("x")}}}
	if err := b.Routed(c, false, b.at); err == nil {
		t.Error("a row without the event's id was taken")
	}
}

// The memory of rows that are done is given back, whatever else is in the way.
func TestMarksTakeBoundedMemory(t *testing.T) {
	b := newAfterBench(t, checkpoint.Checkpoint{}, "outbox")
	b.m.trouble["stuck"] = "P0001"
	b.insert(t, "outbox", "stuck", false)
	most := 0
	for i := range 200 {
		for n := range 100 {
			b.insert(t, "outbox", fmt.Sprintf("%d-%d", i, n), false)
		}
		b.deliver()
		b.settleAll(t)
		most = max(most, len(b.rows))
	}
	if most > 2*rowsPerMark+200 {
		t.Errorf("%d rows were in memory, and one is not marked", most)
	}
	for i := 0; b.CanStream(b.at); i++ {
		if i > 2*maxUnmarked {
			t.Fatal("the stream never waits for marks")
		}
		b.insert(t, "outbox", fmt.Sprint(i), false)
		b.committed = b.at.Routed
	}
	if n := len(b.rows) - b.done; n != maxUnmarked {
		t.Errorf("the stream waits at %d rows, want %d", n, maxUnmarked)
	}
}

// The next session's Tracker reports only changes, so it would never clear them.
func TestCloseWithdrawsProblems(t *testing.T) {
	b := newAfterBench(t, checkpoint.Checkpoint{}, "a")
	blocked := true
	b.problem, b.o.OnBlocked = "cannot mark", func(now bool) { blocked = now }
	b.Close()
	if b.problem != "" || blocked {
		t.Errorf("problem %q, blocked %v; want neither", b.problem, blocked)
	}
}

func TestTheProblemOmitsAMessageThatMayQuoteARow(t *testing.T) {
	for code, shown := range map[string]bool{"P0001": false, "22P02": false, "42501": true} {
		b := newAfterBench(t, checkpoint.Checkpoint{}, "first")
		b.m.table["first"] = code
		b.insert(t, "first", "f", false)
		b.deliver()
		b.settleAll(t)
		if !strings.Contains(b.problem, code) || strings.Contains(b.problem, "in trouble") != shown {
			t.Errorf("%s: %q", code, b.problem)
		}
	}
}
