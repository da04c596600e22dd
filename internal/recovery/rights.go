package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// verifyRights refuses what would stop the recovery halfway, or the start after it.
func (p *Plan) verifyRights(ctx context.Context) error {
	s, db := p.s, p.s.DB
	if s.decision.Way == NewSlot && s.facts.Anchor.Name != "" {
		db.Slots-- // it is dropped first
	}
	facts := replication.Facts{Database: db, Managed: !s.o.Existing, SlotName: s.o.Slot, SlotFound: s.facts.Slot.Name != ""}
	if err := replication.VerifyServer(facts); err != nil || !s.decision.SkipsWAL() {
		return err
	}
	cp, err := s.forStarter(ctx)
	if err != nil {
		return err
	}
	unpublished, err := s.unpublished(ctx)
	if err != nil {
		return err
	}
	preview, err := p.o.Starter.Check(ctx, cp)
	if s.findNewOutboxes(preview.Tables); len(s.newOutboxes) > 0 { // they must be published before the slot begins
		s.facts.SlotLacksTables = true
		s.decision = Decide(s.facts)
	}
	for _, a := range preview.SetAside {
		if slices.Contains(unpublished, a.Table) || slices.Contains(s.outboxes(), a.Table) {
			err = errors.Join(err, &checkpoint.Refusal{
				What: fmt.Sprintf("table %s cannot be captured: %s", a.Table, a.Reason), Remedy: a.Remedy,
			})
		}
	}
	err = errors.Join(err, s.refuseUnreadable(preview))
	if err == nil {
		return s.refuseUnreadableTopics(ctx, preview.Tables)
	}
	if !checkpoint.IsRefusal(err) {
		return err
	}
	return errors.Join(err, advise.With(&checkpoint.Refusal{What: "nothing was changed"},
		"for rights and publications, have an administrator run the script of "+
			problem.Run("walrelay check -c FILE --fix=sql"),
		"then repeat the command"))
}

// refuseUnreadable refuses the tables that are to be compared, and that the role cannot read, as after pg_dump --no-acl.
func (s *session) refuseUnreadable(preview survey.Preview) error {
	var tables []string
	for _, u := range preview.Unreadable {
		if u.Wanted && !s.Live.Members[u.Table].Outbox { // inspectOutboxes refuses those
			tables = append(tables, u.Table)
		}
	}
	if tables == nil {
		return nil
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("role %s cannot read all rows of %s", s.DB.Role.Name, wording.List(tables, shownTables)),
		Risk: "their topics would lack the changes of the gap",
	}
}

// refuseUnreadableTopics refuses the tables that cannot be compared, because a repair would empty their copies instead.
func (s *session) refuseUnreadableTopics(ctx context.Context, selected []replication.Table) error {
	var topics []string
	for _, t := range selected {
		m := s.Live.Members[t.String()]
		if m.Topic.Name != "" && !m.Outbox && s.o.Snapshot.ReadsTable(t.Schema, t.Name) {
			topics = append(topics, m.Topic.Name)
		}
	}
	denied, err := s.kafka.Topics.Unreadable(ctx, topics)
	if len(denied) == 0 || err != nil {
		return err
	}
	return advise.With(&checkpoint.Refusal{
		What: "nothing was changed: not authorized to read " + wording.List(slices.Sorted(maps.Keys(denied)), shownTables),
		Risk: "the tables cannot be compared with these topics, so a repair would begin with a truncate",
	}, "grant the ACL Read, as printed by "+problem.Run("walrelay check -c FILE"), "then repeat the command")
}
