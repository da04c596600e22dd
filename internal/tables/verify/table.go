package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/snapshot"
)

// maxDeferred returns how many keys may be deferred before the next pass covers all keys instead.
func (v *run) maxDeferred() int { return int(v.o.Memory / 512) }

// tablePass is the state of one pass over one table.
type tablePass struct {
	*run
	pass
	table  snapshot.Table
	member checkpoint.Member // before the snapshot
	report TableReport

	form         *router.RowForm
	spelling     *spelling
	rel          *replication.Relation
	owner        *fold.Owner
	mvcc         snapshot.MVCC
	lsn          checkpoint.LSN
	visibleBelow checkpoint.LSN  // every transaction that committed below it is visible
	before       visibilityBound // taken after ends, and before the snapshot
	keyless      bool
	exact        bool // keyless: updates and deletes are in the topic too
	// filler is set for a keyless table.
	filler     *columnFiller
	noSnapshot bool   // no snapshot has read the table
	firstRows  string // see firstRowsOf
	deleted    bool   // the topic's oldest records are gone
	expiry     fold.Expiry
	floor      tablestate.AuditFloor // see chooseFloor
	recent     bool                  // the current row is after it
	// noTopic is the refusal for a topic that is not created yet. That is in order while the table has no row.
	noTopic       error
	sample        sample
	rows, records *fold.Spill  // of the table and of its topics
	ends          fold.Offsets // of the topic, before the snapshot
	moved         *keySet
	entry         []byte
	value         []byte
	spelled       []byte
	hashed        [digestSize]byte

	overlap    *overlap // nil unless a search may read its topic beside the table
	comparison comparison
	events     events

	// These are set for a pass that shares its topics with others; see together.go.
	await      func(*topicRead)
	companions int  // in its batch
	common     int  // records of the keys that commonEvents has deferred
	searches   bool // a later pass may look for its events in other topics
}

func (c *tablePass) kind() string {
	switch {
	case c.table.Outbox:
		return KindOutbox
	case c.keyless:
		return KindKeyless
	}
	return KindTable
}

// newPass returns a pass, which must be closed. Its steps are prepare, readTable, readTopics and compare. Each may
// return errRetry, if the pass must be repeated.
func (v *run) newPass(t snapshot.Table, p pass) *tablePass {
	c := &tablePass{
		run: v, table: t, pass: p,
		rows: fold.NewSpill(v.o.TempDir, v.o.Memory/8, 0), records: fold.NewSpill(v.o.TempDir, v.o.Memory/8, 0),
	}
	if r := v.rounds[t.OID]; r != nil {
		c.audit = &auditPass{round: r, meter: v.meter}
	}
	return c
}

func (c *tablePass) close() error {
	err := errors.Join(c.rows.Close(), c.records.Close(), c.events.moved.close())
	c.rows, c.records, c.events.moved = nil, nil, movedRows{} // the pass stays in memory until its batch ends
	return err
}

// prepare does what must precede the snapshot.
func (c *tablePass) prepare(ctx context.Context) error {
	if err := c.refuseSetAside(ctx, c.table.String()); err != nil {
		return err
	}
	if err := c.waitForRead(ctx); err != nil {
		return err
	}
	cp, err := c.checkpoint(ctx)
	if err != nil {
		return err
	}
	if cp, err = c.awaitListedRows(ctx, cp); err != nil {
		return err
	}
	return c.prepareRead(ctx, cp)
}

// prepareRead is the part of prepare that waits for nothing.
func (c *tablePass) prepareRead(ctx context.Context, cp checkpoint.Checkpoint) (err error) {
	c.member = cp.Members[c.table.String()]
	c.visibleBelow, c.firstRows = cp.Position.LSN, c.firstRowsOf(cp)
	if c.table.Outbox {
		c.prepareExpiry()
	}
	// Record the end offsets before taking our snapshot. The connector's snapshot rows after them may be newer than
	// ours.
	if !c.table.Outbox {
		name := c.o.Router.TableTopic(c.table.Schema, c.table.Name)
		var start fold.Offsets
		if start, c.ends, err = c.listOffsets(ctx, name); err == nil {
			err = c.chooseFloor(ctx, start)
		}
		if checkpoint.IsRefusal(err) && cp.Partitions[name] == 0 {
			c.noTopic = err
		} else if err != nil {
			return err
		}
	}
	if c.first() {
		c.sample = sample{n: c.o.Sample}
	}
	if !c.table.Outbox && !c.unbounded {
		c.before.lsn, c.before.running, err = c.Database.Running(ctx)
		return err
	}
	return nil
}

// readBoth reads the table and its topics concurrently, unless the rows determine which records are needed.
func (c *tablePass) readBoth(ctx context.Context) error {
	c.known = nil
	if c.mayOverlap() {
		return c.readOverlapping(ctx)
	}
	if c.table.Outbox || c.sample.n > 0 || c.audit != nil {
		if err := c.readTable(ctx, func() {}); err != nil {
			return err
		}
		return c.readTopics(ctx)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return c.readTable(ctx, func() { g.Go(func() error { return c.readTopics(ctx) }) })
	})
	err := g.Wait()
	c.known = nil // the table may have taken long
	return err
}

func (c *tablePass) compare() error {
	c.report.Kind, c.report.Snapshot, c.report.LSN = c.kind(), c.mvcc.String(), c.lsn.String()
	return c.comparison.run(c.records, c.rows)
}

// snapshotDone returns a refusal if the table's snapshot is unfinished.
func (c *tablePass) snapshotDone(cp checkpoint.Checkpoint) error {
	p, known := cp.Tables[c.table.OID]
	c.noSnapshot = p.Began.IsZero() && p.Rows == 0 // an excluded table counts as done
	c.events.began = p.Began
	if c.audit.search() != nil && tablestate.CompletesRows(p) { // its rows count as uncertain records
		return nil
	}
	if done := !known || p.State == checkpoint.TableDone; done && cp.Members[c.table.String()].Repair != nil {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("the sweep of %s is not done", c.table),
			Risk:   "keys that are about to be deleted would be reported as differences",
			Remedy: "keep walrelay run running, and verify when the sweep is done (walrelay status, /status)",
		}
	} else if done {
		return nil
	}
	if p.Paused {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("the snapshot of %s is paused after %d rows", c.table, p.Rows),
			Risk:   "unread rows would be reported as differences",
			Remedy: "run walrelay snapshot -c FILE --resume, and verify when it is done",
		}
	}
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("the snapshot of %s is not done: %s, %d rows are delivered", c.table, p.State, p.Rows),
		Risk:   "unread rows would be reported as differences",
		Remedy: "keep walrelay run running, and verify when its snapshot is done (walrelay status, /status)",
	}
}

// open initializes the pass from the first chunk.
func (c *tablePass) open(ctx context.Context, chunk *snapshot.Chunk) (err error) {
	c.mvcc, c.lsn, c.rel = chunk.Snapshot, chunk.LSN, chunk.Shape.Relation
	if c.rel.Schema != c.table.Schema || c.rel.Name != c.table.Name { // the reader follows the OID
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("%s was renamed to %s.%s during the comparison", c.table, c.rel.Schema, c.rel.Name),
			Risk:   "the new name may have another topic, or none",
			Remedy: "verify again",
		}
	}
	if err := c.begin(c.rel); err != nil {
		return err
	}
	if c.form, err = c.Router.RowForm(c.rel); err != nil {
		return fmt.Errorf("prepare row encoding: %w", err)
	}
	if c.before.visibleIn(c.mvcc) {
		c.visibleBelow = max(c.visibleBelow, c.before.lsn)
	}
	c.moved = newKeySet(c.maxDeferred())
	k := &c.comparison
	*k = comparison{
		pass: c.pass, dir: c.o.TempDir, budget: c.o.Memory / 4, threshold: ^uint64(0), report: &c.report,
		deferred: newKeySet(c.maxDeferred() * batchTables / max(c.companions, batchTables)), compareKey: compareColumns,
	}
	if c.digests {
		k.compareKey = compareDigests
	}
	if c.table.Outbox {
		k.compareKey = c.events.compare
		if c.digests {
			k.compareKey = c.events.compareDigests
		}
		return c.openOutbox(ctx)
	}
	k.expected = causedBySkip(c.o.Router.Skip)
	c.keyless = !c.form.Keyed()
	if err := c.chooseSpelling(ctx); err != nil {
		return err
	}
	if err := c.readTruncates(ctx); err != nil {
		return err
	}
	c.report.Topic, k.topic = c.form.Topic(), c.form.Topic()
	if c.keyless {
		// A table without a replica identity publishes only inserts.
		c.exact = c.rel.Identity == replication.IdentityFull
		if c.exact && c.format().Bare {
			return &checkpoint.Refusal{
				What: fmt.Sprintf("%s has no key, and with format.envelope: false its updates do not identify the "+
					"row they replace", c.table),
				Risk: "no consumer can reconstruct the table from the topic",
				Remedy: "give the table a primary key, or set format.envelope: true; tables with a key can be " +
					"verified either way",
			}
		}
		k.compareKey = compareKeyless(c.exact)
		c.filler, err = c.newColumnFiller()
		return err
	}
	if k.placeholders, err = c.form.Unavailable(); err != nil {
		return err
	}
	c.spelling.values(k.placeholders)
	k.ignored = c.form.Ignored()
	return nil
}

// openOutbox reads the catalog once for the first passes of all outboxes. That may precede their snapshots, because a
// later pass judges each missing event again. The evidence about a gap must show every rewrite before the snapshot. The
// scope must not span RowForm either, which decides what is hidden.
func (c *tablePass) openOutbox(ctx context.Context) error {
	if c.settled && c.events.expiry.gap.Horizon == 0 {
		if c.outboxes == nil {
			isTable := func(t snapshot.Table) bool { return !t.Outbox }
			c.outboxes = postgres.ReadTogether(c.conn, snapshot.OIDs(slices.DeleteFunc(slices.Clone(c.Tables), isTable)))
		}
		defer c.outboxes.Resume().End()
	}
	err := c.events.open(ctx, c)
	c.searches = len(c.events.moved.topics) > 1
	return err
}

func (c *tablePass) format() Format { return c.o.Format }

// quoted encodes two names as JSON strings, exactly as in records.
func quoted(schema, table string) (s, t []byte, err error) {
	if s, err = format.AppendString(nil, []byte(schema)); err == nil {
		t, err = format.AppendString(nil, []byte(table))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("encode a table's name: %w", err)
	}
	return s, t, nil
}
