package capture

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

var rewrite = flag.Bool("rewrite", false, "write the traces into testdata, to be reviewed as a diff")

// TestScripts runs the scripts in testdata/scripts: the real Coordinator, watchers, trackers, Merger and checkpoint
// codec over a fakeDatabase. Each line is followed by its full trace, indented: log lines, delivered records, what
// changes in the stored checkpoint, and the status's warnings. Commands on one line are separated by ";". Statements
// that are joined by "+" share a transaction.
//
// Statements (tables are in schema s and have the columns id and v; a row is one word):
//
//	create T ROW...             also create-keyless, create-unindexed, create-partitioned, create-unpublished
//	insert T ROW..., delete T ROW..., truncate T, drop T, rename T NEW
//	rename T unselected         changes under that name become no records
//	publish T, unpublish T, key T COLUMN...
//	new-constraint T, identity-full T, types T MEMBER-TYPES
//	rewrite T, vacuum T         a new file, with computed values or with the same rows
//	create-partition ROOT T, attach ROOT T, detach T
//	backup, restore             the server loses the transactions in between
//	lock T, unlock T, open-transaction, end-transaction
//	invisible T                 the catalog lacks T until end-transaction
//
// The configuration, which applies from the next start:
//
//	limit ROWS, dropped-partitions keep|delete|none
//	first-rows T  T has an entry in snapshot.rows
//	waited        every table has waited for a decision in the configuration
//	postgres-14   its walsender may skip an attached partition
//	comparisons   tables are compared with their topics first
//	all-differ    the same, and each comparison finds at once that all rows differ
//	never, exclude T..., skip-truncates, no-truncates (format.debezium.truncates: none)
//	bare          format.envelope: false; the records of the script are then those of an unknown writer
//	one-topic [unique-keys|source-in-key]    all tables use the topic t, with a route if it is shared
//	deny-read, allow-read (the topics), expire (all their records), reset (deletes the checkpoint)
//	mirror        the topics keep their records, but begin at offset 0
//
// The connector:
//
//	start         a new process, from the stored checkpoint; what the last one has not delivered is lost
//	reconnect     a new session of the same process
//	renew         a new session, if the Coordinator asks for a new walsender
//	poll          a catalog poll; "poll fails" is one whose last query fails, "poll waits" only checks the waits,
//	              and "poll early" comes before its time
//	stream        receive the WAL up to its end; "stream open" stops before the next commit
//	read          execute the read orders and the jobs of sweeps, and emit their rows and deletes; "read one" stops
//	              after one record
//	deliver       commit the records and the checkpoint
//	run           all four, until nothing is left to do
//	given         start and run, without a trace
//	request T [replace], pause T, resume T, cancel T, approve T    walrelay snapshot
//	dismiss T     walrelay dismiss, for each warning of T
//	left ACTION T    a request that a command of an earlier release has left in the checkpoint topic
//	list T, end ID    walrelay dismiss: the operator sees the warnings of T, and later ends those with the id
//	compared equal|different|failed|expired|row-1    the result of the comparison that has begun
//	awaited       whether the Coordinator has asked for an early catalog poll
//	refuse T      a change of T cannot be routed
//	aside [T...]  a survey sets exactly these tables aside
//	finished      whether --until-caught-up may end, and its error
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/scripts/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("scripts: %v, %v", files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var got string
			synctest.Test(t, func(t *testing.T) { got = runScript(t, string(want)) })
			if *rewrite {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if diff := cmp.Diff(string(want), got); diff != "" {
				t.Errorf("the trace differs (-want +got):\n%s", diff)
			}
		})
	}
}

type script struct {
	t   *testing.T
	out *strings.Builder

	db      *fakeDatabase
	backup  fakeDatabase
	changes []replication.Change // of the open transaction

	snapshots snapshot.PlanOptions
	waited    func(oid uint32) bool
	skip      []replication.Op
	compare   audit.Compare
	version14 bool
	dropped   map[string]string
	result    string // of the next comparison
	listed    []tablestate.Stored

	format router.Options

	// Kafka
	topics           fakeTopics
	position, stored []byte // the last position and state records
	requests         requestLog

	// The process
	state           *State
	tables          *Coordinator
	watcher         *CatalogWatcher
	log             *checkpoint.Log
	at              checkpoint.Position
	orders          []*snapshot.Order
	jobs            []sweep.Job
	job, comparison sweep.Job    // the last that has run, and the one that waits for its result
	records         []string     // not delivered yet
	produced        []kgo.Record // the same
	warnings        []string     // as last traced
	oneRow          bool         // see "read one"
}

func newScript(t *testing.T) *script {
	return &script{
		t: t, out: &strings.Builder{}, db: &fakeDatabase{tables: map[string]*fakeTable{}, end: 100},
		snapshots: snapshot.PlanOptions{Readers: 1, Rows: 100, Bytes: 1 << 20},
	}
}

func runScript(t *testing.T, text string) string {
	s := newScript(t)
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, " ") {
			continue
		}
		s.out.WriteString(line)
		if line, _, _ = strings.Cut(line, "#"); strings.TrimSpace(line) == "" {
			continue
		}
		for command := range strings.SplitSeq(line, ";") {
			if words := strings.Fields(command); !s.configure(words[0], words[1:]) && !s.connector(words[0], words[1:]) {
				s.transaction(command)
			}
		}
		if s.state != nil {
			s.traceWarnings()
		}
	}
	return s.out.String()
}

func (s *script) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%v, after:\n%s", err, s.out)
	}
}

func (s *script) transaction(statements string) {
	for statement := range strings.SplitSeq(statements, "+") {
		if words := strings.Fields(statement); !s.statement(words[0], words[1:]) {
			s.t.Fatalf("unknown command %q", statement)
		}
	}
	s.db.commit(s.changes)
	s.changes = nil
}

func (s *script) configure(name string, args []string) bool {
	switch name {
	case "postgres-14":
		s.version14 = true
	case "dropped-partitions":
		s.dropped = map[string]string{"s.*": strings.TrimPrefix(args[0], "none")}
	case "never":
		s.snapshots.Never = true
	case "exclude":
		s.snapshots.Exclude = func(_, table string) bool { return slices.Contains(args, table) }
	case "first-rows":
		s.snapshots.Conditions = map[string]string{"s." + args[0]: "true"}
	case "waited":
		s.waited = func(uint32) bool { return true }
	case "no-truncates":
		s.format.Debezium = &router.DebeziumOptions{Truncates: router.TruncatesNone}
	case "bare":
		s.format.Unwrapped = true
	case "deny-read", "allow-read":
		s.topics.forbidden = name == "deny-read"
	case "backup":
		s.backup = *s.db
		s.backup.tables = map[string]*fakeTable{}
		for name, t := range s.db.tables {
			s.backup.tables[name] = new(*t)
		}
	case "restore":
		*s.db = s.backup
	case "expire":
		s.topics.expire(len(s.topics.records))
	case "mirror":
		s.topics.mirror()
	case "one-topic":
		s.format.TableTopic = func(_, _ string) string { return "t" }
		s.format.Sharing = func(_, table string) extras.Sharing {
			if slices.Contains(args, "source-in-key") {
				return extras.Sharing{Routed: true, Shared: true, Field: "__source", Source: table}
			}
			return extras.Sharing{Routed: len(args) > 0, Shared: len(args) > 0}
		}
	case "reset":
		s.position, s.stored = nil, nil
	case "limit":
		_, err := fmt.Sscan(args[0], &s.snapshots.RereadLimit)
		s.check(err)
	case "comparisons":
		s.compare = s.compareTables
	case "all-differ":
		s.compare, s.result = s.compareTables, "different"
	case "skip-truncates":
		s.skip = append(s.skip, replication.OpTruncate)
	default:
		return false
	}
	return true
}

func (s *script) connector(name string, args []string) bool {
	switch name {
	case "start":
		s.start()
	case "reconnect":
		s.startSession()
	case "poll":
		s.poll(strings.Join(args, ""))
	case "stream":
		s.stream(len(args) > 0)
	case "read":
		s.oneRow = slices.Contains(args, "one")
		s.read()
		s.oneRow = false
	case "deliver":
		s.deliver()
	case "run":
		s.run()
	case "given":
		out := s.out
		s.out = &strings.Builder{}
		s.start()
		s.run()
		s.out = out
	case "request":
		s.request(checkpoint.Request{
			ID: checkpoint.NewRequestID(time.Now()), Tables: []string{"s." + args[0]}, Replace: len(args) > 1,
		})
	case "pause", "resume", "cancel", "approve":
		s.request(checkpoint.NewControl(checkpoint.Action(name), []string{"s." + args[0]}, time.Now()))
	case "dismiss":
		table := "s." + args[0]
		s.request(tablestate.NewDismissal(tablestate.StoredWarnings(table, s.tables.members.Marks(table)), time.Now()))
	case "left":
		s.request(checkpoint.NewControl(checkpoint.Action(args[0]), []string{"s." + args[1]}, time.Now()))
	case "list":
		table := "s." + args[0]
		s.listed = tablestate.StoredWarnings(table, s.tables.members.Marks(table))
	case "end":
		isOther := func(w tablestate.Stored) bool { return string(w.ID) != args[0] }
		s.request(tablestate.NewDismissal(slices.DeleteFunc(slices.Clone(s.listed), isOther), time.Now()))
	case "compared":
		if s.comparison == nil {
			s.tracef("no comparison has begun")
			break
		}
		s.result = args[0]
		finish := s.comparison(s.t.Context())
		s.result, s.comparison = "", nil
		s.check(s.tables.Apply(Update{Swept: finish}, time.Now()))
	case "awaited":
		select {
		case <-s.watcher.Awaited:
			s.tracef("a poll is awaited")
		default:
			s.tracef("no poll is awaited")
		}
	case "refuse":
		s.check(s.tables.SetAside(s.t.Context(), s.table(args[0]).relation(), &checkpoint.Refusal{What: "refused"}))
	case "renew":
		err := s.tables.CheckRenewal(s.db.end)
		if s.tracef("%v", err); err != nil {
			s.startSession()
		}
	case "finished":
		s.tracef("%t", s.tables.Finished())
		if r, ok := errors.AsType[*checkpoint.Refusal](s.tables.RefuseDropped()); ok {
			s.tracef("refused: %s", r.What)
		}
	case "aside":
		var found []survey.SetAside
		for _, name := range args {
			a, _ := survey.FromRefusal(s.table(name).oid, "s."+name, &checkpoint.Refusal{What: "refused"})
			found = append(found, a)
		}
		s.check(s.state.SetAside.SetSurveyed(found))
	default:
		return false
	}
	return true
}

func (s *script) start() {
	s.state = NewState(nil, zerolog.New(s))
	s.startSession()
}

func (s *script) startSession() {
	cp, log := s.load(), zerolog.New(s)
	s.db.selection = &snapshot.Selection{
		PlanOptions: s.snapshots, Match: func(string, string) bool { return true },
		HidesKey: HidesKey(lookup.Columns{}, false, nil, nil), SetAside: s.state.SetAside.OIDs, Waited: s.waited,
	}
	planner := &Planner{Selection: s.db.selection, State: s.state, Checkpoint: cp, Logger: log, Scripted: s.db}
	planner.SkipsAttached, planner.DroppedPartitions = s.version14, s.dropped
	var err error
	s.tables, err = NewCoordinator(s.t.Context(), cp, cp.Position.LSN, Options{
		Planner: planner, Hidden: &HiddenColumns{}, State: s.state, Limits: scriptLimits(), Skip: s.skip, Logger: log,
		OnPartition: func(_, _ uint32) {}, Compare: s.compare,
		Topic: func(_, table string) checkpoint.Topic { return checkpoint.Topic{Name: s.topic(table)} },
		Rules: membership.NewRules(s.format),
		Sweep: sweep.Options{
			Format: sweep.Format{Router: s.format, Producers: s.producers}, Topics: &s.topics,
			Limits: sweep.DefaultLimits(), Logger: log,
			Run: func(job sweep.Job) { s.jobs = append(s.jobs, job) },
		},
	})
	s.check(err)
	s.watcher, err = s.tables.Resume(s.t.Context(), nil, cp, func(_ context.Context, from int64) (snapshot.RequestBatch, error) {
		return s.requests.from(from), nil
	})
	s.check(err)
	s.watcher.OnWaiting = func([]string) {}
	s.tables.Start(s, cp.Position.LSN)
	s.log, s.at, s.orders, s.records = checkpoint.NewLog(cp), cp.Position, nil, nil
	s.jobs, s.comparison, s.produced = nil, nil, nil
}

func (s *script) topic(table string) string {
	if s.format.TableTopic == nil {
		return table
	}
	return s.format.TableTopic("s", table)
}

func scriptLimits() router.Limits { return router.Limits{Bytes: 1 << 20, Records: 1000} }

// load decodes the stored checkpoint. A first start begins at the end of the WAL.
func (s *script) load() checkpoint.Checkpoint {
	if s.position == nil {
		return checkpoint.Checkpoint{Position: checkpoint.Beginning(s.db.end)}
	}
	cp, _, delta, err := checkpoint.DecodePosition(s.position)
	s.check(err)
	s.check(checkpoint.DecodeState(s.stored, &cp))
	cp.Apply(delta)
	return cp
}

func (s *script) request(r checkpoint.Request) {
	s.requests = append(s.requests, r)
	s.check(s.tables.Apply(Update{Requests: s.requests.from(int64(len(s.requests) - 1))}, time.Now()))
}

func (s *script) run() {
	const rounds = 10 // a read needs a poll that orders it, the offsets, two polls for its wait, and then its sweep
	for range rounds {
		s.poll("")
		s.stream(false)
		s.read()
		s.deliver()
	}
}

func (s *script) poll(kind string) {
	fails := kind == "fails"
	s.db.failing = fails
	u, err := s.watcher.Poll(s.t.Context(), nil, nil, kind != "waits")
	if fails {
		s.tracef("error: %v", err)
		return
	}
	s.check(err)
	if kind == "early" {
		u.MarkEarly()
	}
	s.check(s.tables.Apply(u, time.Now()))
}

func (s *script) stream(open bool) {
	for _, txn := range s.db.wal {
		if txn.EndLSN <= s.at.LSN {
			continue
		}
		s.tables.Begin(txn.XID)
		for i, c := range txn.changes {
			c.Txn, c.Seq = &txn.Transaction, uint64(i)
			verdict, err := s.tables.Change(s.t.Context(), &c, time.Now())
			s.check(err)
			switch verdict {
			case snapshot.Emit:
				_, err = s.RouteChange(s.t.Context(), &c)
				s.check(err)
			case snapshot.Drop:
				s.tracef("drop %s", describeChange(&c))
			case snapshot.Hold:
				s.tracef("hold %s", describeChange(&c))
			}
			s.tables.RecordIfDropped(&c, router.NewBatch(router.Limits{}))
		}
		if open {
			return
		}
		s.at = checkpoint.Position{LSN: txn.EndLSN, CommitLSN: txn.CommitLSN, CommitTime: txn.CommitTime}
		s.tables.Reached(txn.EndLSN)
	}
}

func (s *script) read() {
	for more := true; more; {
		s.tables.Rows.Paused(time.Now())
		s.check(s.tables.Dispatch(s.t.Context(), time.Now()))
		orders, active := s.orders, s.tables.Active()
		s.orders = nil
		for _, o := range orders {
			for _, c := range s.db.read(o) {
				s.check(s.tables.HandleChunk(s.t.Context(), c, time.Now()))
			}
		}
		jobs := s.jobs
		s.jobs = nil
		for _, s.job = range jobs {
			running := s.comparison != nil
			if finish := s.job(s.t.Context()); running || s.comparison == nil { // otherwise it is a comparison
				s.check(s.tables.Apply(Update{Swept: finish}, time.Now()))
			}
		}
		added, err := s.tables.Rows.Emit(s.t.Context(), s, router.NewBatch(scriptLimits()), s.at.CommitLSN, time.Now())
		s.check(err)
		more = added || len(orders)+len(jobs)+len(s.jobs) > 0 || active != s.tables.Active()
	}
}

func (s *script) deliver() {
	before, cp := s.load(), checkpoint.Checkpoint{Position: s.at, Source: checkpoint.Source{SystemID: "1", Database: "db"}}
	s.tables.Checkpoint(&cp)
	s.tables.Sending(router.NewBatch(scriptLimits()))
	for _, r := range s.produced {
		s.log.SetPartitions(r.Topic, 1)
		s.topics.commit(r)
	}
	records, err := s.log.Records(&cp)
	s.check(err)
	for _, r := range records {
		switch id, isRequest := checkpoint.RequestID(r.Key); {
		case isRequest:
			s.requests.delete(id)
		case string(r.Key) == checkpoint.KeyState:
			s.stored = slices.Clone(r.Value)
		default:
			s.position = slices.Clone(r.Value)
		}
	}
	s.log.Committed(0)
	s.tables.Delivered()
	if len(s.records) > 0 {
		s.tracef("send %s", strings.Join(s.records, ", "))
	}
	s.records, s.produced = nil, nil
	s.traceStored(before, s.load())
}

// Output

func (s *script) AcceptsRows() bool { return !s.oneRow || len(s.records) == 0 }

func (s *script) RouteChange(_ context.Context, c *replication.Change) (bool, error) {
	if c.Relation.Name == "unselected" {
		s.tables.NotSent(c)
		return true, nil
	}
	if c.Op == replication.OpTruncate {
		skipped := c.Read == nil && slices.Contains(s.skip, c.Op)
		sent := s.format.Debezium == nil && !skipped
		if s.tables.TruncateRouted(c, sent); !sent {
			return true, nil
		}
	}
	r, table := recordOf(c), c.Relation.Name
	r.Topic = s.topic(table)
	if s.format.Sharing.Of("s", table).HasHeader() {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: extras.SharingHeader, Value: []byte(".s." + table)})
	}
	s.records, s.produced = append(s.records, describeChange(c)), append(s.produced, r)
	s.tables.Sent(c)
	return true, nil
}

// recordOf returns as much of a change's record as a sweep reads.
func recordOf(c *replication.Change) kgo.Record {
	r := kgo.Record{Topic: c.Relation.Name, Headers: []kgo.RecordHeader{{Key: "position"}}}
	r.Value = fmt.Appendf(nil, `{"after":{},"op":"%s","source":{"connector":"walrelay","name":"","schema":"s","table":%q}}`,
		c.Op, c.Relation.Name)
	if row, key := slices.Concat(c.New, c.Old), c.Relation.Key(); len(row) > 0 && key != nil {
		r.Key = fmt.Appendf(nil, `{%q:%q}`, c.Relation.Columns[key[0]].Name, row[0].Text)
	}
	if c.Read == nil {
		r.Headers[0].Value = checkpoint.AppendHeader(nil, c.Txn.CommitLSN, c.Seq)
		return r
	}
	if r.Headers[0].Value = checkpoint.AppendSnapshotHeader(nil, c.Read.CommitLSN); c.Read.Repair != nil {
		r.Key, r.Headers = c.Read.Repair.Key, append(r.Headers, kgo.RecordHeader{Key: "repair", Value: []byte("x")})
	}
	return r
}

func describeChange(c *replication.Change) string {
	text := c.Op.String() + " " + c.Relation.Name
	if row := slices.Concat(c.New, c.Old); len(row) > 0 {
		text += " " + string(row[0].Text)
	} else if c.Read != nil && c.Read.Repair != nil {
		text += fmt.Sprintf(" %s (%s)", c.Read.Repair.Key, c.Read.Repair.Reason)
	}
	return text
}

// Readers

func (s *script) Do(o *snapshot.Order)           { s.orders = append(s.orders, o) }
func (s *script) Chunks() <-chan *snapshot.Chunk { return nil }
func (s *script) Recycle(*snapshot.Chunk)        {}
