package verify

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// With topics.compact-after, the connector reads a row again if an update lacks a large value. Ordinary writes can
// keep such a read going forever, if that value has a composite type. So a pass waits only for the rows that are listed
// already, and takes the records of later ones as uncertain.

// expectsCompletedRows reports whether ordinary writes can make the connector read rows of the table.
func (c *tablePass) expectsCompletedRows() bool {
	return c.o.Router.WholeRows && !c.table.Outbox && !c.table.Whole
}

func (c *tablePass) onlyCompletes(cp checkpoint.Checkpoint) bool {
	return c.expectsCompletedRows() && tablestate.OnlyCompletes(cp.Members[c.table.String()], cp.Tables[c.table.OID])
}

// awaitListedRows returns a checkpoint by which each row that cp lists for completion was sent. It returns a refusal
// if that does not happen in time, or if another read of the table is unfinished.
func (c *tablePass) awaitListedRows(ctx context.Context, cp checkpoint.Checkpoint) (checkpoint.Checkpoint, error) {
	var left map[string]bool
	for deadline := time.Now().Add(c.o.Timeout); ; {
		unfinished := c.snapshotDone(cp)
		if unfinished == nil || !c.onlyCompletes(cp) {
			return cp, unfinished
		}
		if left = stillListed(left, cp.Tables[c.table.OID].Again); len(left) == 0 {
			return cp, nil
		}
		stopped, err := c.slot.stopped(ctx, c)
		if err != nil {
			return cp, err
		}
		if stopped || time.Now().After(deadline) {
			return cp, unfinished
		}
		if err := c.pause(ctx); err != nil {
			return cp, err
		}
		if cp, err = c.checkpoint(ctx); err != nil {
			return cp, err
		}
	}
}

// stillListed returns the listed keys that are among the awaited ones, or all of them if awaited is nil.
func stillListed(awaited map[string]bool, listed [][]string) map[string]bool {
	left := map[string]bool{}
	for _, values := range listed {
		if key := fmt.Sprintf("%q", values); awaited == nil || awaited[key] {
			left[key] = true
		}
	}
	return left
}
