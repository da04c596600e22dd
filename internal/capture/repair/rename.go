package repair

import (
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/internal/verify/audit"
)

// FollowRenames ends the marks that tables have under former names, where no repair would reach them. A table that has
// kept its topic is repaired instead, and keeps the rows that an operator has decided to keep. The stream has sent
// everything up to received.
func (s *Set) FollowRenames(received checkpoint.LSN) {
	for _, t := range s.schedule.Published {
		for _, name := range s.members.OtherNames(t.String(), t.OID) {
			if state := s.State(t); state == policy.AwaitsStream || state == policy.Left || t.Outbox {
				break
			}
			schema, table, _ := strings.Cut(name, ".")
			former, sameTopic := s.members.Member(name), s.o.Topic(schema, table).Name == s.o.Topic(t.Schema, t.Name).Name
			if state, err := audit.ParseState(former.Audit); sameTopic && err == nil && !state.Kept.IsZero() {
				s.o.OnKept(t, state.Kept)
				s.members.SetAudit(name, "")
			}
			// No repair deletes the keys that have another source.
			sharing := s.o.Sweep.Format.Router.Sharing.Of
			beyondRepair := sameTopic && sharing(schema, table).KeyForm(false) != sharing(t.Schema, t.Name).KeyForm(false)
			if beyondRepair || former.Repair != nil || received < s.members.Member(t.String()).Since {
				continue
			}
			marked := s.members.ClearStale(name)
			if marked && sameTopic {
				s.Order(membership.Need{Table: t, Cause: policy.Gap, Why: "it had a warning as " + name})
			}
		}
	}
}
