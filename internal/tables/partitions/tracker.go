package partitions

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Tracker acts on the changes that a Watcher finds. It does no I/O and belongs to the loop's goroutine.
//
// A tree enters the checkpoint only after all work for its change is scheduled, in the same Kafka transaction as the
// read request. If the process dies before that, the next start finds the same change again.
type Tracker struct {
	// SkipsAttached is set on PostgreSQL 14. Once its walsender has decoded a change of a table, it remembers whether
	// that is published, and as which root. ATTACH and DETACH do not make it forget. So the stream lacks the changes
	// of an attached partition, and has those of a detached one, until a new walsender starts.
	SkipsAttached bool
	// CompareOutbox must be set. It has an outbox compared with its topics, and calls ReportUnsent unless each row has
	// its event. The catalog does not show whether a partition's rows are older than its attachment.
	CompareOutbox func(t snapshot.Table, partitions string)
	// Rows must be set.
	Rows RemovedRows

	schedule *snapshot.Schedule
	mark     MarkStale
	log      zerolog.Logger

	known    map[uint32]checkpoint.Tree         // by root OID, as of the next checkpoint
	waiting  []Change                           // for the stream, in the order of their polls
	next     map[uint32]checkpoint.Tree         // trees that wait for attached
	attached map[uint32]map[uint32]attachedPart // partitions whose read is not scheduled yet
	deferred map[uint32]bool                    // roots whose next tree this session does not store
	dirty    map[uint32]bool
	seen     sightings
	writers  map[uint32]checkpoint.XID // by leaf: the newest transaction that has named it in this session

	delivered checkpoint.Position
	horizon   checkpoint.XID // of the last poll before this session
	compared  time.Time      // the stored trees were true then

	incoming   []Change // between Polled and Update
	uncompared bool     // see Polled
}

// MarkStale records that the topic of a table may not match it. It keeps the last text for each mark.
type MarkStale func(table string, oid uint32, mark stale.Mark, text string)

// NewTracker resumes from a checkpoint.
func NewTracker(cp checkpoint.Checkpoint, s *snapshot.Schedule, mark MarkStale, log zerolog.Logger) *Tracker {
	p := &Tracker{
		schedule: s, mark: mark, log: log, delivered: cp.Position, horizon: cp.LastPoll.Horizon, compared: cp.LastPoll.At,
		known: map[uint32]checkpoint.Tree{}, next: map[uint32]checkpoint.Tree{},
		attached: map[uint32]map[uint32]attachedPart{}, deferred: map[uint32]bool{}, dirty: map[uint32]bool{},
		writers: map[uint32]checkpoint.XID{},
	}
	maps.Copy(p.known, cp.Trees)
	p.seen.list.Store(new(slices.Clone(storedLeaves(cp.Bindings))))
	return p
}

// NewWatcher returns a Watcher that starts from a copy of the Tracker's trees.
func (p *Tracker) NewWatcher() *Watcher {
	return &Watcher{known: maps.Clone(p.known), seen: &p.seen, horizon: p.horizon}
}

// Polled announces the changes that the next Update brings. uncompared means that their poll has left out a tree,
// because a partition was locked.
func (p *Tracker) Polled(changes []Change, uncompared bool) {
	p.incoming, p.uncompared = changes, uncompared
}

// Update applies changes and retries deferred work. The stream has sent everything up to received.
func (p *Tracker) Update(changes []Change, received checkpoint.LSN, now time.Time) {
	queue := slices.Concat(p.waiting, changes)
	p.waiting, p.incoming = nil, nil
	for _, c := range queue {
		switch {
		case p.repeats(c):
		case p.hasWaiting(c.Root), !p.passed(c, received):
			p.waiting = append(p.waiting, c)
		default:
			p.apply(c)
		}
	}
	for root, parts := range p.attached {
		if p.readAttached(root, parts, now) {
			delete(p.attached, root)
		}
	}
	for root, tree := range p.next {
		if !p.deferred[root] && p.attached[root] == nil {
			p.store(root, tree)
		}
	}
}

// repeats reports whether c is about vanished leaves, like an earlier change that still waits.
func (p *Tracker) repeats(c Change) bool {
	return c.vanished != nil &&
		slices.ContainsFunc(p.waiting, func(w Change) bool { return w.Root == c.Root && w.vanished != nil })
}

func (p *Tracker) hasWaiting(root uint32) bool {
	return slices.ContainsFunc(p.waiting, func(c Change) bool { return c.Root == root })
}

// passed reports whether a change may be acted on. Until the stream has passed its poll, it may send more rows of a
// partition that is gone, or the truncate that explains a new file.
func (p *Tracker) passed(c Change, received checkpoint.LSN) bool {
	t, published := p.schedule.Table(c.Root)
	switch {
	case !published, t.Outbox:
		return true
	case received < c.walEnd:
		return false
	case p.delivered.LSN < c.walEnd && p.Rows.Setting(t) != Delete:
		// Only the records that are in Kafka count as kept. An idle stream would not write a checkpoint soon.
		p.dirty[c.Root] = true
		return false
	}
	return true
}

func (p *Tracker) apply(c Change) {
	t, published := p.schedule.Table(c.Root)
	isFirstTree := published && !t.Outbox && !p.Has(c.Root)
	if isFirstTree && p.Rows.Setting(t) != Delete {
		p.Rows.KeepUnknown(t)
	}
	switch {
	case c.vanished != nil:
	case c.Deferred:
		c = p.deferChange(t, c)
	default:
		p.next[c.Root] = c.Tree
		for oid, part := range c.attached {
			if p.attached[c.Root] == nil {
				p.attached[c.Root] = map[uint32]attachedPart{}
			}
			p.attached[c.Root][oid] = part
		}
	}
	switch {
	case !published:
	case !t.Outbox: // deletes from an outbox are not events
		p.handleLosses(t, c)
	case c.vanished != nil:
		p.reportVanished(t, c.vanished)
	case len(c.returned) > 0:
		p.reportReturned(t, summarize(c.returned))
	}
	p.seen.remove(c.Root, c.accountsFor)
	p.forgetDropped(c)
	if t.Outbox && p.deferred[c.Root] {
		p.rememberDeferred(c.Root)
	}
}

// deferChange leaves a change to the next session, with the attachments that still wait for their read. That session
// cannot tell what happens to a leaf that the stored tree lacks. The result has the losses of such leaves.
func (p *Tracker) deferChange(t snapshot.Table, c Change) Change {
	stored, before := p.known[c.Root], p.next[c.Root]
	p.next[c.Root], p.deferred[c.Root] = c.Tree, true
	delete(p.attached, c.Root)
	rest := Change{Root: c.Root, gone: c.gone, lost: losses{}}
	for _, oid := range slices.Sorted(maps.Keys(before)) {
		was := before[oid]
		now, exists := c.Tree[oid]
		switch {
		case was.File == 0 || stored[oid].File != 0 || now.Link == was.Link:
		case t.Outbox:
			p.ReportUnsent(t, was.Name) // the walsender may have skipped its events
		case !c.sendsDeletes:
		case !exists:
			rest.lost.add(stale.PartDropped, was.Name)
		case now.Detached:
			rest.lost.add(stale.PartDetached, was.Name)
		default:
			rest.lost.add(stale.PartReattached, was.Name)
		}
	}
	rest.files = slices.DeleteFunc(slices.Clone(c.files), func(f newFile) bool { return stored[f.oid].File != 0 })
	return rest
}

// reportReturned warns of duplicate events. Deletes from a detached partition are not published, so a row that is
// moved from there into the outbox table cannot be distinguished from a new event.
func (p *Tracker) reportReturned(t snapshot.Table, names string) {
	const risk = "any rows that were moved from it into the table meanwhile were sent twice, unless you have left them out"
	p.warn(t, stale.PartReattached, names, stale.ListDoubled,
		fmt.Sprintf("of outbox table %s was %s: %s", t, stale.PartReattached, risk))
	p.log.Warn().Str("table", t.String()).Str("partitions", names).Str("hint", snapshot.VerifyCommand(t)).
		Msg(logmsg.OutboxReattached + "; " + risk)
}

// store puts a tree into the next checkpoint.
func (p *Tracker) store(root uint32, tree checkpoint.Tree) {
	tree = maps.Clone(tree)
	for oid, part := range tree {
		if old := p.known[root][oid]; old.File == part.File {
			part.Truncated = old.Truncated
		}
		if _, written := p.writers[oid]; written { // the stream need not name it again for its next row
			part.Empty = false
		}
		tree[oid] = part
	}
	p.known[root], p.dirty[root] = tree, true
	delete(p.next, root)
	p.seen.remove(root, func(oid uint32) bool { return tree[oid].File != 0 })
}

// readAttached schedules a read of attached partitions. It returns false if that must be retried later.
func (p *Tracker) readAttached(root uint32, parts map[uint32]attachedPart, now time.Time) bool {
	t, ok := p.schedule.Table(root)
	if !ok {
		return true // if the table returns, it is read in full
	}
	var list []string
	for _, part := range parts {
		list = append(list, part.name)
	}
	slices.Sort(list)
	names := summarize(list)
	log := p.log.With().Str("table", t.String()).Str("partitions", names).Logger()
	s, known := p.schedule.Progress(root)
	facts := tablestate.Facts{Wanted: p.schedule.Wanted(t), Partial: !t.Outbox && !t.Whole && !s.Whole}
	switch reads := tablestate.Decide(tablestate.OriginAttached, facts).Reads(); {
	case facts.Wanted && !t.Outbox && s.State == checkpoint.TableWaiting && readsAllRows(s),
		reads && s.State == checkpoint.TablePending && s.Began.IsZero() && readsAllRows(s):
		// The scheduled read has not started and will include these rows.
	case !reads:
		p.reportUnread(t, names, log)
	case known && s.State != checkpoint.TableDone:
		return false
	default:
		t, request := newRequest(t, parts, now)
		p.schedule.Read(t, request)
		log.Info().Str("request", request.ID).Msg(logmsg.PartitionAttached)
	}
	return true
}

// reportUnread says why the rows of attached partitions are not read.
func (p *Tracker) reportUnread(t snapshot.Table, names string, log zerolog.Logger) {
	switch wanted := p.schedule.Wanted(t); {
	case !wanted && !p.SkipsAttached && t.Outbox:
		p.ReportUnsent(t, names)
	case !wanted && !p.SkipsAttached:
		p.warn(t, stale.PartAttached, names, stale.Replace,
			fmt.Sprintf("was attached to %s, whose snapshots are off: its existing rows are missing", t))
		log.Warn().Msg("partition with rows was attached; its rows are not sent because snapshots of the table are off")
	case t.Outbox && !p.SkipsAttached:
		p.CompareOutbox(t, names)
	case t.Outbox: // a comparison does not find skipped events whose rows are gone
		p.ReportUnsent(t, names)
	case !wanted:
		p.warn(t, stale.PartAttached, names, stale.Replace,
			fmt.Sprintf("was attached to %s: PostgreSQL 14 may have left out its first changes", t))
		log.Error().Str("hint", snapshot.RepairCommand(t)).Msg("partition with rows was attached; " +
			"PostgreSQL 14 may have left out its first changes, and snapshots of the table are off")
	default:
		p.warn(t, stale.PartAttached, names, stale.Replace,
			fmt.Sprintf("was attached to %s, which can only be read whole: its existing rows are missing", t))
		log.Error().Str("hint", snapshot.RepairCommand(t)).Msg("partition with rows was attached to a keyless table, " +
			"which can only be read whole; its rows are missing from the topic")
	}
}

// ReportUnsent warns that an outbox does not send the rows that partitions had when they were attached.
func (p *Tracker) ReportUnsent(t snapshot.Table, names string) {
	remedy := p.warn(t, stale.PartAttached, names, stale.SendAttached,
		fmt.Sprintf("was attached to outbox table %s: its existing rows are not sent as events", t))
	p.log.Error().Stringer("table", t).Str("partitions", names).Str("hint", remedy).
		Msg(logmsg.OutboxPartitionNotSent)
}

func readsAllRows(p checkpoint.TableProgress) bool { return p.Request == nil || p.Request.Where == "" }

// warn marks a topic as stale, with a text that follows names. Each list of partitions has a mark of its own. It
// returns the remedy for the log.
func (p *Tracker) warn(t snapshot.Table, cause stale.Cause, names string, remedy stale.Remedy, text string) string {
	mark := stale.Mark{Kind: stale.Partition, Cause: cause, Subject: stale.Subject(names), Remedy: remedy}
	p.mark(t.String(), t.OID, mark, names+" "+text)
	return mark.Hint(t.String())
}

// Truncated records a truncate of a whole table that the stream has sent.
func (p *Tracker) Truncated(c *replication.Change) {
	root := c.Relation.OID
	tree := p.known[root]
	if len(tree) == 0 || c.Txn == nil {
		return
	}
	tree = maps.Clone(tree)
	for oid, part := range tree {
		if part.File != 0 {
			part.Truncated = uint32(c.Txn.XID)
			tree[oid] = part
		}
	}
	p.known[root], p.dirty[root] = tree, true
}

// Has reports whether the partitions of a table are tracked.
func (p *Tracker) Has(root uint32) bool { return p.known[root] != nil || p.next[root] != nil }

// HasLeaf reports whether a partition holds rows of root.
func (p *Tracker) HasLeaf(root, oid uint32) bool {
	hasFile := p.known[root][oid].File != 0 || p.next[root][oid].File != 0
	return oid != root && hasFile
}

// Changing reports whether a change of a table's partitions has not been acted on yet. A leaf that only the
// stream has named is one.
func (p *Tracker) Changing(root uint32) bool {
	_, waits := p.next[root]
	polled := slices.ContainsFunc(p.incoming, func(c Change) bool { return c.Root == root })
	streamed := slices.ContainsFunc(p.seen.all(), func(l checkpoint.StreamedLeaf) bool { return l.Root == root })
	return waits || polled || streamed || p.hasWaiting(root)
}

// AwaitsStream reports whether a change waits for the stream to pass its poll.
func (p *Tracker) AwaitsStream() bool { return len(p.waiting) > 0 }

// Remove forgets a table that is no longer published.
func (p *Tracker) Remove(root uint32) {
	delete(p.next, root)
	delete(p.attached, root)
	delete(p.deferred, root)
	p.waiting = slices.DeleteFunc(p.waiting, func(c Change) bool { return c.Root == root })
	p.seen.remove(root, func(uint32) bool { return true })
	if p.known[root] != nil {
		delete(p.known, root)
		p.dirty[root] = true
	}
}

// Checkpoint stores the changed trees in cp, whose LastPoll must be set. That poll's time does not advance while a tree
// is out of date, because the next session asks whether the server has started since.
func (p *Tracker) Checkpoint(cp *checkpoint.Checkpoint) {
	if p.uncompared || len(p.next)+len(p.waiting) > 0 {
		cp.LastPoll.At = p.compared
	}
	p.compared = cp.LastPoll.At
	if len(p.dirty) == 0 {
		return
	}
	cp.Trees = make(map[uint32]checkpoint.Tree, len(p.dirty))
	for root := range p.dirty {
		cp.Trees[root] = p.known[root]
	}
	clear(p.dirty)
}

// Delivered records the position of a checkpoint that is committed.
func (p *Tracker) Delivered(at checkpoint.Position) { p.delivered = at }

// Dirty reports whether a tree has changed since the last checkpoint.
func (p *Tracker) Dirty() bool { return len(p.dirty) > 0 }

// Finished reports whether all work is done and stored in a checkpoint.
func (p *Tracker) Finished() bool {
	return !p.Dirty() && len(p.next)+len(p.waiting)+len(p.seen.all()) == 0
}

// summarize joins the first few names for a message.
func summarize(names []string) string { return wording.List(names, 5) }
