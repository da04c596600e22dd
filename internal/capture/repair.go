package capture

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/sweep"
	"github.com/walrelay/walrelay/internal/verify/audit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// A repair makes a topic match its table: a read, and then a sweep. This file decides when one begins and ends. Every
// request that is meant to repair gets one, so that the table's stale marks end when the work is done.

// repairState is what the Coordinator keeps about repairs besides the Sweeper.
type repairState struct {
	*sweep.Sweeper
	reasons map[string]string // of the re-reads that have no repair yet, by request
	// truncated holds the definitions of truncated tables, which may be dropped before they are swept.
	truncated map[string]*replication.Relation
	described *replication.Relation // of the table that is swept
	lastRead  *replication.Relation // of the last snapshot row
	sending   checkpoint.Position   // of the last checkpoint
}

func (g *Coordinator) initRepairs(committed checkpoint.Position) {
	g.repairs = repairState{
		Sweeper: sweep.New(g.o.Sweep, sweepHost{g}, committed),
		reasons: map[string]string{}, truncated: map[string]*replication.Relation{},
	}
	g.members.OnReread = func(request, reason string) {
		g.repairs.reasons[request] = reason
		g.o.State.rereads.WithLabelValues(reason).Inc()
	}
}

// Sending must be called with each batch after Checkpoint.
func (g *Coordinator) Sending(b *router.Batch) {
	g.repairs.Sending(b, g.repairs.sending)
	g.audit.Sending(b, g.repairs.sending)
}

// Close releases the temporary files of a sweep. None of its jobs may be running.
func (g *Coordinator) Close() {
	g.repairs.Close()
	g.audit.Close()
}

// refillPrefix starts the ID of a request that fills a new topic.
const refillPrefix = "topic-"

// automatic reports whether the connector made a request to repair a topic. nil stands for a first snapshot.
func automatic(r *checkpoint.Request) bool {
	return r != nil && (strings.HasPrefix(r.ID, checkpoint.RereadPrefix) || strings.HasPrefix(r.ID, refillPrefix))
}

func requestOf(p checkpoint.TableProgress) string {
	if p.Request == nil {
		return ""
	}
	return p.Request.ID
}

// keepsRows reports whether consumers are meant to keep rows that the table no longer has.
func (g *Coordinator) keepsRows() bool {
	return g.skipsTruncates() || slices.Contains(g.o.Skip, replication.OpDelete)
}

// mayEmpty reports whether the connector may send a truncate that nobody has asked for. Without an envelope it would
// not name its table, and so empty all that share the topic.
func (g *Coordinator) mayEmpty(t sweep.Table) bool {
	return !g.keepsRows() && !g.hasAnonymousNeighbors(t) && g.mayTruncate(t)
}

// hasAnonymousNeighbors reports whether the records of other tables in the topic look like those of t.
func (g *Coordinator) hasAnonymousNeighbors(t sweep.Table) bool {
	return g.o.Sweep.Format.Router.Unwrapped && len(t.Neighbors) > 0
}

// mayTruncate reports whether the router would let a truncate into the table's topic, which others may share.
func (g *Coordinator) mayTruncate(t sweep.Table) bool {
	may, err := g.o.Sweep.Format.Router.MayTruncate(t.Topic, t.Schema, t.Name, t.Key != nil)
	if err != nil {
		g.o.Logger.Warn().Err(err).Stringer("table", t).Msg("cannot tell whether a topic is shared; assuming that it is")
	}
	return may
}

// truncates returns which truncates become records.
func (g *Coordinator) truncates() router.Truncates {
	o := &g.o.Sweep.Format.Router
	if o.Debezium != nil && o.Debezium.Truncates != router.TruncatesPerPartition {
		return o.Debezium.Truncates
	}
	if e := o.Encoding; (e.Connect || e.ConnectAuto) && (e.Key.Registered() || o.Unwrapped && e.Value.Registered()) {
		return router.TruncatesOrdered // as there, the table and its topic decide
	}
	return router.TruncatesPerPartition
}

// recordKey returns the columns of a table's record keys, or nil.
func (g *Coordinator) recordKey(table string, key []string) []string {
	for _, columns := range [][]string{g.selection.Keys[table], g.members.Member(table).Implied, key} {
		if len(columns) > 0 {
			return columns
		}
	}
	return nil
}

func (g *Coordinator) sweptTable(t snapshot.Table) sweep.Table {
	s := sweep.Table{OID: t.OID, Schema: t.Schema, Name: t.Name, Key: g.recordKey(t.String(), t.Key)}
	s.Topic = g.o.Topic(t.Schema, t.Name).Name
	if o := &g.o.Sweep.Format.Router; !o.Unwrapped || o.Sharing.Of(t.Schema, t.Name).HasHeader() {
		return s // its records name their table
	}
	for name, m := range g.members.All() {
		topic := m.Topic.Name
		if schema, table, _ := strings.Cut(name, "."); topic == "" {
			topic = g.o.Topic(schema, table).Name
		}
		if topic == s.Topic && name != t.String() && m.OID != t.OID && !m.Outbox {
			s.Neighbors = append(s.Neighbors, g.recordKey(name, m.Key))
		}
	}
	return s
}

// needsOffsets reports whether the end offsets of a table's topic must be listed before a read is released.
func (g *Coordinator) needsOffsets(t sweep.Table, p checkpoint.TableProgress) bool {
	switch {
	case p.State != checkpoint.TableWaiting:
		return false
	case t.Key == nil: // a first snapshot must find out whether it needs a truncate
		return p.Request == nil
	case p.Request != nil && p.Request.Replace && g.truncates() == router.TruncatesPerPartition && g.mayTruncate(t):
		return false
	}
	return !g.keepsRows()
}

// beginRepairs gives each new request that repairs a table its repair. It returns the waits that may end.
func (g *Coordinator) beginRepairs() []snapshot.Wait {
	waits := slices.DeleteFunc(g.merger.Waiting(), func(w snapshot.Wait) bool {
		p, _ := g.merger.Known(w.OID)
		current, _ := g.repairs.Repair(p.Table)
		t, published := g.schedule.Table(w.OID)
		// A whole read takes the place of the changes that it has seen. Without its truncate, their deletes are lost.
		repairs := automatic(p.Request) || p.Request != nil && (p.Request.Replace || t.Whole && t.Key != nil)
		if repairs && published && !t.Outbox && (!current.Reading || current.Request != p.Request.ID) {
			g.beginRepair(t, p)
		}
		return g.repairs.Holds(p.Table)
	})
	clear(g.repairs.reasons)
	return waits
}

func (g *Coordinator) beginRepair(def snapshot.Table, p checkpoint.TableProgress) {
	t, r := g.sweptTable(def), checkpoint.Repair{Reading: true, Request: p.Request.ID}
	refill := strings.HasPrefix(r.Request, refillPrefix)
	switch r.Reason = g.repairs.reasons[r.Request]; {
	case refill:
		r.Reason = membership.ReasonTopic
		g.o.State.rereads.WithLabelValues(r.Reason).Inc()
	case r.Reason == "":
		r.Reason = membership.ReasonRequest
	}
	if t.Key == nil && automatic(p.Request) && !refill && !g.mayEmpty(t) {
		g.repairs.Forget(t.String())
		g.members.SetRepair(t.String(), t.OID, nil)
		g.schedule.Set(def, checkpoint.TableProgress{State: checkpoint.TableDone})
		g.markStale(t, "it has no key, so reading it again takes a truncate, which the configuration rules out")
		return
	}
	r.Topic = g.o.Topic(def.Schema, def.Name)
	g.members.BeginRepair(t.String())
	g.repairs.Begin(t, r, g.needsOffsets(t, p))
}

// resumeRepairs continues the stored repairs. Call it once the Merger has its tables.
func (g *Coordinator) resumeRepairs() {
	members := maps.Collect(g.members.All())
	for _, name := range slices.Sorted(maps.Keys(members)) {
		member := members[name]
		if member.Repair == nil {
			continue
		}
		r := *member.Repair
		def, published := g.schedule.Table(member.OID)
		// A table that has left is read again anyway. That is also how a rewind and a restore end a repair.
		left := !published || member.Left != nil || def.String() != name || def.Outbox
		if left || r.Reading && !g.Unfinished(def.OID) {
			g.abandonRepair(name, member.OID)
			continue
		}
		now := g.o.Topic(def.Schema, def.Name)
		if moved := r.Topic.Name != now.Name || r.Topic.ID != "" && r.Topic.ID != now.ID; moved || g.keepsRows() {
			// The offsets are those of another topic, which is filled anyway; or nothing may be removed any more.
			r.Topic, r.Offsets, r.Truncate = now, nil, checkpoint.Cut{}
		}
		t := g.sweptTable(def)
		p, _ := g.merger.Known(def.OID)
		if g.repairs.Begin(t, r, r.Reading && r.Offsets == nil && g.needsOffsets(t, p)); !r.Reading {
			g.repairs.ReadDone(name)
		}
	}
}

// repairUsedTopics adds a repair to each first snapshot into a topic that has records although the checkpoint knows of
// none, as after a reset. Call it before anything is delivered.
func (g *Coordinator) repairUsedTopics(ctx context.Context, cp checkpoint.Checkpoint) {
	var defs []snapshot.Table
	var topics []string
	for _, t := range g.schedule.Published {
		if _, stored := cp.Tables[t.OID]; stored || t.Outbox || !g.Unfinished(t.OID) || g.o.Topic == nil {
			continue
		}
		if topic := g.o.Topic(t.Schema, t.Name).Name; cp.Partitions[topic] == 0 {
			defs, topics = append(defs, t), append(topics, topic)
		}
	}
	if len(topics) == 0 {
		return
	}
	ends, err := sweep.EndOffsets(ctx, g.o.Sweep.Topics, topics)
	if err != nil {
		g.o.Logger.Warn().Err(err).Msg("cannot tell whether the topics have records; their snapshots wait for that")
	}
	for i, def := range defs {
		if err == nil && ends[topics[i]] == nil {
			continue
		}
		t, r := g.sweptTable(def), checkpoint.Repair{Reason: membership.ReasonTopic, Reading: true}
		r.Topic = g.o.Topic(def.Schema, def.Name)
		switch {
		case t.Key != nil && g.keepsRows():
		case t.Key != nil && err == nil:
			r.Offsets = ends[topics[i]]
			g.repairs.Begin(t, r, false)
		default:
			g.schedule.Set(def, checkpoint.TableProgress{State: checkpoint.TableWaiting})
			g.repairs.Begin(t, r, true)
		}
	}
}

// followReads tells the Sweeper which reads have ended. Call it before a table can get another request.
func (g *Coordinator) followReads() {
	g.repairs.Each(func(t sweep.Table, r checkpoint.Repair) {
		switch p, _ := g.merger.Known(t.OID); {
		case g.aside[t.OID]:
			g.abandonRepair(t.String(), t.OID)
		case !r.Reading:
		case p.Cancelled: // it has a mark of its own
			g.endRepair(t.String(), t.OID)
		case p.State == checkpoint.TableDone:
			g.repairs.ReadDone(t.String())
		case p.State == "" || requestOf(p) != r.Request:
			g.abandonRepair(t.String(), t.OID)
		}
	})
}

func (g *Coordinator) endRepair(table string, oid uint32) {
	g.repairs.Forget(table)
	delete(g.repairs.truncated, table)
	g.repairs.described = nil
	g.members.SetRepair(table, oid, nil)
	g.report.Changed()
}

func (g *Coordinator) abandonRepair(table string, oid uint32) {
	g.members.RepairAbandoned(table, oid)
	g.endRepair(table, oid)
}

func (g *Coordinator) markStale(t sweep.Table, why string) {
	hint := "repair with: " + plan.RepairCommand(snapshot.Table{Schema: t.Schema, Name: t.Name})
	if g.hasAnonymousNeighbors(t) {
		hint = "give the table a topic of its own, or set format.envelope: true" // --replace would empty the others
	} else if !g.mayTruncate(t) {
		hint = "the topic is shared, so it cannot be truncated; see docs/scale-out.md"
	} else if why == string(sweep.Keyless) && g.truncates() == router.TruncatesNone {
		hint = "set format.debezium.truncates (docs/debezium.md#truncates), and " + hint
	}
	g.members.Unswept(t.String(), t.OID, why, hint)
	g.o.Logger.Error().Stringer("table", t).Str("why", why).Str("hint", hint).Msg(logmsg.TopicStale)
}

// replaceInstead orders a read that begins with a truncate, if that can do what the sweep cannot.
func (g *Coordinator) replaceInstead(t sweep.Table, r checkpoint.Repair, why sweep.Obstacle) bool {
	def, published := g.schedule.Table(t.OID)
	// Before a first snapshot, only records that were read show that the topic is the connector's.
	helps := why == sweep.Keyless || why == sweep.Forbidden && r.Request != ""
	if !helps || !published || !r.Truncate.IsZero() || !g.mayEmpty(t) || g.truncates() == router.TruncatesNone {
		return false
	}
	g.o.Logger.Warn().Stringer("table", t).Str("why", string(why)).Msg(logmsg.SweepImpossible)
	g.readAgain(def, r.Reason, true)
	return true
}

// readAgain orders another read for a repair.
func (g *Coordinator) readAgain(t snapshot.Table, reason string, replace bool) {
	now := time.Now()
	r := checkpoint.Request{ID: checkpoint.RereadPrefix + checkpoint.NewRequestID(now), Replace: replace, At: now}
	g.repairs.reasons[r.ID] = reason
	g.schedule.Read(t, r)
	delete(g.rows.held, t.OID)
}

// sweepHost is the Coordinator as a sweep sees it.
type sweepHost struct{ *Coordinator }

// StoreRepair implements sweep.Host.
func (g sweepHost) StoreRepair(t sweep.Table, r *checkpoint.Repair) {
	g.members.SetRepair(t.String(), t.OID, r)
}

// Reading implements sweep.Host.
func (g sweepHost) Reading(t sweep.Table) bool {
	return g.Unfinished(t.OID) || g.members.Superseded(t.String())
}

// Obstructed implements sweep.Host.
func (g sweepHost) Obstructed(t sweep.Table, r checkpoint.Repair, why sweep.Obstacle) {
	if p, _ := g.merger.Known(t.OID); p.Request != nil && p.Request.Replace {
		return // TruncateRouted sets a mark if it must
	}
	if !g.replaceInstead(t, r, why) {
		g.markStale(t, string(why))
	}
}

// Swept implements sweep.Host.
func (g sweepHost) Swept(t sweep.Table, r checkpoint.Repair, deleted int64, why sweep.Obstacle) {
	g.endRepair(t.String(), t.OID)
	if deleted > 0 || r.Request != "" && r.Offsets != nil {
		g.o.Logger.Info().Stringer("table", t).Str("reason", r.Reason).Int64("deletes", deleted).Msg(logmsg.TableSwept)
	}
	def, published := g.schedule.Table(t.OID)
	switch {
	case g.replaceInstead(t, r, why):
	case r.Again && published:
		g.o.Logger.Info().Stringer("table", t).
			Msg("deleted keys were other spellings of existing ones; reading the table once more")
		g.readAgain(def, r.Reason, false)
	case why != sweep.NoObstacle:
		g.members.RepairDone(t.String())
		g.markStale(t, string(why))
	default:
		g.members.RepairDone(t.String())
	}
}

// TruncateRouted is for router.Router.OnTruncate.
func (g *Coordinator) TruncateRouted(c *replication.Change, sent bool) {
	rel := c.Relation
	table := rel.Schema + "." + rel.Name
	g.audit.Abandon(table)
	r, repairing := g.repairs.Repair(table)
	p, _ := g.merger.Known(rel.OID)
	switch {
	case sent && c.Read != nil && r.Reading: // the marks end with the read
		g.repairs.Emptied(table)
	case sent && repairing:
		g.endRepair(table, rel.OID)
		g.members.ClearStale(table)
	case !sent && c.Read != nil && r.Reading && r.Offsets != nil && g.hasKey(rel):
		// Rows have the highest position of their commit LSN.
		g.repairs.Truncated(table, checkpoint.Cut{CommitLSN: c.Read.CommitLSN, Changes: math.MaxUint64})
	case !sent && c.Read == nil && !g.keepsRows() && !(p.Whole && g.Unfinished(rel.OID)):
		g.sweepTruncate(c) // a whole read may send older rows after the truncate
	default:
		if r.Reading && c.Read != nil {
			g.repairs.Emptied(table)
		}
		g.members.TruncateRouted(c, sent, c.Read == nil && g.keepsRows())
	}
}

func (g *Coordinator) hasKey(rel *replication.Relation) bool {
	return rel.Key() != nil || g.recordKey(rel.Schema+"."+rel.Name, nil) != nil
}

// sweepTruncate deletes the keys from before a streamed truncate that is not sent.
func (g *Coordinator) sweepTruncate(c *replication.Change) {
	rel := c.Relation
	def := snapshot.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name}
	for _, i := range rel.Key() {
		def.Key = append(def.Key, rel.Columns[i].Name)
	}
	if _, repairing := g.repairs.Repair(def.String()); !repairing {
		r := checkpoint.Repair{Reason: membership.ReasonTruncate, Topic: g.o.Topic(rel.Schema, rel.Name)}
		g.repairs.Begin(g.sweptTable(def), r, false)
	}
	g.repairs.Truncated(def.String(), checkpoint.Cut{CommitLSN: c.Txn.CommitLSN, Changes: c.Seq + 1})
	g.repairs.truncated[def.String()] = rel
	g.members.BeginRepair(def.String())
	g.report.Changed()
}

// withholdsTruncate reports whether the truncate with which the Merger begins a whole read must not be sent.
func (g *Coordinator) withholdsTruncate(rel *replication.Relation) bool {
	p, _ := g.merger.Known(rel.OID)
	if p.Request != nil && p.Request.Replace {
		return false
	}
	if r, _ := g.repairs.Repair(p.Table); r.Reading && r.Offsets != nil && g.hasKey(rel) {
		return true // the sweep does its work
	}
	def, published := g.schedule.Table(rel.OID)
	return published && automatic(p.Request) && !g.mayEmpty(g.sweptTable(def))
}

// checkReadName ends a repair whose rows go to the topic of another name. Their keys would seem to be gone.
func (g *Coordinator) checkReadName(rel *replication.Relation) {
	if g.repairs.lastRead == rel || g.repairs.Idle() {
		return
	}
	table := g.merger.Label(rel.OID)
	if r, _ := g.repairs.Repair(table); r.Reading && table != rel.Schema+"."+rel.Name {
		g.abandonRepair(table, rel.OID)
	} else {
		g.repairs.lastRead = rel
	}
}

// DeadLettered records that a change or a row became a dead letter. A sweep must not delete its key.
func (g *Coordinator) DeadLettered(c *replication.Change, keyOf func(*replication.Change) ([]byte, error)) {
	if g.repairs.Idle() || c.Relation == nil || len(c.New) == 0 {
		return
	}
	table := c.Relation.Schema + "." + c.Relation.Name
	if r, _ := g.repairs.Repair(table); !r.Reading || r.Offsets == nil {
		return
	}
	key, err := keyOf(c)
	if fault, ok := errors.AsType[*router.RouteError](err); ok && fault.Reason == router.ReasonEncode {
		return // no record can have that key
	}
	if err != nil {
		key = nil // the sweep is given up
	}
	g.repairs.Keep(table, key)
}

// emitDelete routes the next delete of a sweep or of the audit, and reports whether there was one.
func (g *Coordinator) emitDelete(
	ctx context.Context, out Output, b *router.Batch, at checkpoint.LSN, now time.Time,
) (bool, error) {
	route := func(t sweep.Table, repair *replication.Repair) error {
		rel, err := g.sweptRelation(ctx, t)
		if err != nil {
			return err
		}
		if rel == nil || g.aside[t.OID] {
			if g.audit.Abandon(t.String()); repair.Reason != audit.Reason {
				g.abandonRepair(t.String(), t.OID)
			}
			return nil
		}
		c, point := &g.rows.change, &g.rows.point
		*point = replication.ReadPoint{CommitLSN: at, Time: now.Truncate(time.Millisecond), Repair: repair}
		*c = replication.Change{Op: replication.OpDelete, Relation: rel, Read: point}
		if err := g.o.Hidden.check(ctx, rel, nil); err != nil {
			return g.SetAside(ctx, rel, err)
		}
		_, err = out.RouteChange(ctx, c)
		return err
	}
	if found, err := g.repairs.Next(b, route); found || err != nil {
		return found, err
	}
	return g.audit.Next(b, route)
}

// sweptRelation returns the definition for a table's deletes, or nil if there is none under its name.
func (g *Coordinator) sweptRelation(ctx context.Context, t sweep.Table) (*replication.Relation, error) {
	if rel := g.repairs.described; rel != nil && rel.OID == t.OID {
		return rel, nil
	}
	ctx, cancel := queryContext(ctx)
	defer cancel()
	rel, err := g.o.Planner.catalog(g.o.Planner.Conn).describe(ctx, t.OID)
	if err == nil && (rel == nil || rel.Schema != t.Schema || rel.Name != t.Name) {
		rel = g.repairs.truncated[t.String()]
	}
	g.repairs.described = rel
	return rel, err
}

// publishStatus shows a table as done only when its sweep is.
func (g *Coordinator) publishStatus(s *plan.Status) {
	g.repairs.Each(func(t sweep.Table, r checkpoint.Repair) {
		table, known := s.Tables[t.String()]
		if known && table.State == string(checkpoint.TableDone) && (r.Offsets != nil || !r.Truncate.IsZero()) {
			table.State = "sweeping"
			s.Tables[t.String()] = table
			s.Done--
		}
	})
	g.o.State.snapshot.Store(s)
}
