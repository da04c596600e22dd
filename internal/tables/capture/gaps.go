package capture

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// gaps keeps the checkpoint's gapstate.State up to date.
type gaps struct {
	parts
	state   gapstate.State
	changed bool           // since the last bind
	intact  map[string]int // by outbox; see OutboxRowsDone
	// caughtUpAt is the end of the WAL when this session began.
	caughtUpAt checkpoint.LSN
	sending    int // how many of the pending incidents the last checkpoint has
	added      int // how many of them state has

	hasAllNames bool // see addNames
	// keyPartitions is the next checkpoint's NewKeyPartitions.
	keyPartitions map[string]int32
}

// Gaps returns what the last session has known about recoveries. The caller must not use its maps.
func (s *State) Gaps() gapstate.State {
	if state := s.gaps.Load(); state != nil {
		return *state
	}
	return gapstate.State{}
}

func (g *gaps) show() { g.o.State.gaps.Store(new(g.state)) }

// EventTopicUsed records the ID of an event topic, with its first event.
func (g *Coordinator) EventTopicUsed(name, id string) {
	if _, known := g.gaps.state.Topics[name]; !known && id != "" {
		g.gaps.state.Topics[name], g.gaps.changed = id, true
	}
	if g.gaps.state.KnownID(name) == "" && id != "" { // it was accepted while it was missing
		g.gaps.state.Accepted[name], g.gaps.changed = id, true
	}
}

// OutboxRowsDone records whether the application deletes the rows of an outbox before the connector can. It may delete
// only some, so that ends only after intactJobs in a row have found theirs.
func (g *Coordinator) OutboxRowsDone(table string, wereGone bool) {
	const intactJobs = 100
	state, known := &g.gaps.state, slices.Contains(g.gaps.state.Transient, table)
	switch {
	case wereGone && !known:
		state.Transient, g.gaps.changed = append(slices.Clone(state.Transient), table), true
	case wereGone:
		delete(g.gaps.intact, table)
	case known:
		if g.gaps.intact[table]++; g.gaps.intact[table] < intactJobs {
			return
		}
		delete(g.gaps.intact, table)
		state.Transient = slices.DeleteFunc(slices.Clone(state.Transient), func(name string) bool { return name == table })
		g.gaps.changed = true
	}
}

// addUpdated records that rows of these outboxes were updated, so that a young xmin is no sign of a new row.
func (g *gaps) addUpdated(outboxes []uint32) {
	for _, oid := range outboxes {
		if !slices.Contains(g.state.Updated, oid) {
			g.state.Updated, g.changed = append(slices.Clone(g.state.Updated), oid), true
		}
	}
}

// endIncidents removes the incidents for which isOver is true, and reports whether there were any.
func (g *gaps) endIncidents(isOver func(gapstate.Incident) bool) bool {
	if !slices.ContainsFunc(g.state.Incidents, isOver) {
		return false
	}
	g.state.Incidents, g.changed = slices.DeleteFunc(slices.Clone(g.state.Incidents), isOver), true
	return true
}

// dismissIncidents is endIncidents for an operator's decision, which also starts to use added partitions.
func (g *gaps) dismissIncidents(isNamed func(gapstate.Incident) bool) bool {
	for _, i := range g.state.Incidents {
		if !isNamed(i) {
			continue
		}
		if g.keyPartitions == nil {
			g.keyPartitions = map[string]int32{}
		}
		maps.Copy(g.keyPartitions, i.KeyPartitions)
	}
	return g.endIncidents(isNamed)
}

// delivered records that the last checkpoint is committed.
func (g *gaps) delivered() {
	g.o.State.Incidents.Stored(g.sending)
	g.added, g.sending = g.added-g.sending, 0
}

// advance ends what a recovery has begun, in the checkpoint that shows it as done. A new topic ends an incident.
func (g *gaps) advance(position checkpoint.LSN) {
	g.sending = len(g.o.State.Incidents.Pending())
	g.endIncidents(func(i gapstate.Incident) bool {
		return kafka.Recreated(i.TopicID, g.members.Member(i.Table).Topic.ID)
	})
	for oid := range g.state.Selected {
		_, subscribed := g.schedule.Table(oid)
		if subscribed && !g.schedule.Unfinished(oid) {
			delete(g.state.Selected, oid)
			g.changed = true
		}
	}
	if !g.state.Behind && g.state.Unsent == nil {
		return
	}
	g.caughtUpAt = cmp.Or(g.caughtUpAt, g.members.LastPoll().LSN)
	hasBacklog := func(t snapshot.Table) bool { return t.Outbox && g.schedule.Unfinished(t.OID) }
	if slices.ContainsFunc(g.schedule.Published, hasBacklog) {
		return
	}
	if g.state.Unsent != nil {
		g.state.Unsent, g.changed = nil, true
	}
	if position >= g.caughtUpAt {
		g.state.Behind, g.changed = false, true
	}
}

// acceptTopics records that recover --accept-kafka has filled event topics. It reports whether that changes anything,
// because a request is applied until it does not.
func (g *gaps) acceptTopics(r checkpoint.Request) bool {
	accepted, err := gapstate.AcceptanceOf(r)
	if err != nil {
		g.o.Logger.Error().Err(err).Msg("ignoring a damaged request")
		return false
	}
	before := g.state.Bind(nil).Recovery
	g.state.Accept(accepted)
	isNews := !bytes.Equal(before, g.state.Bind(nil).Recovery)
	g.changed = g.changed || isNews
	return isNews
}

// dismissLosses applies a request that release 0.10.0 or 0.11.0 has left in the checkpoint topic, and reports whether
// there were any losses. The request does not cover a later recovery.
func (g *gaps) dismissLosses(requested time.Time) bool {
	return !requested.Before(g.state.Moved) && g.endLosses()
}

// endLosses reports whether there were any.
func (g *gaps) endLosses() bool {
	if len(g.state.Losses) == 0 {
		return false
	}
	g.o.Logger.Warn().Strs("warnings", g.state.Losses).Msg(logmsg.StaleDismissed)
	g.state.Losses, g.changed = nil, true
	return true
}

// beforeDismissal records that an operator gives up missing events, so that no later recovery sends them.
func (g *gaps) beforeDismissal(table string, marks []checkpoint.StaleMark, now time.Time) {
	mayLackEvents := func(mark checkpoint.StaleMark) bool { return !stale.Lost.Is(mark) }
	if g.members.Member(table).Outbox && slices.ContainsFunc(marks, mayLackEvents) {
		g.state.Skipped, g.changed = now, true
	}
}

func (g *gaps) bind(b *checkpoint.Bindings) *checkpoint.Bindings {
	pending := g.o.State.Incidents.Pending()
	if g.state.Add(pending[g.added:]...) {
		g.changed = true
	}
	g.added = len(pending)
	if !g.changed {
		return b
	}
	g.changed = false
	g.show()
	return g.state.Bind(b)
}

// selectedRows returns the condition for the rows that a recovery has found unsent.
func (p *Planner) selectedRows(t snapshot.Table) (string, error) {
	state, err := gapstate.Of(p.Checkpoint)
	rows, found := state.Selected[t.OID]
	if err == nil && !found {
		err = fmt.Errorf("%w: the checkpoint does not say which rows of %s to send", checkpoint.ErrInvariant, t)
	}
	return rows.SQL(), err
}
