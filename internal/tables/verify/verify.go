package verify

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/router/registry"
	"github.com/walrelay/walrelay/snapshot"
)

// Options configures Run.
type Options struct {
	connector.Spec
	Format   Format
	Registry *registry.Client // nil without registry formats
	// Messages lists the prefixes of message outboxes. Their events are in no table.
	Messages []string
	// Outboxes, if not empty, replaces Tables with the result of Report.WithUndelivered.
	Outboxes []string
	// WaitingEvent asks the connector for the event at which it waits. It is nil if events do not wait.
	WaitingEvent func(context.Context) *undelivered.WaitingEvent

	Tables  []string      // schema.table; empty: all captured tables
	Sample  int           // keys of each table; 0: all
	TempDir string        // for rows that do not fit in Memory; empty: the system default
	Memory  int64         // bytes of rows in memory at a time; 0: DefaultMemory
	Timeout time.Duration // how long to wait for the connector; 0: DefaultTimeout
	Jobs    int           // tables that are read at the same time, at most; 0: one
	Repair  bool          // a repair follows, so replayed records are folded by offset
	Logger  zerolog.Logger
	// OnProgress, if not nil, is called at the start and after each table, never concurrently.
	OnProgress func(Progress)
	// Simulated, if not nil, replaces the servers. Its connector always runs.
	Simulated *Servers
	// Assumed, if not nil, replaces the stored checkpoint for OpenFinder, which a recovery calls before it stores one.
	Assumed *checkpoint.Checkpoint

	forConnector bool // see Audit
}

// The defaults of Options.
const (
	DefaultMemory  = 256 << 20
	DefaultTimeout = time.Minute
)

// run is the state of one worker of a call to Run.
type run struct {
	Servers
	lineage  *lineage.Tracker
	columns  lookup.Columns
	o        Options
	conn     *replication.Conn
	names    []string        // publications
	readers  Readers         // nil until a table is read
	outboxes *postgres.Scope // see openOutbox

	known *checkpoint.Checkpoint // see checkpoint
	since sinceKnown
	// peekedTo is how far a peek had found nothing to deliver before known was read.
	peekedTo checkpoint.LSN
	slot     *slotWatch // shared by all workers
	began    time.Time
	// overdue is the checkpoint with which waitForRead has last timed out, or nil.
	overdue *checkpoint.Checkpoint

	// These are nil unless the run is an audit.
	rounds map[uint32]*round // by OID
	paced  *pacedTopics
	meter  *audit.Meter
}

// sinceKnown is what was found for one table since the checkpoint, and serves the others. Each is nil until then.
type sinceKnown struct {
	state   *gapstate.State
	letters *undelivered.Letters
	topics  map[renamedTopic]retained
	tables  map[string][]uint32 // by topic
}

// Run compares the tables and returns a report. A table that cannot be compared is marked as refused, and the
// others are still compared. An error applies to the whole run; it may be a *checkpoint.Refusal or a usage error.
func Run(ctx context.Context, o Options) (*Report, error) {
	began := time.Now()
	if o.Memory <= 0 {
		o.Memory = DefaultMemory
	}
	if o.Timeout <= 0 {
		o.Timeout = DefaultTimeout
	}
	if o.TempDir == "" {
		o.TempDir = os.TempDir()
	}
	v := &run{o: o, began: began, slot: &slotWatch{}}
	db, k, closeRun, err := v.open(ctx)
	if err != nil {
		return nil, err
	}
	defer closeRun()
	chosen, err := v.choose()
	if err != nil {
		return nil, err
	}
	report := &Report{Name: o.Router.Name}
	var unpublished []TableReport
	if len(o.Tables)+len(o.Outboxes) == 0 {
		if unpublished, err = v.refuseUnpublished(ctx); err != nil {
			return nil, err
		}
		for _, prefix := range o.Messages {
			report.Notes = append(report.Notes,
				fmt.Sprintf("message outbox %q has no table, so only its dead letters are checked", prefix))
		}
	}
	if report.Tables, err = v.compareAll(ctx, o, db, k, chosen); err != nil {
		return nil, err
	}
	report.Tables = append(report.Tables, unpublished...)
	if v.forOperator() {
		if err := v.addUndelivered(ctx, report); err != nil {
			return nil, err
		}
		if err := v.addEventWarnings(ctx, report); err != nil {
			return nil, err
		}
	}
	report.sum()
	report.Seconds = time.Since(began).Seconds()
	return report, nil
}

// open connects to both sides and prepares the run. The caller must call closeRun unless there is an error.
func (v *run) open(ctx context.Context) (db replication.Database, k *connector.Kafka, closeRun func(), err error) {
	if v.o.Simulated != nil {
		v.Servers, v.lineage = *v.o.Simulated, lineage.New(v.o.Lineage(), checkpoint.Checkpoint{})
		return db, nil, func() {}, nil
	}
	if v.conn, err = v.o.ConnectPrimary(ctx); err != nil {
		return db, nil, nil, err
	}
	closeRun = func() {
		_ = v.conn.Close(context.WithoutCancel(ctx)) // best effort
		if k != nil {
			k.Close()
		}
	}
	if db, err = readPrimary(ctx, v.conn); err == nil {
		k, err = v.o.OpenKafka(ctx)
	}
	if err == nil {
		v.Peek, v.Topics, v.TopicConfig = k.Store.Peek, fold.NewReader(k.Client, v.o.Memory), ConfigOf(k.Client)
		err = v.prepare(ctx, db, k)
	}
	if err != nil {
		closeRun()
	}
	return db, k, closeRun, err
}

// readPrimary describes the database, and refuses a standby.
func readPrimary(ctx context.Context, conn *replication.Conn) (replication.Database, error) {
	db, err := replication.ReadDatabase(ctx, conn)
	if err == nil && db.InRecovery {
		err = &checkpoint.Refusal{
			What:   "the server is a standby, whose snapshots do not list the transactions in progress",
			Risk:   "changes in flight would be reported as differences",
			Remedy: "set source.primary-dsn to the primary; streaming still uses source.dsn",
		}
	}
	return db, err
}

// prepare inspects the checkpoint and the tables, and refuses if no comparison is possible.
func (v *run) prepare(ctx context.Context, db replication.Database, k *connector.Kafka) error {
	cp, err := k.RequireCheckpoint(ctx, v.notStarted)
	if err != nil {
		return err
	}
	if v.o.Assumed != nil {
		cp = *v.o.Assumed
		cp.Position = checkpoint.Position{LSN: math.MaxUint64}
		v.Peek = func(context.Context) (checkpoint.Checkpoint, bool, error) { return cp, true, nil }
	}
	if s := cp.Source; s.Database != db.Name || db.SystemID != "" && s.SystemID != db.SystemID {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("the checkpoint in %s belongs to database %s of cluster %s, but source.dsn points "+
				"to database %s of cluster %s", v.o.Checkpoint.Topic, s.Database, s.SystemID, db.Name, db.SystemID),
			Risk:   "two unrelated databases would be compared",
			Remedy: "set source.dsn and source.primary-dsn to the database that the connector reads",
		}
	}
	if v.columns, err = lookup.Bind(ctx, v.conn, &v.o.Router, cp.Bindings, math.MaxUint64); err != nil {
		return err
	}
	v.o.Router.Database, v.o.Router.OthersWrite = db.Name, ownership.OthersWrite(ctx, k.Store, db)
	in := connector.RouterInput{Options: v.o.Router, Topics: k.Topics, Lookup: lookup.New(ctx, v.conn), Checkpoint: cp}
	v.lineage = lineage.New(v.o.Lineage(), cp)
	in.Lineage = v.lineage
	r, err := connector.NewRouter(ctx, in, nil)
	if err != nil {
		return err
	}
	v.names, v.TopicIDs = v.o.PublicationNames(), k.Topics.CurrentIDs
	v.Router, v.Database, v.Members = r.Router, database{v.conn}, membership.NewCatalog(v.conn, v.o.Slot, v.names)
	v.NewReaders = func(ctx context.Context) Readers {
		return snapshot.NewReaders(ctx,
			snapshot.ReaderOptions{Connect: v.connectReader, N: 1, Publications: v.names, Logger: v.o.Logger})
	}
	published, err := snapshot.Tables(ctx, v.conn, v.names)
	if err != nil {
		return err
	}
	for _, p := range published {
		outbox := glob.Any(v.o.Publications.Outbox, p.String())
		if !outbox && !v.lineage.Selects(p.OID, p.Schema, p.Name) {
			continue
		}
		t := p.Table(glob.Value(v.o.Router.Keys, p.String()))
		t.Outbox = outbox
		v.Tables = append(v.Tables, t)
	}
	return nil
}

// checkpoint returns the checkpoint. With many tables it is large, so it is read again only after known is cleared:
// before tables are read, before their topics are read, and after each pause.
func (v *run) checkpoint(ctx context.Context) (checkpoint.Checkpoint, error) {
	if v.known != nil {
		return *v.known, nil
	}
	cp, found, err := v.Peek(ctx)
	switch {
	case err != nil:
		return cp, fmt.Errorf("read the checkpoint: %w", err)
	case !found:
		return cp, v.notStarted("the checkpoint topic " + v.o.Checkpoint.Topic + " holds no checkpoint")
	}
	v.known, v.since = &cp, sinceKnown{topics: map[renamedTopic]retained{}}
	return cp, nil
}

// pause gives the connector time to write another checkpoint.
func (v *run) pause(ctx context.Context) error {
	v.known = nil
	return v.meter.Sleep(ctx, caughtUpPoll)
}

func (v *run) notStarted(what string) error {
	return &checkpoint.Refusal{
		What:   what + ": the connector has not run yet",
		Risk:   "there is nothing to compare with",
		Remedy: "start walrelay run, and verify when its snapshot is done; or correct kafka.checkpoint-topic",
	}
}

// choose returns the requested tables.
func (v *run) choose() ([]snapshot.Table, error) {
	if len(v.o.Outboxes) > 0 {
		other := func(t snapshot.Table) bool { return !slices.Contains(v.o.Outboxes, t.String()) }
		return slices.DeleteFunc(slices.Clone(v.Tables), other), nil
	}
	if len(v.o.Tables) == 0 {
		if len(v.Tables)+len(v.o.Messages) == 0 {
			return nil, &checkpoint.Refusal{
				What:   fmt.Sprintf("publication %s publishes no captured table", v.names[0]),
				Risk:   "there is nothing to compare",
				Remedy: "correct source.tables, and start walrelay run, which publishes them",
			}
		}
		return v.Tables, nil
	}
	var chosen []snapshot.Table
	var usage, refused []error
	for _, name := range v.o.Tables {
		full := glob.Qualify(name)
		schema, table, _ := strings.Cut(full, ".")
		at := slices.IndexFunc(v.Tables, func(t snapshot.Table) bool { return t.String() == full })
		switch leaves := v.lineage.Leaves(full); {
		case at >= 0, len(leaves) > 0:
			leaves = slices.Concat([]string{full}, leaves, v.lineage.Followers(full))
			for _, t := range v.Tables {
				if slices.Contains(leaves, t.String()) {
					chosen = append(chosen, t)
				}
			}
		case schema == "" || table == "":
			usage = append(usage, fmt.Errorf("--table %q: write schema.table, such as public.orders", name))
		case !glob.Any(v.o.Publications.Outbox, full) && !v.lineage.SelectsName(schema, table):
			usage = append(usage, fmt.Errorf("--table %s: source.tables does not capture it, so it has no topic", name))
		default:
			refused = append(refused, &checkpoint.Refusal{
				What: fmt.Sprintf("table %s is not published: it does not exist, is a partition of another, "+
					"is set aside, or joined source.tables since the connector started", full),
				Risk: "there is nothing to compare with",
				Remedy: "correct --table (spell it as in the catalog, without SQL quotes; for a partitioned table, " +
					"name the root), or restart walrelay run; walrelay status lists the tables that are set aside",
			})
		}
	}
	if len(usage) > 0 {
		return nil, &connector.UsageError{Err: errors.Join(append(usage, refused...)...)}
	}
	return chosen, errors.Join(refused...)
}
