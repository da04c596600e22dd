package survey

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/tables/guard"
	"github.com/walrelay/walrelay/replication"
)

// otherFiles is what a process knows about the outboxes of other versions of its file, as in a rolling release.
type otherFiles struct {
	atFirst   map[uint32]string               // runningOutboxes at the first start of a session
	unclaimed atomic.Pointer[map[uint32]bool] // see IsUnclaimedOutbox
}

// runningOutboxes returns the captured outboxes of a checkpoint, with the names by which they have an entry. A member
// does not show that name, because it follows a table that was replaced.
func runningOutboxes(cp checkpoint.Checkpoint) map[uint32]string {
	names := map[uint32]string{}
	if cp.Bindings == nil {
		return names
	}
	for _, mapping := range cp.Bindings.Outboxes {
		for oid, name := range mapping.Tables {
			if m := cp.Members[name]; m.OID == oid && m.Outbox && checkpoint.IsCaptured(m) {
				names[oid] = name
			}
		}
	}
	return names
}

// verifyEntries keeps a file that lacks the entry of a running outbox from passing its events.
//
// If the outbox has begun since this process started, the file is outdated. The process must not exit, because a
// restart with that file would look like the removal of the entry. If events wait, a removal must be confirmed.
func (s *Surveyor) verifyEntries(v *Result) error {
	running := runningOutboxes(v.in.Checkpoint)
	if s.otherFiles.atFirst == nil {
		s.otherFiles.atFirst = running
	}
	var refusals []error
	for _, t := range v.all {
		switch name := running[t.OID]; {
		case name != t.String(), s.isOutbox(t):
		case s.otherFiles.atFirst[t.OID] != name:
			return advise.Wrap(fmt.Errorf("%w: another instance has begun to send the events of %s, and this file "+
				"has no outbox entry for it", ErrHeld, t), "restart with the newer file")
		case len(v.unknownOutboxes) > 0: // its entry is probably misspelt, which refuseUnknownOutboxes reports
		case s.o.EventsWait && v.lists(s.outboxPublication(t), t):
			refusals = append(refusals, s.refuseRemovedEntry(t))
		}
	}
	return errors.Join(refusals...)
}

// outboxPublication returns the managed publication that has t if it is an outbox.
func (s *Surveyor) outboxPublication(t replication.Table) string {
	if t.DeletesPublished() {
		return s.o.Publications.Publication
	}
	return s.o.Publications.Publication + replication.InsertSuffix
}

func (s *Surveyor) refuseRemovedEntry(t replication.Table) error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("%s is an outbox of this connector, but the file has no entry for it", t),
		Risk: "its events would not be sent",
	},
		"start with the file that has the entry",
		"or, to end this outbox, stop the other instances and run: "+
			dropTable(s.outboxPublication(t), "ONLY "+replication.SQLName(t.Schema, t.Name)).SQL)
}

// IsUnclaimedOutbox reports whether the last plan has left a table published for a file that has its outbox entry. It
// is safe for concurrent use.
func (s *Surveyor) IsUnclaimedOutbox(oid uint32) bool {
	unclaimed := s.otherFiles.unclaimed.Load()
	return unclaimed != nil && (*unclaimed)[oid]
}

// patternWarnings warns about outbox patterns that match no table, and about those whose future tables would lose their
// first events. Neither is refused: the first tenant may come later, and the application may wait before it writes.
func (s *Surveyor) patternWarnings(ctx context.Context, v *Result) (warnings []problem.Problem, err error) {
	for _, entry := range s.o.Publications.Outbox {
		if !glob.IsPattern(entry) {
			continue
		}
		if !slices.ContainsFunc(v.all, func(t replication.Table) bool { return glob.Covers(entry, t.String()) }) {
			warnings = append(warnings, problem.Notes(fmt.Sprintf("outbox pattern %s matches no table", entry))...)
		}
		if s.o.Existing || s.o.Snapshot.ReadsOutbox(entry) {
			continue
		}
		guarded, err := guard.Publishes(ctx, v.in.Conn, s.o.Publications.Publication, entry)
		if err != nil {
			return nil, err
		}
		if !guarded {
			text := fmt.Sprintf("outbox pattern %s reads no existing rows, so events that are "+
				"written to a new table before walrelay has published it are not sent; "+
				"to resolve: install the guard with check --fix, or use snapshot: pending, without snapshot.mode: never", entry)
			warnings = append(warnings, setupWarnings("outbox-pattern-skips-rows", []string{text})...)
		}
	}
	return warnings, nil
}
