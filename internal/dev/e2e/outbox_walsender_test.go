package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// On these servers a read waits for a new walsender, which waits for the slot. An outbox's read holds the slot back.
//
//test:extended
func TestAnOutboxIsReadOnServersThatNeedANewWalsender(t *testing.T) {
	t.Parallel()
	partitioned := strings.TrimSuffix(gapOutbox, ";") + " PARTITION BY RANGE (id); CREATE TABLE p PARTITION OF ev DEFAULT"
	for name, c := range map[string]struct {
		server        harness.PGOption
		schema        string
		busy, doubted bool
	}{
		"old minor":             {harness.Release("17.4.0"), gapOutbox, false, false},
		"old minor, busy":       {harness.Release("17.4.0"), gapOutbox, true, true},
		"14, partitioned":       {harness.Major(14), partitioned, false, false},
		"14, partitioned, busy": {harness.Major(14), partitioned, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newMembersFixture(t, c.schema, c.server)
			b.markEvents()
			p := b.stream()
			b.streamEvent("a")
			b.waitTable(p, "public.ev", allRows)
			b.stop(p)

			publication := b.pg.Value("SELECT pubname::text FROM pg_publication_tables WHERE tablename = 'ev'")
			b.pg.Exec(fmt.Sprintf("ALTER PUBLICATION %[1]s DROP TABLE ev; %s ALTER PUBLICATION %[1]s ADD TABLE ev",
				publication, gapEvent("b")))
			long := b.session()
			b.exec(long, "BEGIN; SELECT txid_current()")
			p = b.streamUnsettled(readWaitsForTxn)
			p.WaitLog(snapshotTimeout, harness.Message(logmsg.OutboxRecovery))
			want := "a b d"
			if c.busy {
				b.streamEvent("c")
				want = "a b c d"
			}
			b.exec(long, "COMMIT")
			b.waitMarked("true")
			b.streamEvent("d")
			b.wantEvents(p, want)
			b.stop(p)
			p = b.stream()
			if status := b.warnings(p); strings.Contains(status, "may be missing") != c.doubted {
				t.Errorf("want a warning about missing events: %t; status: %s", c.doubted, status)
			}
			b.stop(p)
		})
	}
}
