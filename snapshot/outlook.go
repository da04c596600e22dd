package snapshot

import (
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// stallAfter is how long a read may go without progress before it is reported. It leaves a scrape time within a minute.
const stallAfter = 40 * time.Second

// The causes of a stall, each with what to change.
const (
	causeTooManyKeys = "rows change their key or enter the row filter without their large values, faster than they " +
		"are read again; set REPLICA IDENTITY FULL on the table"
	causeOutgrown = "rows are inserted faster than they are read, and the keys of the older rows cannot be listed (%s); " +
		"give TMPDIR room on a disk, or raise snapshot.max-rate"
	causeRewritten  = "the table is rewritten during its read; postpone VACUUM FULL, CLUSTER and ALTER TABLE"
	causeKeyChanged = "the table's key is changed during its read; postpone ALTER TABLE"
	causeInvisible  = "a committed transaction is not visible to queries; " +
		"check that the servers in synchronous_standby_names are running"
	causeReplicaLag = "the server of snapshot.dsn is behind the table's changes; " +
		"reduce its lag, or remove snapshot.dsn and restart"
	causeKeyless = "the table has no key, and no snapshot saw all its changes while the stream waited; " +
		"add a primary key, or check the lag of snapshot.dsn and of synchronous_standby_names"
	causeSlowQuery = "its query has not returned; lower snapshot.chunk-bytes on a slow link, " +
		"or add an index for the read's condition"
	causeStreamLag = "its rows wait until the stream has caught up with them; see the connector's lag"
	causeDelivery  = "its rows wait for delivery; check Kafka, and the marks of outbox rows"
)

// headway tracks whether the rest of a read shrinks.
type headway struct {
	at time.Time // of the last progress; zero before the first look
	// steps counts the rows and chunks of ranges since the read last started over. best is the most so far.
	steps, best int64
	restart     string // why it last started over
	fewestKeys  int    // listed since the last range; 0 before
	covered     int64  // rows that ranges have passed since then, sent or not
	refused     bool   // a chunk was too old since the last progress
}

// advanced records progress.
func (t *table) advanced() {
	t.headway.at, t.headway.refused, t.m.advancedAt = t.m.clock, false, t.m.clock
}

// stepped records that a range has passed a row or a chunk.
func (t *table) stepped() {
	h := &t.headway
	if h.steps++; h.steps > h.best {
		h.best, h.fewestKeys = h.steps, 0
		t.advanced()
	}
}

// startsOver records that rows are read once more. The second pass is part of the plan, as when key order replaces
// physical order. A later one makes progress only where it gets further than those before.
func (t *table) startsOver(cause string) {
	h := &t.headway
	if h.restart == "" {
		h.best = 0
	}
	h.steps, h.restart, h.covered = 0, cause, 0
}

// Outlook estimates the rows that remain of a table's read. stall is empty unless they have not become fewer for a
// while. It then has the cause and what to change. Call it about once a second.
func (m *Merger) Outlook(oid uint32, now time.Time) (remaining int64, stall string) {
	t := m.tables[oid]
	if t == nil || t.state == checkpoint.TableDone {
		return 0, ""
	}
	m.clock = now
	h, keys := &t.headway, t.again.len()
	if len(t.ranges) == 0 && keys > 0 {
		if h.fewestKeys == 0 || keys < h.fewestKeys {
			h.fewestKeys = keys
			t.advanced()
		}
	}
	cause := t.obstacle(now)
	if cause == "" || h.at.IsZero() {
		h.at = now
	}
	if now.Sub(h.at) >= stallAfter {
		stall = fmt.Sprintf("the read of %s makes no progress: %s", t.def, cause)
	}
	if t.key == nil || len(t.ranges) > 0 {
		remaining = max(0, t.def.Estimate-h.covered)
	}
	return remaining + int64(keys), stall
}

// obstacle returns what keeps the read from advancing, or "" if it only waits for its turn.
func (t *table) obstacle(now time.Time) string {
	if !slices.Contains(t.m.active, t) {
		return ""
	}
	for _, o := range t.orders {
		if err := o.failure.Load(); err != nil {
			return describeFailure(*err)
		}
	}
	const long = stallAfter / 2
	switch h := &t.headway; {
	case h.steps < h.best && t.growth.failure != "" && len(t.ranges) > 0:
		return fmt.Sprintf(causeOutgrown, t.growth.failure)
	case h.steps < h.best && h.restart != "":
		return h.restart
	case t.whole && !t.opened && t.pauses.failures > 0:
		return causeKeyless
	case h.refused && t.m.o.Replica:
		return causeReplicaLag
	case h.refused:
		return causeInvisible
	case len(t.ranges) == 0 && now.Sub(t.again.listedAt) < long:
		return causeTooManyKeys
	case len(t.chunks) > 0 && !slices.ContainsFunc(t.chunks, t.mayEmit):
		return causeStreamLag
	case slices.ContainsFunc(t.chunks, t.ready) && now.Sub(t.m.advancedAt) < time.Second && t.m.active[0] != t:
		return "" // another table's rows go first
	case slices.ContainsFunc(t.chunks, t.ready):
		return causeDelivery
	case len(t.orders) > 0:
		return causeSlowQuery
	}
	return ""
}
