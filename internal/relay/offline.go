package relay

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// Offline returns the status of a connector that is not running: where it would resume, and how much WAL its slots
// retain. It only reads from Kafka and the database. Errors and anomalies are listed in Problems.
func Offline(ctx context.Context, o connector.Spec) Status {
	s := Status{Name: o.Router.Name, Phase: connector.PhaseStopped, Slot: o.Slot}
	var list []problem.Problem
	cp, found, err := peekCheckpoint(ctx, o)
	switch {
	case err != nil:
		list = append(list, connector.Describe(fmt.Errorf("read the checkpoint: %w", err)))
	case found:
		s.Position, list = cp.Position.String(), append(storedWarnings(cp, o), storedUndelivered(cp)...)
	default:
		list = problem.Warnings(problem.Setup, fmt.Sprintf("checkpoint topic %s holds no checkpoint: "+
			"the connector has not run yet, or its checkpoint was deleted", o.Checkpoint.Topic))
	}
	gaps, err := gapstate.Of(cp)
	if err != nil {
		list = append(list, connector.Describe(err))
	}
	s.Recoveries, list = gaps.Recoveries, append(list, gaps.Problems()...)
	ofSlot, err := s.readSlots(ctx, o, cp)
	if list = append(list, ofSlot...); err != nil {
		list = append(list, connector.Describe(err))
	}
	s.Describe(list, time.Now())
	return s
}

// storedWarnings returns why the topics of tables may be stale. A table that has left counts while the file selects it,
// because it may be set aside.
func storedWarnings(cp checkpoint.Checkpoint, o connector.Spec) (list []problem.Problem) {
	for _, table := range slices.Sorted(maps.Keys(cp.Members)) {
		schema, name, _ := strings.Cut(table, ".")
		isSelected := o.Publications.Match(schema, name) || glob.Any(o.Publications.Outbox, table)
		for _, mark := range stale.Warnings(cp.Members[table].Marks) {
			if isSelected || checkpoint.IsCaptured(cp.Members[table]) {
				list = append(list, tablestate.ProblemOf(table, cp.Members[table], mark))
			}
		}
	}
	return list
}

// offlineTimeout applies separately to Kafka and to the database.
const offlineTimeout = 10 * time.Second

func peekCheckpoint(ctx context.Context, o connector.Spec) (cp checkpoint.Checkpoint, found bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, offlineTimeout)
	defer cancel()
	k, err := o.OpenKafka(ctx)
	if err != nil {
		return cp, false, err
	}
	defer k.Close()
	return k.Store.Peek(ctx)
}

// readSlots fills in the state of the slot and the anchor slot, and returns the problems of the former.
func (s *Status) readSlots(
	ctx context.Context, o connector.Spec, cp checkpoint.Checkpoint,
) ([]problem.Problem, error) {
	ctx, cancel := context.WithTimeout(ctx, offlineTimeout)
	defer cancel()
	conn, err := o.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // read-only
	wal, err := replication.ReadWALRetention(ctx, conn)
	if err != nil {
		return nil, err
	}
	trailing, anchored, err := replication.ReadSlot(ctx, conn, replication.AnchorName(o.Slot))
	if err != nil {
		return nil, err
	}
	slot, found, err := replication.ReadSlot(ctx, conn, o.Slot)
	list, p := SlotProblems(slot), cp.Position
	about := problem.Problem{Code: problem.Slot}
	if unusable := !found || slot.Invalidation != ""; unusable && p.LSN > 0 {
		steps := []string{advise.Recover(false), advise.OtherConnectors}
		about.Remedy = problem.Sentence(steps...)
		about.Message = problem.Message{Steps: problem.Steps(steps...), Runbook: "the-slot-is-missing-lost-or-ahead"}
	}
	add := func(format string, args ...any) {
		about.Text = fmt.Sprintf(format, args...)
		list = append(list, about)
	}
	switch {
	case err != nil:
		return nil, err
	case !found && p.LSN > 0:
		add("slot %s is gone, and the next start will refuse: changes committed since %s may be missing from the WAL",
			o.Slot, p.LSN)
	case slot.Invalidation != "":
		add("slot %s is lost (%s), and the next start will refuse", o.Slot, slot.Invalidation)
	case slot.Active:
		about.Message = problem.Message{Impact: "this status may be outdated", Runbook: "walrelaynotstreaming"}
		add("server process %d holds slot %s, so an instance may be streaming that does not answer at admin.listen; "+
			"its host is client_addr in pg_stat_activity", slot.ActivePID, o.Slot)
	}
	if found && slot.Invalidation == "" {
		s.Confirmed, s.RetainedWAL = slot.ConfirmedFlush.String(), int64(wal.WALEnd-slot.RestartLSN)
	}
	if p.LSN > 0 && wal.WALEnd > p.LSN {
		s.LagBytes = int64(wal.WALEnd - p.LSN)
	}
	if anchored && trailing.Invalidation == "" {
		s.Replay = &anchor.Status{
			Slot: trailing.Name, OldestLSN: trailing.ConfirmedFlush.String(),
			Retained: int64(wal.WALEnd - trailing.RestartLSN),
		}
	}
	return list, nil
}
