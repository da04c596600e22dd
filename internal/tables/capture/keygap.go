package capture

import (
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

// A read may meet its table between two primary keys:
//
//	ALTER TABLE a DROP CONSTRAINT a_pkey; COMMIT; ALTER TABLE a ADD PRIMARY KEY (id)
//
// The Merger would continue with a truncate, and with rows that only another truncate removes. So the read waits again,
// until the table has a key or its proof says that it has none.

// maxKeyWait ends that wait if the proof keeps a key that no read finds, as with a column list.
const maxKeyWait = time.Minute

// asStored returns a table as its stored read has known it. A read by key resumes as one, whatever the catalog says at
// this moment. It then meets the missing key as it would have without a restart: it waits for the next one, or it
// becomes a whole read that begins with a truncate. If it resumed as a whole read, it would drop the changes of
// rows that the topic has already:
//
//	/* a stop */ ALTER TABLE a DROP CONSTRAINT a_pkey; /* a start */ DELETE FROM a …; ALTER TABLE a ADD PRIMARY KEY (id)
func asStored(t snapshot.Table, p checkpoint.TableProgress) snapshot.Table {
	readsByKey := p.State != checkpoint.TableDone && !p.Whole
	if readsByKey && !t.Outbox {
		t.Whole = false
	}
	return t
}

// awaitKey must see each chunk before the Merger does. It puts off the read of a table that has just lost its key.
func (r *roster) awaitKey(c *snapshot.Chunk, now time.Time) {
	if c.Order.Kind != snapshot.OrderPlan || c.Order.Cancelled() {
		return
	}
	t := c.Order.Table
	p, _ := r.schedule.Progress(t.OID)
	if p.State != checkpoint.TablePending || !r.lacksProvenKey(c) {
		delete(r.keylessSince, t.OID)
		return
	}
	if r.keylessSince == nil {
		r.keylessSince = map[uint32]time.Time{}
	}
	if r.keylessSince[t.OID].IsZero() {
		r.keylessSince[t.OID] = now
		r.o.Logger.Info().Stringer("table", t).Msg("the table has lost its key; its read waits for the next one")
	}
	if now.Sub(r.keylessSince[t.OID]) < maxKeyWait {
		r.schedule.Set(t, checkpoint.TableProgress{State: checkpoint.TableWaiting, Request: p.Request})
	}
}

// lacksProvenKey reports whether the plan of a read by key finds none, although the table's stored proof has one.
func (r *roster) lacksProvenKey(c *snapshot.Chunk) bool {
	t := c.Order.Table
	if c.Err != nil || c.Gone || c.Broken || len(c.Shape.Key) > 0 {
		return false
	}
	if t.Outbox || t.Whole || r.merger.ReadsKeys(t.OID) {
		return false
	}
	if p := r.o.Planner.Checkpoint.Tables[t.OID]; p.Whole && p.State != checkpoint.TableDone {
		return false // a whole read that a restart has interrupted still owes its truncate
	}
	member := r.members.Member(t.String())
	return member.OID == t.OID && len(member.Key) > 0
}
