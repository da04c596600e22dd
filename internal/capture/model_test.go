package capture

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/sweep"
	"github.com/walrelay/walrelay/internal/routing/lookup"
	"github.com/walrelay/walrelay/internal/verify/audit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

var (
	modelSeed  = flag.Uint64("model.seed", 0, "run this seed of the model alone")
	modelSeeds = flag.Uint64("model.seeds", 60, "how many seeds the model runs")
)

// TestRepairsAgainstModel runs the real Coordinator, Merger, Sweeper, Router and checkpoint codec in random order with
// the application, gaps in the stream, truncates, dead letters, compaction, new partitions and kills. Two tables share
// one topic. It checks that:
//
//  1. no truncate is sent, unless the application's may be;
//  2. a sweep deletes only a live key, whose row was removed after the key's last record;
//  3. in the end the topic has exactly the keys of both tables, and nothing is marked as stale.
func TestRepairsAgainstModel(t *testing.T) {
	first, last := uint64(1), *modelSeeds
	if *modelSeed != 0 {
		first, last = *modelSeed, *modelSeed
	}
	deletes := 0
	for seed := first; seed <= last; seed++ {
		m := newModel(t, seed)
		for range 3000 {
			m.step()
		}
		m.finish()
		deletes += m.deletes
	}
	if deletes < int(last-first) {
		t.Errorf("only %d deletes of sweeps were checked", deletes)
	}
}

// model is a database, Kafka and a connector. A row is a word, which is in both of its columns.
type model struct {
	t     *testing.T
	seed  uint64
	r     *rand.Rand
	trace []string
	ticks time.Duration

	db       *fakeDatabase
	poisoned map[string]bool             // rows of table a that become dead letters
	removed  map[string][]checkpoint.Cut // by record key, where its row was removed

	options          router.Options
	topic            *router.Topic
	kafka            fakeTopics
	position, stored []byte
	live             map[string]map[int32]checkpoint.Cut // by key and partition, the position of its last record
	consumer         map[string]bool                     // the keys that are live by their last record in any partition
	readAt           map[string]checkpoint.LSN           // by key and position, where the WAL ended when its row was read
	deletes          int

	audit    audit.Options
	onRecord func(r kgo.Record, key, op string, at checkpoint.LSN, read bool) // may be nil

	process
}

// process is what a kill destroys.
type process struct {
	tables            *Coordinator
	watcher           *CatalogWatcher
	router            *router.Router
	log               *checkpoint.Log
	at                checkpoint.Position
	txn, change       int // the next to stream
	open              bool
	current, inFlight *router.Batch
	sent              checkpoint.Checkpoint
	background        []func() // reads and jobs that have not run or not been handed over yet
}

func newModel(t *testing.T, seed uint64) *model {
	m := &model{
		t: t, seed: seed, r: rand.New(rand.NewPCG(seed, 0)), topic: &router.Topic{Name: "t", MaxMessageBytes: 1 << 20},
		db:       &fakeDatabase{tables: map[string]*fakeTable{}, end: 100},
		poisoned: map[string]bool{}, removed: map[string][]checkpoint.Cut{},
		live: map[string]map[int32]checkpoint.Cut{}, consumer: map[string]bool{},
		readAt: map[string]checkpoint.LSN{},
	}
	m.topic.SetPartitions(2)
	m.options = router.Options{
		Name: "c", Prefix: "c", Database: "db", Tombstones: seed%5 != 0, Unwrapped: seed%4 == 3,
		Tables: func(string, string) bool { return true }, TableTopic: func(string, string) string { return "t" },
		DeadLetterTopic: "dead", DeadLetterOn: []string{router.ReasonEncode},
		Debezium: &router.DebeziumOptions{Truncates: router.TruncatesNone, Schemas: seed%4 == 2},
	}
	if seed%4 == 0 {
		m.options.Debezium = nil
	}
	for _, table := range [][2]string{{"a", "id"}, {"b", "v"}} {
		oid := m.db.newOID()
		m.db.tables[table[0]] = &fakeTable{oid: oid, name: table[0], key: table[1:], entry: oid, file: oid}
		m.db.tables[table[0]].rows = []string{"0", "1", "2", "3", "4", "5"}
	}
	m.start()
	return m
}

// now is a clock that does not depend on the machine.
func (m *model) now() time.Time {
	m.ticks += time.Millisecond
	return time.Unix(1e9, 0).Add(m.ticks)
}

func (m *model) logf(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *model) fatalf(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("seed %d (again with -model.seed=%[1]d): %s\n%s", m.seed, fmt.Sprintf(format, args...),
		strings.Join(m.trace[max(0, len(m.trace)-150):], "\n"))
}

func (m *model) check(err error) {
	m.t.Helper()
	if err != nil {
		m.fatalf("%v", err)
	}
}

func (m *model) step() {
	switch n := m.r.IntN(1000); {
	case n < 35:
		m.write(true)
	case n < 39:
		m.write(false)
	case n < 42:
		m.kill()
	case n < 48:
		m.kafka.compact()
	case n < 49 && m.options.Debezium != nil: // a truncate that is sent applies to its partition only
		m.topic.SetPartitions(m.topic.Partitions + 1)
	default:
		m.work()
	}
}

func (m *model) work() {
	switch n := m.r.IntN(100); {
	case n < 35:
		m.stream()
	case n < 43:
		update, err := m.watcher.Poll(m.t.Context(), nil, nil, true)
		m.check(err)
		m.check(m.tables.Apply(update, m.now()))
	case n < 63 && len(m.background) > 0:
		i := m.r.IntN(len(m.background))
		run := m.background[i]
		m.background = slices.Delete(m.background, i, i+1)
		run()
	case n < 82:
		m.emit()
	case m.inFlight == nil:
		m.send()
	default:
		m.commit()
		m.tables.Delivered()
	}
}

// The application

func (m *model) row(t *fakeTable, word string) replication.Tuple {
	row := replication.Tuple{{Kind: replication.ValueText, Text: []byte(word)}, {Kind: replication.ValueText, Text: []byte(word)}}
	if t.name == "a" && m.poisoned[word] {
		row[1].Text = []byte("\xff")
	}
	return row
}

func modelKey(t *fakeTable, word string) string { return fmt.Sprintf(`{%q:%q}`, t.key[0], word) }

// write commits a transaction. If it is not published, its table has left the publication for that long.
func (m *model) write(published bool) {
	t := m.db.sorted()[m.r.IntN(2)]
	var changes []replication.Change
	remove := func(word string) {
		key := modelKey(t, word)
		m.removed[key] = append(m.removed[key], checkpoint.Cut{CommitLSN: m.db.end, Changes: uint64(len(changes))})
	}
	for range 1 + m.r.IntN(4) {
		word := fmt.Sprint(m.r.IntN(10))
		c := replication.Change{Relation: t.relation()}
		switch at, exists := slices.BinarySearch(t.rows, word); {
		case m.r.IntN(60) == 0:
			for _, word := range t.rows {
				remove(word)
			}
			c.Op, t.rows = replication.OpTruncate, nil
		case !exists:
			c.Op, c.New, t.rows = replication.OpCreate, m.row(t, word), slices.Insert(t.rows, at, word)
		case m.r.IntN(3) == 0:
			m.poisoned[word] = m.poisoned[word] || t.name == "a" && word < "2"
			c.Op, c.New = replication.OpUpdate, m.row(t, word)
		default:
			remove(word)
			c.Op, c.Old, c.OldIsKey = replication.OpDelete, m.row(t, word), true
			c.Old[1].Text, t.rows = []byte(word), slices.Delete(t.rows, at, at+1)
		}
		m.logf("%d: %s %s %s, published: %t", m.db.end, c.Op, t.name, word, published)
		changes = append(changes, c)
	}
	if !published {
		changes, t.entry = nil, m.db.newOID()
	}
	m.db.commit(changes)
}

// The connector

func (m *model) load() checkpoint.Checkpoint {
	if m.position == nil {
		return checkpoint.Checkpoint{Position: checkpoint.Beginning(100)}
	}
	cp, _, delta, err := checkpoint.DecodePosition(m.position)
	m.check(err)
	m.check(checkpoint.DecodeState(m.stored, &cp))
	cp.Apply(delta)
	return cp
}

func (m *model) kill() {
	m.logf("kill")
	if m.inFlight != nil && m.r.IntN(2) == 0 {
		m.commit()
	}
	m.tables.Close()
	m.start()
}

func (m *model) start() {
	cp, log := m.load(), zerolog.Nop()
	state := NewState(nil, log)
	m.db.selection = &plan.Selection{
		Options: plan.Options{Readers: 1, Rows: 3, Bytes: 1 << 20}, Match: m.options.Tables,
		HidesKey: HidesKey(lookup.Columns{}, false, nil), SetAside: state.SetAside.OIDs,
	}
	m.process = process{at: cp.Position, log: checkpoint.NewLog(cp), current: m.newBatch()}
	var err error
	m.tables, err = NewCoordinator(m.t.Context(), cp, cp.Position.LSN, Options{
		Planner: &Planner{Selection: m.db.selection, State: state, Checkpoint: cp, Logger: log, scripted: m.db},
		Hidden:  &HiddenColumns{}, State: state, Limits: scriptLimits(), Logger: log, OnPartition: func(_, _ uint32) {},
		Topic: func(string, string) checkpoint.Topic { return checkpoint.Topic{Name: "t"} },
		Audit: m.audit,
		Sweep: sweep.Options{
			Format: sweep.Format{Router: m.options}, Topics: &m.kafka, Run: m.run,
			Limits: sweep.Limits{Memory: 1 << 20, Touched: 4, Page: 2},
		},
	})
	m.check(err)
	m.router, err = router.NewRouter(m.options, m)
	m.check(err)
	m.check(m.router.Guard())
	m.router.OnTruncate = m.tables.TruncateRouted
	m.watcher, err = m.tables.Resume(m.t.Context(), cp, func(context.Context, int64) (plan.RequestBatch, error) {
		return plan.RequestBatch{}, nil
	})
	m.check(err)
	m.watcher.OnWaiting = func([]string) {}
	m.tables.Start(m, cp.Position.LSN)
	for m.txn < len(m.db.wal) && cp.Position.HasTransaction(m.db.wal[m.txn].CommitLSN) {
		m.txn++
	}
}

// newBatch returns a batch that is soon full, so that rows and deletes are delivered in pieces.
func (m *model) newBatch() *router.Batch {
	return router.NewBatch(router.Limits{Bytes: 1 << 10 << m.r.IntN(6), Records: 2 + m.r.IntN(10)})
}

// stream receives one event.
func (m *model) stream() {
	if m.txn == len(m.db.wal) {
		m.tables.Paused(m.now()) // a read of keys waits for that
		return
	}
	switch txn := &m.db.wal[m.txn]; {
	case !m.open:
		if paused, _ := m.tables.Paused(m.now()); !paused {
			m.open = true
			m.tables.Begin(txn.XID)
		}
	case m.change < len(txn.changes):
		c := txn.changes[m.change]
		c.Txn, c.Seq = &txn.Transaction, uint64(m.change)
		m.change++
		verdict, err := m.tables.Change(m.t.Context(), &c, m.now())
		if m.check(err); verdict != snapshot.Emit {
			m.fatalf("verdict %d", verdict)
		}
		_, err = m.RouteChange(m.t.Context(), &c)
		m.check(err)
	default:
		m.at = checkpoint.Position{LSN: txn.EndLSN, CommitLSN: txn.CommitLSN, CommitTime: txn.CommitTime}
		m.txn, m.change, m.open = m.txn+1, 0, false
		m.tables.Reached(txn.EndLSN)
		m.current.Advance(m.at, true)
	}
}

func (m *model) emit() {
	m.check(m.tables.Dispatch(m.t.Context(), m.now()))
	if m.open {
		return
	}
	added, err := m.tables.Emit(m.t.Context(), m, m.current, m.at.CommitLSN, m.now())
	if m.check(err); added {
		m.current.Advance(m.at, false)
	}
}

func (m *model) send() {
	m.inFlight, m.current = m.current, m.newBatch()
	m.inFlight.MoveTail(m.current)
	m.sent = checkpoint.Checkpoint{Position: m.at, Source: checkpoint.Source{SystemID: "1", Database: "db"}}
	m.tables.Checkpoint(&m.sent)
	m.tables.Sending(m.inFlight)
}

func (m *model) commit() {
	b := m.inFlight
	m.inFlight = nil
	for i := range b.Prefix() {
		r := &b.Prefix()[i]
		out := kgo.Record{Topic: r.Topic().Name, Key: b.Key(r), Value: b.Value(r)}
		for h, end := r.Headers(); h < end; h++ {
			name, value := b.Header(h)
			out.Headers = append(out.Headers, kgo.RecordHeader{Key: name, Value: value})
		}
		for partition, end := r.Partitions(out.Key); partition < end && !r.Dead(); partition++ {
			out.Partition = partition
			m.log.SetPartitions(out.Topic, m.topic.Partitions)
			m.kafka.commit(out)
			m.consume(out)
		}
	}
	records, err := m.log.Records(&m.sent)
	m.check(err)
	for _, r := range records {
		if string(r.Key) == checkpoint.KeyState {
			m.stored = slices.Clone(r.Value)
		} else {
			m.position = slices.Clone(r.Value)
		}
	}
	m.log.Committed(0)
}

// Lookup implements router.Topics.
func (m *model) Lookup(name string) *router.Topic {
	if name == m.topic.Name {
		return m.topic
	}
	return &router.Topic{Name: name, Partitions: 1, MaxMessageBytes: 1 << 20}
}

func (m *model) AcceptsRows() bool { return true }

func (m *model) RouteChange(_ context.Context, c *replication.Change) (bool, error) {
	if c.Op == replication.OpRead {
		key := modelKey(m.db.byOID(c.Relation.OID), string(c.New[0].Text)) + c.Read.CommitLSN.String()
		m.readAt[key] = cmp.Or(m.readAt[key], checkpoint.LSN(c.Read.Xmin*10))
	}
	before := m.current.Records()
	err := m.router.Route(c, m.current)
	if m.current.Records() > before && m.current.LastIsDeadLetter() {
		m.tables.DeadLettered(c, m.router.RecordKey)
	}
	return true, err
}

// run runs a job at some later step, and hands over its result at a still later one.
func (m *model) run(job sweep.Job) {
	m.background = append(m.background, func() {
		finish := job(m.t.Context())
		m.background = append(m.background, func() { m.check(m.tables.Apply(Update{Swept: finish}, m.now())) })
	})
}

// Do reads a chunk at some later step, and hands it over at a still later one.
func (m *model) Do(o *snapshot.Order) {
	m.background = append(m.background, func() {
		t := m.db.byOID(o.Table.OID)
		c := &snapshot.Chunk{Order: o, Snapshot: m.db.mvcc(), LSN: m.db.end, Time: m.now(), Last: true}
		c.Shape = snapshot.Shape{Relation: t.relation(), Key: t.relation().Key(), Estimate: -1}
		c.Rows.Reset(2)
		for _, word := range t.rows {
			asked := slices.ContainsFunc(o.Keys, func(key []string) bool { return key[0] == word })
			if !asked && (o.Kind != snapshot.OrderRange || o.After != nil && word <= o.After[0]) {
				continue
			}
			if c.Last = asked || c.Rows.Len() < o.Rows; !c.Last {
				break
			}
			row := m.row(t, word)
			c.Rows.Add([][]byte{row[0].Text, row[1].Text})
		}
		m.background = append(m.background, func() { m.check(m.tables.HandleChunk(m.t.Context(), c, m.now())) })
	})
}

func (m *model) Chunks() <-chan *snapshot.Chunk { return nil }
func (m *model) Recycle(*snapshot.Chunk)        {}

// The oracle

// consume checks a committed record and applies it.
func (m *model) consume(r kgo.Record) {
	var value struct {
		Op      string
		Source  struct{ Table string }
		Payload *struct{ Op string }
	}
	var wrapped struct{ Payload json.RawMessage }
	key := string(r.Key)
	if json.Unmarshal(r.Key, &wrapped) == nil && wrapped.Payload != nil {
		key = string(wrapped.Payload)
	}
	if r.Value != nil {
		m.check(json.Unmarshal(r.Value, &value))
	}
	if value.Payload != nil {
		value.Op = value.Payload.Op
	}
	commit, seq, read, err := checkpoint.ParseHeader(string(r.Headers[0].Value))
	m.check(err)
	at, repair := checkpoint.Cut{CommitLSN: commit, Changes: seq}, len(r.Headers) > 1 && r.Headers[1].Key == "repair"
	m.logf("    record %s %q in %d at %v, tombstone: %t, repair: %t", key, value.Op, r.Partition, at, r.Value == nil, repair)
	if m.onRecord != nil {
		m.onRecord(r, key, value.Op, commit, read)
	}
	switch {
	case value.Op == "t" && (read || m.options.Debezium != nil):
		m.fatalf("a truncate was sent")
	case value.Op == "t":
		for key, slots := range m.live {
			if _, here := slots[r.Partition]; here && strings.HasPrefix(key, `{"`+m.db.tables[value.Source.Table].key[0]) {
				delete(slots, r.Partition)
				delete(m.consumer, key)
			}
		}
	case r.Value != nil && value.Op != "d":
		if m.live[key] == nil {
			m.live[key] = map[int32]checkpoint.Cut{}
		}
		if read { // a gap may have removed the row before it was emitted
			at = checkpoint.Cut{CommitLSN: m.readAt[key+commit.String()] - 1}
		}
		m.live[key][r.Partition], m.consumer[key] = at, true
	default:
		if repair && (r.Value != nil || m.options.Unwrapped) {
			m.checkDelete(key, r.Partition, at)
		}
		delete(m.live[key], r.Partition)
		delete(m.consumer, key)
	}
}

func (m *model) checkDelete(key string, partition int32, at checkpoint.Cut) {
	m.deletes++
	if _, live := m.live[key][partition]; !live {
		m.fatalf("%s is deleted, but it is not live in partition %d", key, partition)
	}
	for _, last := range m.live[key] {
		if !slices.ContainsFunc(m.removed[key], func(gone checkpoint.Cut) bool {
			later := gone.CommitLSN > last.CommitLSN || gone.CommitLSN == last.CommitLSN && gone.Changes > last.Changes
			return later && gone.CommitLSN <= at.CommitLSN
		}) {
			m.fatalf("%s is deleted, but its row has existed since %v", key, last)
		}
	}
}

// finish lets the connector catch up, and compares the topic with the tables.
func (m *model) finish() {
	for quiet, steps := 0, 0; quiet < 200; steps++ {
		if m.work(); m.txn == len(m.db.wal) && m.tables.Finished() {
			quiet++
		} else if quiet = 0; steps > 50_000 {
			m.fatalf("the connector does not finish: %+v", m.load().Members)
		}
	}
	m.tables.Close()
	extra := maps.Clone(m.consumer)
	for _, t := range m.db.sorted() {
		for _, word := range t.rows {
			key := modelKey(t, word)
			if delete(extra, key); !m.consumer[key] && (t.name != "a" || !m.poisoned[word]) {
				m.fatalf("%s is missing", key)
			}
		}
	}
	if len(extra) > 0 {
		m.fatalf("the topic still has %v", extra)
	}
	for table, member := range m.load().Members {
		if member.Stale {
			m.fatalf("%s is stale: %+v, %+v", table, member.Marks, member.Repair)
		}
	}
}
