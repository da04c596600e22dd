package reset

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/replication"
)

// refuseRepeatedHistory refuses a reset after a lost slot, if the next start would send delivered events again. That
// operator wants the events of the gap, and only the checkpoint knows that the others were sent.
func (s *search) refuseRepeatedHistory(ctx context.Context, f Found) error {
	if s.o.ResendEvents || f.Topic == "" || f.Source != (checkpoint.Source{}) {
		return nil
	}
	name := s.o.Publications.Owner.Slot
	slot, found, err := replication.ReadSlot(ctx, s.conn, name)
	if usable := found && slot.Invalidation == ""; usable || err != nil {
		return err
	}
	tables, err := s.repeatedOutboxes(ctx)
	if err != nil || len(tables) == 0 {
		return err
	}
	steps := []string{"to send only the missing events, keep the checkpoint: " + advise.Recover(false)}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("slot %s is missing or lost, and nothing in outbox %s shows a first start which rows were sent",
			name, strings.Join(tables, ", ")),
		Risk: "the start after a reset would send their events again",
	}, append(steps, "or, only to send delivered events again or to remove the connector for good: "+
		problem.Run("walrelay reset -c FILE --resend-events"))...)
}

// repeatedOutboxes lists the outbox tables that may have delivered rows which a first start would read.
func (s *search) repeatedOutboxes(ctx context.Context) (tables []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(s.cp.Members)) {
		member := s.cp.Members[name]
		_, listed := glob.Lookup(s.o.Snapshot.Outbox, name)
		if !member.Outbox || !listed || !s.o.Snapshot.ReadsOutbox(name) || s.o.SendsOnlyPending(name) {
			continue
		}
		hasRows, err := outbox.MayHaveRows(ctx, s.conn, member.OID)
		if err != nil {
			return nil, err
		}
		if hasRows {
			tables = append(tables, name)
		}
	}
	return tables, nil
}
