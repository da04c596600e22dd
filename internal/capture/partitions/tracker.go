package partitions

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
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

	schedule *plan.Schedule
	mark     MarkStale
	log      zerolog.Logger

	known    map[uint32]checkpoint.Tree         // by root OID, as of the next checkpoint
	next     map[uint32]checkpoint.Tree         // trees that wait for attached or files
	attached map[uint32]map[uint32]attachedPart // partitions whose read is not scheduled yet
	deferred map[uint32]bool                    // roots whose next tree this session does not store
	files    []Change                           // changes with new files that are not checked yet
	dirty    map[uint32]bool
}

// MarkStale records that the topic of a table may not match it. It keeps the last text for each reason.
type MarkStale func(table string, oid uint32, reason, text string)

// NewTracker resumes from the trees of a checkpoint.
func NewTracker(known map[uint32]checkpoint.Tree, s *plan.Schedule, mark MarkStale, log zerolog.Logger) *Tracker {
	p := &Tracker{
		schedule: s, mark: mark, log: log,
		known: map[uint32]checkpoint.Tree{}, next: map[uint32]checkpoint.Tree{},
		attached: map[uint32]map[uint32]attachedPart{}, deferred: map[uint32]bool{}, dirty: map[uint32]bool{},
	}
	maps.Copy(p.known, known)
	return p
}

// NewWatcher returns a Watcher that starts from a copy of the Tracker's trees.
func (p *Tracker) NewWatcher() *Watcher { return &Watcher{known: maps.Clone(p.known)} }

// Update applies changes and retries deferred work. The stream has sent everything up to received.
func (p *Tracker) Update(changes []Change, received checkpoint.LSN, now time.Time) {
	for _, c := range changes {
		p.add(c)
	}
	p.checkFiles(received)
	for root, parts := range p.attached {
		if p.readAttached(root, parts, now) {
			delete(p.attached, root)
		}
	}
	for root, tree := range p.next {
		if !p.deferred[root] && p.attached[root] == nil &&
			!slices.ContainsFunc(p.files, func(c Change) bool { return c.Root == root }) {
			p.store(root, tree)
		}
	}
}

func (p *Tracker) add(c Change) {
	if c.Deferred {
		p.deferChange(c)
		return
	}
	p.next[c.Root] = c.Tree
	for oid, part := range c.attached {
		if p.attached[c.Root] == nil {
			p.attached[c.Root] = map[uint32]attachedPart{}
		}
		p.attached[c.Root][oid] = part
	}
	if t, ok := p.schedule.Table(c.Root); ok && !t.Outbox { // deletes from an outbox are not events
		for _, l := range c.lost {
			p.reportLoss(t, l)
		}
		if len(c.files) > 0 {
			p.files = append(p.files, c)
		}
	} else if ok && len(c.returned) > 0 {
		p.reportReturned(t, summarize(c.returned))
	}
}

// deferChange leaves a change to the next session, with the attachments that still wait for their read. That session
// cannot tell what happens to a leaf that the stored tree lacks, so this one reports it.
func (p *Tracker) deferChange(c Change) {
	stored, before := p.known[c.Root], p.next[c.Root]
	p.next[c.Root], p.deferred[c.Root] = c.Tree, true
	delete(p.attached, c.Root)
	t, ok := p.schedule.Table(c.Root)
	if !ok {
		return
	}
	for _, oid := range slices.Sorted(maps.Keys(before)) {
		was := before[oid]
		now, exists := c.Tree[oid]
		switch {
		case was.File == 0 || stored[oid].File != 0 || now.Link == was.Link:
		case t.Outbox:
			p.ReportUnsent(t, was.Name) // the walsender may have skipped its events
		case len(c.lost) == 0: // deletes are not published
		case !exists:
			p.reportLoss(t, loss{causeDropped, []string{was.Name}})
		case now.Detached:
			p.reportLoss(t, loss{causeDetached, []string{was.Name}})
		default:
			p.reportLoss(t, loss{causeReattached, []string{was.Name}})
		}
	}
	c.files = slices.DeleteFunc(slices.Clone(c.files), func(f newFile) bool { return stored[f.oid].File != 0 })
	if len(c.files) > 0 && !t.Outbox {
		p.files = append(p.files, c)
	}
}

// reportReturned warns of duplicate events. Deletes from a detached partition are not published, so a row that is
// moved from there into the outbox table cannot be distinguished from a new event.
func (p *Tracker) reportReturned(t snapshot.Table, names string) {
	const risk = "any rows that were moved from it into the table meanwhile were sent twice"
	hint := plan.VerifyCommand(t)
	p.warnf(t, causeReattached, names, "of outbox table %s was %s: %s; list them with: %s",
		t, causeReattached, risk, hint)
	p.log.Warn().Str("table", t.String()).Str("partitions", names).Str("hint", hint).
		Msg(logmsg.OutboxReattached + "; " + risk)
}

// store puts a tree into the next checkpoint.
func (p *Tracker) store(root uint32, tree checkpoint.Tree) {
	tree = maps.Clone(tree)
	for oid, part := range tree {
		if old := p.known[root][oid]; old.File == part.File {
			part.Truncated = old.Truncated
			tree[oid] = part
		}
	}
	p.known[root], p.dirty[root] = tree, true
	delete(p.next, root)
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
	facts := policy.Facts{Wanted: p.schedule.Wanted(t), Partial: !t.Outbox && !t.Whole && !s.Whole}
	switch reads := policy.Decide(policy.Attached, facts).Reads(); {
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
	case !wanted && !p.SkipsAttached:
		log.Warn().Msg("partition with rows was attached; its rows are not sent because snapshots of the table are off")
	case t.Outbox && !p.SkipsAttached:
		p.CompareOutbox(t, names)
	case t.Outbox: // a comparison does not find skipped events whose rows are gone
		p.ReportUnsent(t, names)
	case !wanted:
		p.warnf(t, causeAttached, names, "was attached to %s: PostgreSQL 14 may have left out its first changes; "+
			"repair with: %s", t, plan.RepairCommand(t))
		log.Error().Str("hint", plan.RepairCommand(t)).Msg("partition with rows was attached; " +
			"PostgreSQL 14 may have left out its first changes, and snapshots of the table are off")
	default:
		p.warnf(t, causeAttached, names, "was attached to %s, which can only be read whole: "+
			"its existing rows are missing; repair with: %s", t, plan.RepairCommand(t))
		log.Error().Str("hint", plan.RepairCommand(t)).Msg("partition with rows was attached to a keyless table, " +
			"which can only be read whole; its rows are missing from the topic")
	}
}

// ReportUnsent warns that an outbox does not send the rows that partitions had when they were attached.
func (p *Tracker) ReportUnsent(t snapshot.Table, names string) {
	remedy := "send the missing ones with: " + plan.VerifyCommand(t) + " --repair; that leaves out rows whose events " +
		"may have expired or predate the connector, so insert those as new rows only if consumers never got them; " +
		"then run: walrelay snapshot -c FILE --dismiss --table " + quoting.Shell(t.String())
	p.warnf(t, causeAttached, names,
		"was attached to outbox table %s: its existing rows are not sent as events; %s", t, remedy)
	p.log.Error().Stringer("table", t).Str("partitions", names).Str("hint", remedy).
		Msg("partition with rows was attached to an outbox table; " +
			"its rows are not sent because they may have been published before")
}

func readsAllRows(p checkpoint.TableProgress) bool { return p.Request == nil || p.Request.Where == "" }

// checkFiles decides whether leaves with a new file lost their rows. It waits until the stream has passed the catalog
// poll, because by then the stream has sent any truncate of the root.
func (p *Tracker) checkFiles(received checkpoint.LSN) {
	p.files = slices.DeleteFunc(p.files, func(c Change) bool {
		if received < c.walEnd {
			return false
		}
		names := map[lossCause][]string{}
		for _, f := range c.files {
			k := p.known[c.Root][f.oid]
			// After a savepoint the catalog has the subtransaction's xid, which does not match.
			if k.Truncated != 0 && (k.Truncated == f.xid || f.allLeaves) {
				continue
			}
			names[f.cause] = append(names[f.cause], f.name)
		}
		if t, ok := p.schedule.Table(c.Root); ok {
			for _, cause := range []lossCause{causeTruncated, causeUnclear} {
				if len(names[cause]) > 0 {
					p.reportLoss(t, loss{cause, names[cause]})
				}
			}
		}
		return true
	})
}

// causeAttached is about rows that are missing from the topic.
const causeAttached lossCause = "attached"

// warnf marks a topic as stale, with a text that begins with names. Each list of partitions has a mark of its own.
func (p *Tracker) warnf(t snapshot.Table, cause lossCause, names, format string, args ...any) {
	p.mark(t.String(), t.OID, "partition "+names+" "+string(cause), names+" "+fmt.Sprintf(format, args...))
}

func (p *Tracker) reportLoss(t snapshot.Table, l loss) {
	slices.Sort(l.names)
	names, repair := summarize(l.names), plan.RepairCommand(t)
	p.warnf(t, l.cause, names, "of %s: %s; the stream has no deletes for the removed rows, "+
		"so the topic still has them; repair with: %s", t, l.cause, repair)
	p.log.Error().Str("table", t.String()).Str("partitions", names).Str("what", string(l.cause)).Str("hint", repair).
		Msg(logmsg.PartitionRowsLost)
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
	return oid != root && (p.known[root][oid].File != 0 || p.next[root][oid].File != 0)
}

// Changing reports whether a change of a table's partitions has not been acted on yet.
func (p *Tracker) Changing(root uint32) bool {
	_, waits := p.next[root]
	return waits
}

// ChecksFiles reports whether a leaf may have been truncated, which is decided when the stream has passed the poll.
func (p *Tracker) ChecksFiles() bool { return len(p.files) > 0 }

// Remove forgets a table that is no longer published.
func (p *Tracker) Remove(root uint32) {
	delete(p.next, root)
	delete(p.attached, root)
	delete(p.deferred, root)
	if p.known[root] != nil {
		delete(p.known, root)
		p.dirty[root] = true
	}
}

// Checkpoint stores the changed trees in cp.
func (p *Tracker) Checkpoint(cp *checkpoint.Checkpoint) {
	if len(p.dirty) == 0 {
		return
	}
	cp.Trees = make(map[uint32]checkpoint.Tree, len(p.dirty))
	for root := range p.dirty {
		cp.Trees[root] = p.known[root]
	}
	clear(p.dirty)
}

// Dirty reports whether a tree has changed since the last checkpoint.
func (p *Tracker) Dirty() bool { return len(p.dirty) > 0 }

// Finished reports whether all work is done and stored in a checkpoint.
func (p *Tracker) Finished() bool { return !p.Dirty() && len(p.next) == 0 && len(p.files) == 0 }

// summarize joins the first few names for a message.
func summarize(names []string) string { return wording.List(names, 5) }
