package reset

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot/plan"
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
	sql := fmt.Sprintf("SELECT pg_create_logical_replication_slot(%s, 'pgoutput')", replication.QuoteLiteral(name))
	if found {
		sql = fmt.Sprintf("SELECT pg_drop_replication_slot(%s); %s", replication.QuoteLiteral(name), sql)
	}
	var steps []string
	if published, err := replication.PublicationExists(ctx, s.conn, s.o.Publications.Publication); err != nil {
		return err
	} else if published {
		steps = []string{
			"to send only the missing events, keep the checkpoint, and run in psql: " + sql,
			"then accept the gap: walrelay checkpoint set -c FILE --accept-source",
			"start the connector, and repair its tables: walrelay verify -c FILE --repair",
		}
		for _, table := range tables {
			steps = append(steps, "send the missing events: walrelay verify -c FILE --repair --table "+quoting.Shell(table))
		}
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("slot %s is missing or lost, and nothing in outbox %s shows a first start which rows were sent",
			name, strings.Join(tables, ", ")),
		Risk: "the start after a reset would send their events again",
	}, append(steps, "to accept that, or to remove the connector for good: walrelay reset -c FILE --resend-events")...)
}

// repeatedOutboxes lists the outbox tables that may have delivered rows which a first start would read.
func (s *search) repeatedOutboxes(ctx context.Context) (tables []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(s.cp.Members)) {
		member, after := s.cp.Members[name], s.o.After.Of(name)
		backlog, listed := glob.Lookup(s.o.Snapshot.Outbox, name)
		skipsMarked := after == outbox.Mark && backlog == plan.BacklogPending
		if !member.Outbox || !listed || !s.o.Snapshot.ReadsOutbox(name) || after == outbox.Delete || skipsMarked {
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
