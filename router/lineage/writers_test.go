package lineage

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/replication"
)

// Table 1 was captured as a.orders, and is dropped. Table 9 was filled as a.copy, and a poll finds it as a.sales.
func TestANameThatOnlyTheStreamHasShownCanBeTaken(t *testing.T) {
	for name, c := range map[string]struct {
		streamed, stored uint32 // has written as a.sales, in this session or before it
		polls            []catalog
		sent             bool
	}{
		"nobody had the name":    {sent: true},
		"only the table itself":  {streamed: 9, stored: 9, sent: true},
		"the renamed table":      {streamed: 1},
		"a table without a poll": {streamed: 5},
		"before a restart":       {stored: 5},
		"the slot lags":          {streamed: 5, polls: []catalog{{walEnd: 20, oldestSlot: 9}, {walEnd: 30, oldestSlot: 20}}},
		"the slot has passed":    {streamed: 5, polls: []catalog{{walEnd: 20}, {walEnd: 30, oldestSlot: 21}}, sent: true},
	} {
		t.Run(name, func(t *testing.T) {
			globs := config.Globs{"a.*"}
			cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"a.orders": {OID: 1}}}
			if c.stored != 0 {
				cp.Members["a.sales"] = checkpoint.Member{OID: 9, Wrote: &checkpoint.Written{OID: c.stored}}
			}
			tracker := database{9: "a.sales id"}.start(t, Rules{Match: globs.Capture, Explicit: globs.Explicit}, &cp)
			if c.streamed != 0 {
				tracker.Streamed(&replication.Relation{OID: c.streamed, Schema: "a", Name: "sales"})
			}
			for _, poll := range c.polls {
				tracker.load().writers.expire(poll)
			}
			if sent := tracker.Selects(9, "a", "copy"); sent != c.sent {
				t.Errorf("the rows under the first name are sent: %t, want %t", sent, c.sent)
			}
			if !tracker.Selects(9, "a", "sales") {
				t.Error("the rows under the present name are withheld")
			}
		})
	}
}
