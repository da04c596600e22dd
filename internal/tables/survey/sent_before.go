package survey

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// decision is something that was sent in a way that the defaults would change, with the lines that decide about it.
type decision struct{ what, lines string }

// refuseUndecided returns one refusal for all columns that consumers would lose, and all event keys that would change.
func (s *Surveyor) refuseUndecided(ctx context.Context, v *Result) error {
	keys, err := s.textKeys(ctx, v)
	if err != nil || len(v.sentSecrets)+len(keys) == 0 {
		return err
	}
	var whats, risks, steps []string
	for _, d := range slices.Concat(v.sentSecrets, keys) {
		whats, steps = append(whats, d.what), append(steps, d.lines)
	}
	if len(v.sentSecrets) > 0 {
		risks = append(risks, "consumers would lose a column, or keep getting a secret")
	}
	if len(keys) > 0 {
		risks = append(risks, "events would get other keys and partitions, and could overtake earlier ones")
	}
	return advise.With(&checkpoint.Refusal{
		What: "the file must decide first: " + strings.Join(whats, "; "), Risk: strings.Join(risks, "; "),
	}, slices.Compact(steps)...)
}

// textKeys finds the outboxes whose bytea key was sent as text, and whose entry lacks binary-key.
func (s *Surveyor) textKeys(ctx context.Context, v *Result) (found []decision, err error) {
	cp := v.in.Checkpoint
	state, err := gapstate.Of(cp)
	if err != nil || s.streamed || !state.MayHaveTextKeys(s.o.Router, cp.Bindings) {
		return nil, err
	}
	sent := map[uint32]bool{}
	for _, m := range cp.Members {
		sent[m.OID] = sent[m.OID] || m.Outbox
	}
	tables := tablesWith(v.all, func(t replication.Table) bool {
		wasOutbox := sent[t.OID] || cp.Members[t.String()].Outbox
		return wasOutbox && s.isOutbox(t)
	})
	if len(tables) == 0 {
		return nil, nil
	}
	defer postgres.ReadTogether(v.in.Conn, oidsOf(tables)).End()
	described, err := replication.Describe(ctx, v.in.Conn, oidsOf(tables))
	if err != nil {
		return nil, err
	}
	trial, _, err := s.outboxRouter(ctx, v)
	if err != nil {
		return nil, err
	}
	for _, oid := range oidsOf(tables) {
		rel := described[oid]
		if rel == nil {
			continue // dropped concurrently
		}
		entry := trial.OutboxEntry(rel)
		if entry == nil || !entry.BinaryKeyImplied {
			continue
		}
		binary, err := trial.HasBinaryKey(rel)
		if err != nil && v.in.Conn.IsClosed() {
			return nil, err // any other error is a mistake in the entry, which verifyOutboxes reports
		}
		if d := textKeyDecision(entry.Schema + "." + entry.Table); binary && !slices.Contains(found, d) {
			found = append(found, d)
		}
	}
	return found, nil
}

func textKeyDecision(entry string) decision {
	return decision{
		what: fmt.Sprintf("outbox %s has a bytea key that was sent as text", entry),
		lines: fmt.Sprintf("in the outbox entry of %s, add binary-key: false to keep the keys, "+
			"or binary-key: true to send their bytes", entry),
	}
}
