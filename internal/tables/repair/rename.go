package repair

import (
	"strings"

	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// followRenames ends the warnings that tables have under former names, where no repair would reach them:
//
//	/* a gets a warning */ ALTER TABLE a RENAME TO b
func (s *Set) followRenames() {
	for _, t := range s.schedule.Published {
		names := s.members.OtherNames(t.String(), t.OID)
		if len(names) == 0 || t.Outbox {
			continue
		}
		if s.o.Changing(t.OID) || !s.members.IsCurrent(t.String(), s.o.Received()) { // a later poll tries again
			continue
		}
		for _, former := range names {
			s.followRename(t, former)
		}
	}
}

// followRename takes over from one former name. A table that has kept its topic is repaired in place of the warning,
// and keeps the rows that an operator has decided to keep.
func (s *Set) followRename(t snapshot.Table, name string) {
	schema, table, _ := strings.Cut(name, ".")
	former, sameTopic := s.members.Member(name), s.tables.usesTopic(name, s.o.Topic(t.Schema, t.Name).Name)
	if state, err := tablestate.ParseAuditState(former.Audit); sameTopic && err == nil && !state.Kept.IsZero() {
		s.o.OnKept(t, state.Kept)
		s.members.SetAudit(name, "")
	}
	sharing := s.tables.records.Sharing.Of
	if sameTopic && sharing(schema, table).KeyForm(false) != sharing(t.Schema, t.Name).KeyForm(false) {
		return // no repair deletes the keys that have another source
	}
	if former.Repair != nil {
		return // it may leave a warning
	}
	if warned := s.members.ClearStale(name); warned && sameTopic {
		s.members.MarkDue(t, tablestate.Need{Cause: tablestate.CauseGap, Why: stale.Subject("it had a warning as " + name)})
	}
}
