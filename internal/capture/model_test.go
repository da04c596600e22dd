package capture

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/survey"
	"github.com/walrelay/walrelay/internal/capture/sweep"
	"github.com/walrelay/walrelay/internal/routing/lookup"
	"github.com/walrelay/walrelay/internal/verify/audit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// model is a database, Kafka and a connector. A row is a word, which is in both of its columns.
type model struct {
	t     *testing.T
	with  settings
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
	requests         requestLog
	producer         int64 // the connector's producer id
	aside            map[string]bool
	// polls counts the catalog polls, and pollsAtRest those before the connector last had work.
	polls, pollsAtRest int

	history

	audit    audit.Options
	onRecord func(r kgo.Record, key, op string, at checkpoint.LSN, read bool) // may be nil

	process
}

// process is what a kill destroys.
type process struct {
	state             *State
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

// settings are the words of a world's configuration.
type settings []string

func (s settings) has(word string) bool { return slices.Contains(s, word) }

// limit returns n if the settings have word, and otherwise 0.
func (s settings) limit(word string, n int64) int64 {
	if s.has(word) {
		return n
	}
	return 0
}

func newModel(t *testing.T, seed uint64, with settings) *model {
	m := &model{
		t: t, with: with, r: rand.New(rand.NewPCG(seed, 0)), topic: &router.Topic{Name: "t", MaxMessageBytes: 1 << 20},
		db:       &fakeDatabase{tables: map[string]*fakeTable{}, end: 100},
		poisoned: map[string]bool{}, removed: map[string][]checkpoint.Cut{},
		live: map[string]map[int32]checkpoint.Cut{}, consumer: map[string]bool{},
		readAt: map[string]checkpoint.LSN{}, producer: 1, aside: map[string]bool{}, history: newHistory(),
		audit: audit.Options{Board: audit.NewBoard(nil)},
	}
	m.topic.SetPartitions(2)
	m.options = router.Options{
		Name: "c", Prefix: "c", Database: "db", Tombstones: !with.has("no-tombstones"), Unwrapped: with.has("bare"),
		Tables: func(string, string) bool { return true }, TableTopic: func(string, string) string { return "t" },
		DeadLetterTopic: "dead", DeadLetterOn: []string{router.ReasonEncode},
		OthersWrite: func(string, string) (bool, error) { return with.has("others-visible") && m.did["stranger"], nil },
	}
	if with.has("debezium") || with.has("bare") {
		m.options.Debezium = &router.DebeziumOptions{
			Truncates: router.TruncatesNone, Schemas: with.has("schemas") && !with.has("bare"),
		}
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

// failure is what a model panics with, so that a world can be run again with fewer events.
type failure struct{ rule, text string }

func (m *model) fatalf(format string, args ...any) {
	panic(failure{format, fmt.Sprintf(format, args...)})
}

// try returns the failure of run, if it has one.
func try(run func()) (f *failure) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			f = &r
		default:
			panic(r)
		}
	}()
	run()
	return nil
}

func (m *model) lastTrace() string {
	return strings.Join(m.trace[max(0, len(m.trace)-*traceLines):], "\n")
}

func (m *model) check(err error) {
	if err != nil {
		m.fatalf("%v", err)
	}
}

func (m *model) work() {
	switch n := m.r.IntN(100); {
	case n < 35:
		m.stream()
	case n < 43:
		update, err := m.watcher.Poll(m.t.Context(), nil, nil, true)
		m.check(err)
		m.polls++
		update.Requests = m.requests.from(m.tables.NextRequest())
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
			m.happened("truncate", t.name)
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
	if *traceLog {
		log = zerolog.New(m)
	}
	m.db.selection = &plan.Selection{
		Options: plan.Options{
			Readers: 1, Rows: 3, Bytes: 1 << 20,
			RereadLimit: m.with.limit("reread-limit", 5), DeleteLimit: m.with.limit("delete-limit", deleteLimit),
		},
		Match: m.options.Tables, HidesKey: HidesKey(lookup.Columns{}, false, nil), SetAside: state.SetAside.OIDs,
	}
	m.process = process{state: state, at: cp.Position, log: checkpoint.NewLog(cp), current: m.newBatch()}
	m.survey()
	var err error
	m.tables, err = NewCoordinator(m.t.Context(), cp, cp.Position.LSN, Options{
		Planner: &Planner{Selection: m.db.selection, State: state, Checkpoint: cp, Logger: log, Scripted: m.db},
		Hidden:  &HiddenColumns{}, State: state, Limits: scriptLimits(), Logger: log, OnPartition: func(_, _ uint32) {},
		Topic: func(string, string) checkpoint.Topic { return checkpoint.Topic{Name: "t"} },
		Audit: m.audit,
		Sweep: sweep.Options{
			Format: sweep.Format{Router: m.options, Producers: m.producers}, Topics: &m.kafka, Run: m.run,
			Limits: sweep.Limits{Memory: 1 << 20, Touched: 4, Page: 2},
		},
	})
	m.check(err)
	m.router, err = router.NewRouter(m.options, m)
	m.check(err)
	m.check(m.router.Guard())
	m.router.OnTruncate = m.tables.TruncateRouted
	m.watcher, err = m.tables.Resume(m.t.Context(), cp, func(_ context.Context, from int64) (plan.RequestBatch, error) {
		return m.requests.from(from), nil
	})
	m.check(err)
	m.watcher.OnWaiting = func([]string) {}
	m.tables.Start(m, cp.Position.LSN)
	for m.txn < len(m.db.wal) && cp.Position.HasTransaction(m.db.wal[m.txn].CommitLSN) {
		m.txn++
	}
}

// Write adds a line of the connector's log to the trace.
func (m *model) Write(line []byte) (int, error) {
	m.logf("    %s", bytes.TrimSpace(line))
	return len(line), nil
}

func (m *model) producers(context.Context) ([]int64, error) { return m.load().Producers, nil }

// survey sets aside exactly the tables in m.aside.
func (m *model) survey() {
	var found []survey.SetAside
	for _, t := range m.db.sorted() {
		if m.aside[t.name] {
			a, _ := survey.FromRefusal(t.oid, "s."+t.name, &checkpoint.Refusal{What: "refused"})
			found = append(found, a)
		}
	}
	m.check(m.state.SetAside.SetSurveyed(found))
}

// newBatch returns a batch that is soon full, so that rows and deletes are delivered in pieces.
func (m *model) newBatch() *router.Batch {
	return router.NewBatch(router.Limits{Bytes: 1 << 10 << m.r.IntN(6), Records: 2 + m.r.IntN(10)})
}

// stream receives one event.
func (m *model) stream() {
	if m.txn == len(m.db.wal) {
		m.tables.Rows.Paused(m.now()) // a read of keys waits for that
		return
	}
	switch txn := &m.db.wal[m.txn]; {
	case !m.open:
		if paused, _ := m.tables.Rows.Paused(m.now()); !paused {
			m.open = true
			m.tables.Begin(txn.XID)
		}
	case m.change < len(txn.changes):
		c := txn.changes[m.change]
		c.Txn, c.Seq = &txn.Transaction, uint64(m.change)
		m.change++
		verdict, err := m.tables.Change(m.t.Context(), &c, m.now())
		if m.check(err); verdict == snapshot.Emit {
			_, err = m.RouteChange(m.t.Context(), &c)
			m.check(err)
		} else if verdict != snapshot.Drop || !m.did["aside"] {
			m.fatalf("verdict %d", verdict)
		}
		m.tables.RecordIfDropped(&c, m.current)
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
	added, err := m.tables.Rows.Emit(m.t.Context(), m, m.current, m.at.CommitLSN, m.now())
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

// produce commits the records of a batch, and calls consume for each.
func (m *model) produce(b *router.Batch, producer int64, consume func(kgo.Record)) {
	for i := range b.Prefix() {
		r := &b.Prefix()[i]
		out := kgo.Record{Topic: r.Topic().Name, Key: b.Key(r), Value: b.Value(r), ProducerID: producer, Timestamp: m.now()}
		out.Attrs = kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Transactional: true})
		for h, end := r.Headers(); h < end; h++ {
			name, value := b.Header(h)
			out.Headers = append(out.Headers, kgo.RecordHeader{Key: name, Value: value})
		}
		for partition, end := r.Partitions(out.Key); partition < end && !r.Dead(); partition++ {
			out.Partition = partition
			m.kafka.commit(out)
			consume(out)
		}
	}
}

func (m *model) commit() {
	b := m.inFlight
	m.inFlight = nil
	m.produce(b, m.producer, func(r kgo.Record) {
		m.log.SetPartitions(r.Topic, m.topic.Partitions)
		m.consume(r)
	})
	m.log.SetProducer(m.producer)
	records, err := m.log.Records(&m.sent)
	m.check(err)
	for _, r := range records {
		switch id, isRequest := checkpoint.RequestID(r.Key); {
		case isRequest:
			m.requests.delete(id)
		case string(r.Key) == checkpoint.KeyState:
			m.stored = slices.Clone(r.Value)
		default:
			m.position = slices.Clone(r.Value)
		}
	}
	m.log.Committed(0)
	m.membersStored(m.sent.Members)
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
		key := modelKey(m.db.tables[c.Relation.Name], string(c.New[0].Text)) + c.Read.CommitLSN.String()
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
		defer func() {
			m.background = append(m.background, func() { m.check(m.tables.HandleChunk(m.t.Context(), c, m.now())) })
		}()
		if c.Gone = t == nil; c.Gone {
			return
		}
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
	})
}

func (m *model) Chunks() <-chan *snapshot.Chunk { return nil }
func (m *model) Recycle(*snapshot.Chunk)        {}
