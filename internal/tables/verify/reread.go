package verify

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// waitForRead waits until a running connector has noticed what has changed in the catalog, and has finished any read
// of the table that it starts on its own. The connector polls the catalog every few seconds, and rows that it
// is about to send would be reported as differences.
func (c *tablePass) waitForRead(ctx context.Context) error {
	if c.audit != nil {
		return nil // it discards the result of a table that turns out to be busy
	}
	if c.overdue != nil && tablestate.ReadsUnasked(*c.overdue, c.table.String(), c.table.OID) {
		return nil // this read has outlasted the wait for another table
	}
	for deadline, logged := time.Now().Add(c.o.Timeout), false; ; logged = true {
		cp, err := c.checkpoint(ctx)
		if err != nil {
			return err
		}
		if pending, err := c.readPending(ctx, cp); err != nil || !pending {
			return err
		}
		if stopped, err := c.slot.stopped(ctx, c); err != nil || stopped {
			return err
		}
		if time.Now().After(deadline) {
			c.overdue = &cp
			return nil // the comparison reports the differences or the unfinished snapshot
		}
		if !logged {
			c.o.Logger.Info().Str("table", c.table.String()).Msg(logmsg.VerifyWaits)
		}
		if err := c.pause(ctx); err != nil {
			return err
		}
	}
}

// readPending reports whether a read of the table that nobody has asked for is running or due.
func (c *tablePass) readPending(ctx context.Context, cp checkpoint.Checkpoint) (bool, error) {
	p, scheduled := cp.Tables[c.table.OID]
	old, known := cp.Members[c.table.String()]
	switch {
	case tablestate.PhaseOf(old, p) == tablestate.Paused:
		return false, nil
	case tablestate.ReadsUnasked(cp, c.table.String(), c.table.OID) && !c.onlyCompletes(cp), tablestate.InDoubt(old):
		return true, nil
	case !known: // new, unless it is set aside or the connector has another configuration
		return !scheduled && time.Since(c.began) < returnTimeout, nil
	case c.settled:
		return false, nil
	}
	if settled, err := c.areSettled(ctx, cp, []snapshot.Table{c.table}); err != nil || settled {
		return false, err
	}
	// The connector never settles a table that has been dropped or replaced since the run listed it.
	now, err := c.Members.Members(ctx, []uint32{c.table.OID})
	return now.List[c.table.OID].Entries != nil, err
}

// areSettled reports whether a catalog poll of the connector would find nothing to do for some tables.
func (v *run) areSettled(ctx context.Context, cp checkpoint.Checkpoint, tables []snapshot.Table) (bool, error) {
	if pending, err := v.columnsPending(ctx, cp, tables); err != nil || pending {
		return false, err
	}
	catalog := partitions.NewCatalog(v.conn, v.names, cp.LastPoll.At)
	if pending, err := partitions.Pending(ctx, catalog, tables, cp); err != nil || pending {
		return false, err
	}
	members := map[string]checkpoint.Member{}
	for _, t := range tables {
		if m, known := cp.Members[t.String()]; known {
			members[t.String()] = m
		}
	}
	cp.Members = members
	report, err := membership.NewView(cp, membership.NewRules(v.o.Router)).Poll(ctx, v.Members, tables)
	return err == nil && report.Settled(), err
}

// markSettled spares the first passes a poll of their own, if one poll of all tables finds nothing. Those passes defer
// each key that differs, and a later pass polls again.
func (v *run) markSettled(ctx context.Context, tables []snapshot.Table, jobs []*job) error {
	if len(tables) < 2 || !v.forOperator() {
		return nil
	}
	cp, err := v.checkpoint(ctx)
	if err != nil {
		return err
	}
	settled, err := v.areSettled(ctx, cp, tables)
	for _, j := range jobs {
		j.next.settled = settled
	}
	return err
}
