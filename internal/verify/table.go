package verify

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/detect/content"
	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/internal/tablestate/auditstate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/snapshot"
)

// chunkBytes is the size of the chunks in which the table is read, if memory allows. At most two are in use at a
// time.
const chunkBytes = 2 << 20

// maxDeferred returns how many keys may be deferred before the next pass covers all keys instead.
func (c *tablePass) maxDeferred() int { return int(c.o.Memory / 512) }

// pingInterval is how often the connection is checked while the table is read.
const pingInterval = 10 * time.Second

// tablePass is the state of one pass over one table.
type tablePass struct {
	*run
	pass
	table  snapshot.Table
	member checkpoint.Member // before the snapshot
	report TableReport

	form         *router.RowForm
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
	floor      auditstate.Floor // see chooseFloor
	recent     bool             // the current row is after it
	// noTopic is the refusal for a topic that is not created yet. That is in order while the table has no row.
	noTopic       error
	sample        sample
	rows, records *fold.Spill  // of the table and of its topics
	ends          fold.Offsets // of the topic, before the snapshot
	moved         *keySet
	entry         []byte
	value         []byte
	hashed        [digestSize]byte

	overlap    *overlap // nil unless a search may read its topic beside the table
	comparison comparison
	events     events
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
	err := errors.Join(c.rows.Close(), c.records.Close())
	c.rows, c.records = nil, nil // the pass stays in memory until its batch ends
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
	if !c.table.Outbox || c.seeksRollbacks() {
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
	err := c.comparison.run(c.records, c.rows)
	c.report.renames = c.comparison.former.renames()
	return err
}

// snapshotDone returns a refusal if the table's snapshot is unfinished.
func (c *tablePass) snapshotDone(cp checkpoint.Checkpoint) error {
	p, known := cp.Tables[c.table.OID]
	c.noSnapshot = p.Began.IsZero() && p.Rows == 0 // an excluded table counts as done
	c.events.began = p.Began
	if c.audit.search() != nil && policy.CompletesRows(p) { // its rows count as uncertain records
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

func (v *run) closeReaders() {
	if v.readers != nil {
		v.readers.Close()
		v.readers = nil
	}
}

// readTable reads the table under one snapshot and spills its rows. It calls opened once the snapshot is known.
func (c *tablePass) readTable(ctx context.Context, opened func()) error {
	if c.audit != nil {
		return c.auditTable(ctx)
	}
	return c.readOrder(ctx, &snapshot.Order{Kind: snapshot.OrderWhole}, opened)
}

// readOrder completes an order for the table, executes it, and spills its rows.
func (c *tablePass) readOrder(ctx context.Context, o *snapshot.Order, opened func()) (err error) {
	if c.readers == nil { // the connection outlives this pass
		c.readers = c.NewReaders(context.WithoutCancel(ctx))
	}
	readers := c.readers
	defer func() {
		if err != nil { // the reader may be in the middle of the table
			c.closeReaders()
		}
	}()
	o.Table, o.Test, o.Bytes = c.table, c.rowTest(), min(chunkBytes, c.o.Memory/32)
	c.omitExcluded(o)
	readers.Do(o)
	if err := c.spillPostponed(ctx); err != nil {
		return err
	}
	tick := time.NewTicker(pingInterval)
	defer tick.Stop()
	for {
		var chunk *snapshot.Chunk
		select {
		case chunk = <-readers.Chunks():
		case <-tick.C:
			// The reader retries forever, so detect an unreachable server on our own connection.
			if err := c.Database.Ping(ctx); err != nil {
				return fmt.Errorf("ping PostgreSQL: %w", err)
			}
			continue
		case <-ctx.Done():
			return ctx.Err()
		}
		switch {
		case chunk.Err != nil:
			return chunk.Err
		case chunk.Broken && c.audit != nil:
			return c.tooSlow()
		case chunk.Gone, chunk.Broken:
			return errRetry
		}
		if c.form == nil {
			if err := c.open(ctx, chunk); err != nil {
				return err
			}
			c.openAudit()
			opened()
		}
		if err := c.auditChunk(chunk); err != nil {
			return err
		}
		if c.overlap != nil && c.audit.lastKey != nil {
			c.overlap.postponed = chunk
			return nil
		}
		isLast := chunk.Last || o.Kind != snapshot.OrderWhole
		if err := c.spillChunk(ctx, chunk); err != nil || isLast {
			return err
		}
	}
}

// spillChunk spills the rows of a chunk, and recycles it.
func (c *tablePass) spillChunk(ctx context.Context, chunk *snapshot.Chunk) error {
	var tuple replication.Tuple
	for i := range chunk.Rows.Len() {
		tuple, c.recent = chunk.Rows.Tuple(i, tuple), c.floor.XID != 0 && chunk.Passed[i]
		if err := c.row(ctx, tuple, c.firstRows != "" && !chunk.Passed[i]); err != nil {
			return err
		}
	}
	c.readers.Recycle(chunk)
	return nil
}

// open initializes the pass from the first chunk.
func (c *tablePass) open(ctx context.Context, chunk *snapshot.Chunk) (err error) {
	c.mvcc, c.lsn, c.rel = chunk.Snapshot, chunk.LSN, chunk.Shape.Relation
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
		deferred: newKeySet(c.maxDeferred()), compareKey: compareColumns,
	}
	if c.digests {
		k.compareKey = compareDigests
	}
	if c.table.Outbox {
		k.compareKey = c.events.compare
		if c.digests {
			k.compareKey = c.events.compareDigests
		}
		return c.events.open(ctx, c)
	}
	k.expected = causedBySkip(c.o.Router.Skip)
	c.keyless = !c.form.Keyed()
	if err := c.followRenames(ctx); err != nil {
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
		c.filler, err = c.newColumnFiller(ctx)
		return err
	}
	if k.placeholders, err = c.form.Unavailable(); err != nil {
		return err
	}
	k.ignored = c.form.Ignored()
	k.defaults, err = c.defaults(ctx)
	return err
}

func (c *tablePass) format() Format { return c.o.Format }

// row spills one row.
func (c *tablePass) row(ctx context.Context, tuple replication.Tuple, leftOut bool) (err error) {
	if c.noTopic != nil && c.audit.search() == nil {
		return c.noTopic
	}
	c.report.Rows++
	if c.table.Outbox {
		return c.events.row(ctx, c, tuple, leftOut)
	}
	if c.keyless {
		if c.value, err = c.form.AppendRow(c.value[:0], tuple); err != nil {
			return c.unencodable(err)
		}
		hash := c.hash(c.value)
		if !c.sample.offer(hash) || !c.only.has(hash) {
			return nil
		}
		return c.put(hash, row{key: c.value, recent: c.recent})
	}
	if c.value, err = c.form.AppendKey(c.value[:0], tuple); err != nil {
		return c.unencodable(err)
	}
	n := len(c.value)
	hash := c.hash(c.value)
	if !c.sample.offer(hash) || !c.only.has(hash) || c.audit.outside(c.value) {
		return nil
	}
	r := row{key: c.value, id: c.rowID(tuple), leftOut: leftOut, recent: c.recent}
	if c.value, err = c.form.AppendRow(c.value, tuple); err == nil {
		r.value = c.digest(&c.hashed, c.auditRow(c.value[n:]))
	} else if err := c.unencodable(err); err != nil || c.audit == nil { // an audit must not take its key for extra
		return err
	}
	return c.put(hash, r)
}

// put spills a row. In the first pass, hash replaces the key.
func (c *tablePass) put(hash uint64, r row) error {
	if c.digests {
		c.entry = appendRow(c.entry[:0], hash, r)
	} else {
		c.entry = r.append(c.entry[:0])
	}
	return c.rows.Add(hash, c.entry)
}

// unencodable counts a row that cannot be encoded and is therefore a dead letter.
func (c *tablePass) unencodable(err error) error {
	var fault *router.RouteError
	if !errors.As(err, &fault) {
		return err
	}
	if c.first() {
		c.report.deadLetters++
	}
	return nil
}

// readTopics waits for the connector to catch up and spills the records of the topics.
func (c *tablePass) readTopics(ctx context.Context) error {
	if c.audit != nil {
		return c.auditTopics(ctx)
	}
	return c.readRecords(ctx)
}

// awaitRecords returns a checkpoint by which the topics have all that a snapshot at lsn sees.
func (c *tablePass) awaitRecords(ctx context.Context, lsn checkpoint.LSN) (checkpoint.Checkpoint, error) {
	cp, err := c.waitCaughtUp(ctx, lsn)
	if err != nil || c.noTopic != nil {
		return cp, err
	}
	if cp, err = c.awaitListedRows(ctx, cp); checkpoint.IsRefusal(err) {
		return cp, errRetry
	}
	return cp, err
}

func (c *tablePass) readRecords(ctx context.Context) error {
	lsn := c.lsnSoFar()
	cp, err := c.awaitRecords(ctx, lsn)
	if err != nil || c.noTopic != nil {
		return err
	}
	if err := c.applyDecisions(cp); err != nil {
		return err
	}
	c.owner = c.newOwner(cp)
	k := &c.comparison
	if threshold, sampled := c.sample.threshold(); sampled {
		k.threshold, k.sampled, c.report.Sampled = threshold, true, true
	}
	if c.table.Outbox {
		return c.events.readTopics(ctx, c, c.records)
	}
	start, end, err := c.listOffsets(ctx, k.topic)
	if err != nil {
		return err
	}
	c.expiry = fold.Expiry{}
	c.expiry.Continue(nil, content.CleanupOf(c.member).Replaced(), start)
	c.deleted = len(c.expiry) > 0
	s := &records{
		pass: c.pass, format: c.format(), snapshot: c.mvcc, lsn: lsn, visibleBelow: c.visibleBelow, begin: c.ends,
		before: c.before, keyless: c.keyless, filler: c.filler, noColumns: len(c.rel.Columns) == 0,
		threshold: k.threshold, out: c.records, truncated: map[int32]order{}, last: map[int32]*partitionState{},
		report: &c.report, comparer: k, moved: c.moved, owner: c.owner, completing: c.expectsCompletedRows() && !c.keyless,
	}
	if s.neighbors, err = c.hasNeighbors(cp); err != nil {
		return err
	}
	if err := c.noteCompaction(ctx); err != nil {
		return err
	}
	if err := c.Topics.Read(ctx, k.topic, start, end, c.splitByOwner(ctx, s)); err != nil {
		return err
	}
	if err := c.readNewerRecords(ctx, s, end); err != nil {
		return err
	}
	if err := s.spillHeld(); err != nil {
		return err
	}
	s.count()
	for partition := range s.truncated {
		c.expiry.Truncate(partition)
	}
	k.truncated, k.snapshotLSN = s.truncated, s.snapshotLSN
	if s.restarted {
		return errRetry
	}
	return c.noteRetention(ctx)
}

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

// defaults returns, by quoted column name, the value of each added column in rows that predate it. These values are
// not in the WAL, so no record has them. VACUUM FULL writes them into the rows and forgets them. If the checkpoint
// lacks one too, a constant default stands in. A keyless row is matched whole, so it needs the one right value.
func (c *tablePass) defaults(ctx context.Context) (map[string][]byte, error) {
	texts, err := c.addedTexts(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the defaults of %s: %w", c.table, err)
	}
	if len(texts) == 0 {
		return nil, nil
	}
	tuple := make(replication.Tuple, len(c.rel.Columns))
	for i, column := range c.rel.Columns {
		tuple[i].Kind = replication.ValueNull
		if text, ok := texts[column.Name]; ok {
			tuple[i] = replication.Value{Kind: replication.ValueText, Text: []byte(text)}
		}
	}
	encoded, err := c.form.AppendRow(nil, tuple)
	if err != nil {
		return nil, fmt.Errorf("encode the defaults of %s: %w", c.table, err)
	}
	defaults := map[string][]byte{}
	m := fold.Object(encoded)
	for name, v, ok := m.Next(); ok; name, v, ok = m.Next() {
		if !fold.IsNull(v) {
			defaults[string(name)] = v
		}
	}
	return defaults, nil
}

// Defaults implements Database. It locks no table: pg_partition_tree would lock the partitions, and pg_get_expr with an
// OID then their root, which deadlocks with a migration.
func (d database) Defaults(ctx context.Context, table uint32, constants bool) (map[string]string, error) {
	rows, _ := d.Query(ctx, `
SELECT DISTINCT ON (a.attname) a.attname::text, CASE
       WHEN a.atthasmissing THEN (a.attmissingval::text::text[])[1]
       WHEN d.e ~ '^[0-9.]+$' THEN d.e
       WHEN d.e IN ('true', 'false') THEN left(d.e, 1)
       ELSE replace(substring(d.e FROM $r$^'((?:[^']|'')*)'::[^']+$$r$), $$''$$, $$'$$) END
  FROM pg_catalog.pg_attribute a
  LEFT JOIN LATERAL (SELECT pg_catalog.pg_get_expr(adbin, 0) AS e FROM pg_catalog.pg_attrdef
                      WHERE adrelid = a.attrelid AND adnum = a.attnum AND adbin::text LIKE '{CONST %') d ON $2
 WHERE a.attrelid = ANY ($1::pg_catalog.oid ||
         ARRAY(SELECT relid FROM `+replication.PartitionTreeSQL("$1::pg_catalog.oid")+` t))
   AND (a.atthasmissing OR d.e IS NOT NULL) AND NOT a.attisdropped
 ORDER BY a.attname, a.atthasmissing DESC`, table, constants) // ForEachRow returns the error
	texts := map[string]string{}
	var name string
	var text *string
	_, err := pgx.ForEachRow(rows, []any{&name, &text}, func() error {
		if text != nil {
			texts[name] = *text
		}
		return nil
	})
	return texts, err
}
