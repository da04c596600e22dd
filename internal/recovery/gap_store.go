package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// storeGap gives cp the work and the warnings that follow from s.gap.
func (s *session) storeGap(ctx context.Context, cp *checkpoint.Checkpoint, m movement) error {
	g, state := s.gap, &s.facts.State
	tables := map[uint32]checkpoint.TableProgress{}
	maps.Copy(tables, cp.Tables)
	cp.Members, cp.Tables = maps.Clone(cp.Members), tables
	for _, table := range g.tables {
		cp.Members[table] = withComparison(table, cp.Members[table], g.why)
	}
	beganEmpty := state.BeganEmpty
	state.BeganEmpty = nil // another cluster has other OIDs
	for _, o := range g.outboxes {
		if o.search != nil && slices.Contains(beganEmpty, s.Live.Members[o.name].OID) {
			state.BeganEmpty = append(state.BeganEmpty, o.search.Table.OID)
		}
		if g.skipsWAL && o.search != nil && !o.hasLeft {
			s.beginAgain(cp, o)
		}
		if o.search != nil && o.search.WasUpdated { // so that verify --repair goes by no xmin either
			state.Updated = append(state.Updated, o.search.Table.OID)
		}
		if o.undone != "" {
			cp.Members[o.name] = withMark(cp.Members[o.name], stale.LostCommitsAt(m.to).WithText(o.undone))
		}
		for i, text := range o.lost {
			mark := stale.Mark{Kind: stale.Lost, Subject: stale.Subject(fmt.Sprint(m.to, " ", i)), Remedy: stale.FixConsumers}
			cp.Members[o.name] = withMark(cp.Members[o.name], mark.WithText(text))
		}
	}
	state.Losses, state.Undone = append(state.Losses, g.general...), cmp.Or(g.undone, state.Undone)
	return s.markSkipped(ctx, cp, m, g.inDoubt())
}

// withComparison returns a member whose table is to be compared with its topic. An earlier "equal" ends.
func withComparison(table string, m checkpoint.Member, why stale.Subject) checkpoint.Member {
	m.Audit = tablestate.AuditDecisions(m.Audit)
	text := fmt.Sprintf("%s is to be compared with its topic, and the rows that differ are then sent: %s", table, why)
	return withMark(m, stale.Mark{Kind: stale.Doubt, Subject: why}.WithText(text))
}

func withMark(m checkpoint.Member, mark checkpoint.StaleMark) checkpoint.Member {
	others := slices.DeleteFunc(slices.Clone(m.Marks), stale.Parse(mark).Is)
	m.Marks = append(others, mark)
	return m
}

// markDelivered marks the pending outbox rows whose events are delivered. That is right even if the checkpoint is never
// stored.
func (s *session) markDelivered(ctx context.Context) error {
	marker := outbox.NewMarker(ctx, s.o.ConnectPrimary, s.o.Logger)
	defer marker.Close()
	for _, o := range s.gap.outboxes {
		if o.search == nil {
			continue
		}
		if len(o.search.Delivered) > 0 {
			if err := marker.Finish(o.search.Target, o.search.Delivered); err != nil {
				return err
			}
		}
	}
	return nil
}

// beginAgain gives an outbox the progress of a new one. markDelivered must precede the checkpoint that has it.
func (s *session) beginAgain(cp *checkpoint.Checkpoint, o *outboxGap) {
	oid, former := o.search.Table.OID, s.Live.Members[o.name].OID
	p := checkpoint.TableProgress{
		Table: o.search.Table.String(), State: checkpoint.TableWaiting, Beside: true, Unpublished: outbox.BeginsAgain,
		Began: s.Live.Tables[former].Began, // verify excuses the rows that were marked earlier
	}
	switch {
	case o.selection.Rows != nil:
		p.Unpublished, s.facts.State.Selected[oid] = outbox.BeginsSelected, *o.selection.Rows
	case !o.selection.ByMark:
		p.State, p.Beside, p.Unpublished = checkpoint.TableDone, false, 0
	}
	if state := &s.facts.State; p.Beside && o.search.Send > 0 && !slices.Contains(state.Unsent, o.name) {
		state.Unsent = append(state.Unsent, o.name)
	}
	if !s.decision.Foreign {
		delete(cp.Tables, former)
	}
	cp.Tables[oid], cp.Members[o.name] = p, s.outboxMember(o.name, oid)
}

// outboxMember returns the member of an outbox without its proof, which the next start would find broken by the gap.
func (s *session) outboxMember(table string, oid uint32) checkpoint.Member {
	was := s.Live.Members[table]
	return checkpoint.Member{
		OID: oid, Outbox: true, Began: checkpoint.CatalogPoll{At: was.Began.At}, Marks: was.Marks,
		Audit: tablestate.AuditDecisions(was.Audit),
	}
}

// markSkipped warns that events of some outboxes may be missing. verify finds the missing events by its window.
func (s *session) markSkipped(ctx context.Context, cp *checkpoint.Checkpoint, m movement, outboxes []string) error {
	if len(outboxes) == 0 {
		return nil
	}
	var now time.Time
	if err := s.Conn.QueryRow(ctx, "SELECT pg_catalog.now()").Scan(&now); err != nil {
		return fmt.Errorf("read the server's time: %w", err)
	}
	tables, err := replication.NumberedColumns(ctx, s.Conn, outboxes, nil)
	if err != nil {
		return err
	}
	here := newAdoption(nil, tables).tables
	cp.Members, s.facts.State.Skipped = maps.Clone(cp.Members), time.Now()
	for _, table := range outboxes {
		member, window := cp.Members[table], tablestate.SkippedWindow(s.Live, table, now)
		if m.foreign || s.decision.Fork != 0 { // only times mean the same on this server
			window.Horizon = 0
		}
		if !member.Outbox { // adopt has removed it
			member = s.outboxMember(table, here[table].OID)
		}
		if member.OID != 0 {
			mark := s.gap.withDoubt(table, tablestate.SkippedEvents(table, m.to, window))
			member.Marks = append(slices.Clone(member.Marks), mark)
			cp.Members[table] = member
		}
	}
	return nil
}

// withDoubt adds outboxGap.doubt to the mark of an outbox, if its rows were inspected. g may be nil.
func (g *gap) withDoubt(table string, mark checkpoint.StaleMark) checkpoint.StaleMark {
	if g == nil || !slices.Contains(g.inDoubt(), table) {
		return mark
	}
	text, command := g.outboxes[slices.IndexFunc(g.outboxes, func(o *outboxGap) bool { return o.name == table })].doubt()
	mark.Text = text + "; " + mark.Text
	if command != "" {
		mark.Remedy, mark.Command = string(stale.SendSkippedOrLate), command
	}
	return mark
}
