package capture

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
)

func TestPartialRowsFollowTheirKeysAndStayBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		s.transaction("create a")
		s.connector("given", nil)
		rows, rel := s.tables.PartialRows, s.table("a").relation()
		keyOf := func(c *replication.Change) ([]byte, error) { return c.New[0].Text, nil }
		update := func(id int) *replication.Change {
			return &replication.Change{Op: replication.OpUpdate, Relation: rel, New: replication.Tuple{
				{Kind: replication.ValueText, Text: []byte(strconv.Itoa(id))}, {Kind: replication.ValueNull},
			}}
		}
		expect := func(after string, want int) {
			t.Helper()
			if list := rows.listed("s.a"); len(strings.Fields(list)) != want {
				t.Errorf("after %s, the list is %q, want %d items", after, list, want)
			}
		}
		rows.Add(update(1), keyOf)
		moved := update(2)
		moved.Old, moved.OldIsKey, moved.New[1].Kind = update(1).New, true, replication.ValueUnchanged
		rows.Sent(moved, false, keyOf)
		expect("a key change without the value", 1)
		rows.Sent(update(2), false, keyOf)
		expect("a whole record", 0)

		for id := range 2 * maxPartialRows {
			rows.Add(update(id), keyOf)
		}
		expect("too many rows", maxPartialRows+1)
		for id := range maxPartialRows {
			rows.Sent(update(id), false, keyOf)
		}
		expect("the listed rows", 1)
		if text := stale.Line("s.a", rows.members.Marks("s.a")[0]); !strings.Contains(text, "then end this warning") {
			t.Errorf("no record ends this warning, but it says: %s", text)
		}

		rows.members.BeginRepair("s.a")
		rows.Sent(update(1), true, keyOf)
		rows.members.RepairDone("s.a")
		expect("a read that trims a row", 1)
		rows.Sent(update(1), false, keyOf)
		expect("that row", 0)
	})
}
