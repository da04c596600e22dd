package verify

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// Once retention has shortened a topic, it is not known whether a row without a record has had one. A row that was
// written after the audit's floor is the exception, as long as the topic reaches back to that floor.

// retention is what a comparison may conclude from the lack of a record.
type retention struct {
	// hides means that such a row is no difference for verify. An audit goes by auditPass.lacksRows.
	hides bool
	// keepsRecent means that the topic has all records after the floor.
	keepsRecent bool
}

// owed returns how many of the rows must have a record in spite of retention.
func (r retention) owed(rows []row) (n int) {
	for i := range rows {
		if r.keepsRecent && rows[i].recent {
			n++
		}
	}
	return n
}

// chooseFloor sets c.floor if the topic, which begins at start, is shortened, and if each row with a later xmin must
// have a record. A skipped update and a rewrite give a row a new xmin without one. After 2^32 transactions, a frozen
// row can have any xmin.
func (c *tablePass) chooseFloor(ctx context.Context, start fold.Offsets) error {
	skipsUpdates := glob.All(c.o.Router.SkipUnchanged, c.table.String()) != nil || checkpoint.Omits(c.member, 'u')
	if fold.Span(nil, start) == 0 || skipsUpdates || c.firstRows != "" || c.audit.search() != nil {
		return nil
	}
	state, err := tablestate.ParseAuditState(c.member.Audit)
	if err != nil || !state.Floor.Retained(start) || state.Floor.TopicID != c.member.Topic.ID {
		return err
	}
	now, err := c.Members.Members(ctx, []uint32{c.table.OID})
	if err == nil && now.List[c.table.OID].File == state.Floor.File && now.Poll.Horizon < 1<<32 &&
		uint64(now.Poll.Horizon) < uint64(state.Floor.XID)+maxXIDs {
		c.floor = state.Floor
	}
	return err
}

// rowTest returns the condition of snapshot.rows, or that for row.recent, or "".
func (c *tablePass) rowTest() string {
	if c.floor.XID == 0 {
		return c.firstRows
	}
	return fmt.Sprintf("xmin::text::pg_catalog.int8 >= %d", uint64(c.floor.XID))
}

// nextFloor returns the floor of this pass. Its offsets were listed before its snapshot, so a transaction that had not
// ended by then has its records after them.
func (c *tablePass) nextFloor() tablestate.AuditFloor {
	keepsEveryKey := c.audit.loss.compacted && !c.audit.loss.expired
	if c.o.Simulated != nil || keepsEveryKey { // simulated rows have no xmin in SQL
		return tablestate.AuditFloor{}
	}
	return tablestate.AuditFloor{XID: c.mvcc.Xmax, Offsets: c.ends, File: c.member.File, TopicID: c.member.Topic.ID}
}

// noteRetention must follow the read of the topic, during which retention may have moved on.
func (c *tablePass) noteRetention(ctx context.Context) error {
	r := &c.comparison.retention
	sendsExpiredRows := c.o.Repair && !c.keyless
	r.hides = c.audit == nil && len(c.expiry) > 0 && !sendsExpiredRows
	if c.floor.XID == 0 {
		return nil
	}
	start, _, err := c.listOffsets(ctx, c.comparison.topic)
	r.keepsRecent = c.floor.Retained(start)
	return err
}

// excuseExpired reports whether retention may explain that a key has no record, and counts it if so.
func (c *comparison) excuseExpired(w *worker, changes []change, rows []row) bool {
	if !c.retention.hides || len(changes) > 0 || c.retention.owed(rows) > 0 {
		return false
	}
	w.report.unknown++
	return true
}

// unknownCopies returns how many of the missing copies of a keyless row may be in order. The topic has added sets.
func (c *comparison) unknownCopies(missing, sets int, rows []row) int {
	if !c.retention.hides && !c.audit.lacksRows() {
		return 0
	}
	return max(missing-max(c.retention.owed(rows)-sets, 0), 0)
}
