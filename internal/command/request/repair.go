package request

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// repairPoll is the interval between two checks of a repair's progress.
const repairPoll = 500 * time.Millisecond

// Repair has the running connector compare tables with their topics and send what differs. It returns once those
// records are committed. It gives up if the connector stops for longer than timeout.
func Repair(ctx context.Context, spec connector.Spec, tables []string, timeout time.Duration) error {
	return sendAndWait(ctx, spec, checkpoint.NewControl(checkpoint.ActionRepair, tables, time.Now()), timeout)
}

// AcceptDuplicates has the running connector store that the duplicates of tables up to a time are no differences.
func AcceptDuplicates(
	ctx context.Context, spec connector.Spec, tables []string, until time.Time, timeout time.Duration,
) error {
	r := checkpoint.NewControl(checkpoint.ActionAccept, tables, time.Now())
	r.At = until
	return sendAndWait(ctx, spec, r, timeout)
}

func sendAndWait(ctx context.Context, spec connector.Spec, r checkpoint.Request, timeout time.Duration) error {
	conn, err := spec.Connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // best effort
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return err
	}
	defer k.Close()
	if _, err := (&target{Spec: spec}).peek(ctx, k); err != nil {
		return err
	}
	if slot, _, err := replication.ReadSlot(ctx, conn, spec.Slot); err != nil {
		return err
	} else if !slot.Active {
		return refuseStopped("is not streaming", "start walrelay run, or resolve what walrelay status shows, and repeat this command")
	}
	isOutbox := func(table string) bool { return glob.Any(spec.Publications.Outbox, table) }
	repairsOutbox := r.Action == checkpoint.ActionRepair && slices.ContainsFunc(r.Tables, isOutbox)
	if repairsOutbox || r.Action == undelivered.Send {
		unlock, err := absent.Lock(ctx, spec.ConnectPrimary, spec.Slot, func() {}) // the caller has logged that it waits
		if err != nil {
			return err
		}
		defer unlock()
	}
	offset, err := write(ctx, k.Store, r)
	for seen := time.Now(); err == nil; {
		if done, err := repairDone(ctx, k.Store, r, offset); done || err != nil {
			return err
		}
		switch slot, _, err := replication.ReadSlot(ctx, conn, spec.Slot); {
		case err != nil:
			return err
		case slot.Active:
			seen = time.Now()
		case time.Since(seen) > timeout:
			return refuseStopped("has stopped", "start walrelay run, which continues with the request")
		}
		err = connect.Sleep(ctx, repairPoll)
	}
	return err
}

func refuseStopped(what, remedy string) error {
	return &checkpoint.Refusal{
		What: "the connector " + what, Remedy: remedy,
		Risk: "only the running connector can send a repair in order, or store a decision",
	}
}

// isAccepted reports whether the connector has accepted the request at offset.
func isAccepted(ctx context.Context, store *kafka.Store, r checkpoint.Request, offset int64) (bool, error) {
	queued, next, err := store.Requests(ctx, offset)
	isOurs := func(q checkpoint.Request) bool { return q.ID == r.ID }
	return err == nil && next > offset && !slices.ContainsFunc(queued, isOurs), err
}

// repairDone reports whether the connector has accepted the request at offset, and has finished its tables.
func repairDone(ctx context.Context, store *kafka.Store, r checkpoint.Request, offset int64) (bool, error) {
	if accepted, err := isAccepted(ctx, store, r, offset); !accepted {
		return false, err
	}
	cp, _, err := store.Peek(ctx)
	if err != nil {
		return false, fmt.Errorf("read the checkpoint: %w", err)
	}
	if r.Action == undelivered.Send || r.Action == undelivered.Dismiss {
		return ordersDone(cp, r.Tables)
	}
	for _, table := range r.Tables {
		m := cp.Members[table]
		if state, err := tablestate.ParseAuditState(m.Audit); err != nil || state.Requested && checkpoint.IsCaptured(m) {
			return false, err
		}
	}
	return true, nil
}
