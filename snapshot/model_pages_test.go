package snapshot_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	modelLeaves = 3 // partitions of each table
	rowsPerPage = 3
)

// leaf returns the OID of the version's partition, which depends on its key.
func (v *version) leaf() uint32 { return 1 + uint32(v.key[len(v.key)-1])%modelLeaves }

// place puts a version into free space, which may be before or after any other row, or at the end of the file.
func (t *modelTable) place(v *version) {
	for slot := uint64(v.stamp+int(t.file)) * 7 % 8; ; slot++ {
		v.place = slot/rowsPerPage<<16 | (slot%rowsPerPage + 1)
		if !slices.ContainsFunc(t.rows, func(o *version) bool { return o != v && o.leaf() == v.leaf() && o.place == v.place }) {
			return
		}
	}
}

// newFiles moves every row, as any rewrite does.
func (t *modelTable) newFiles() {
	t.file++
	for _, v := range t.rows {
		t.place(v)
	}
}

// readPages executes an order for pages.
func (w *world) readPages(c *snapshot.Chunk, t *modelTable, rows []*version) {
	o := c.Order
	var found checkpoint.PageRange
	for _, v := range t.rows {
		if v.leaf() >= o.Pages.Leaf && (found.Leaf == 0 || v.leaf() < found.Leaf) {
			found = checkpoint.PageRange{Leaf: v.leaf(), File: 1 + t.file}
		}
		if v.leaf() == found.Leaf {
			found.To = max(found.To, (v.place>>16+1)<<16)
		}
	}
	if found.File == 0 || found.Leaf != o.Pages.Leaf || found.File != o.Pages.File {
		c.Pages = &found
		return
	}
	slices.SortFunc(rows, func(a, b *version) int { return cmp.Compare(a.place, b.place) })
	for _, v := range rows {
		if v.leaf() != found.Leaf || v.place < o.Pages.From || v.place >= o.Pages.To || o.Where == oddRows && v.stamp%2 == 0 {
			continue
		}
		if isFull(c) {
			c.Last = false
			break
		}
		w.give(c, v)
		c.AddPlace(v.place)
	}
}

// An update without a record may move its row to a page that has been read. Some row is updated after each step of the
// read. The update is skipped or a dead letter, and its commit may stay invisible until the end.
func TestAnUpdateWithoutARecordLosesNoRowInPhysicalOrder(t *testing.T) {
	keys := []string{"0", "3", "6", "9", "10", "13", "16", "1"}
	steps := slices.Repeat([]string{"order", "replay 9", "read", "arrive", "flush", "keepalive", "next 9"}, 9)
	const skipped, invisible, restart, onReplica, variants = 1, 2, 4, 8, 16
	for variant := range variants {
		when := func(flag int, line string) string { return strings.Repeat(line, min(1, variant&flag)) }
		for i, key := range keys {
			for at := i % 4; at < len(steps); at += 4 {
				s := newSim(newMerger)
				if s.quiet = true; variant&skipped != 0 {
					s.options.Skip = []replication.Op{replication.OpUpdate}
				}
				lines := []string{"options 2 1", "epoch 0", "physical", when(onReplica, "replica"), "table t int"}
				for _, k := range keys {
					lines = append(lines, "row t "+k+" a")
				}
				lines = slices.Concat(lines, []string{"start"}, steps[:at], []string{
					"begin x", "unsent x", "update x t " + key + " b", "commit x" + when(invisible, " wait"), "deliver",
					"checkpoint", when(restart, "crash"), "deliver",
				}, steps[at:])
				if err := runsOutWithKeys(s, lines, keys); err != nil {
					t.Fatalf("variant %d, update of %s after %d steps: %v", variant, key, at, err)
				}
			}
		}
	}
}

// pagedTable returns the lines that begin a read by pages of the keys from 0 to n-1.
func pagedTable(readers string, n int) []string {
	lines := []string{"options 2 " + readers, "epoch 0", "physical", "table t int"}
	for key := range n {
		lines = append(lines, fmt.Sprintf("row t %d a", key))
	}
	return append(lines, "start")
}

func TestARestartInPhysicalOrderRepeatsNoRow(t *testing.T) {
	const rows = 12
	for rounds := range rows {
		s, steps := newSim(newMerger), slices.Repeat([]string{"order", "read", "arrive", "next 1"}, rounds)
		if err := runsOutWithKeys(s, slices.Concat(pagedTable("1", rows), steps, []string{"checkpoint", "crash"}), nil); err != nil {
			t.Fatal(err)
		}
		if n := s.durable.progress[s.w.tables[0].oid].Rows; n != rows {
			t.Errorf("%d rows are sent with a restart after %d rounds, want %d", n, rounds, rows)
		}
	}
}

// The second order is given after the delete, and so sees it. The chunk of the first does not.
func TestADeleteIsRememberedUntilTheOldestReadHasArrived(t *testing.T) {
	const rows = 12
	for key := range rows {
		for rounds := range 6 {
			lines := slices.Concat(pagedTable("2", rows), slices.Repeat([]string{"order", "read", "arrive", "next 9"}, rounds),
				[]string{"order", "read", "begin x", fmt.Sprint("delete x t ", key), "commit x", "deliver", "saw", "order", "saw", "drain"})
			if err := runScript(newMerger, lines); err != nil {
				t.Fatalf("delete of %d after %d rounds: %v", key, rounds, err)
			}
		}
	}
}

// runsOutWithKeys runs a script to its end, after which the first table's topic must have all keys.
func runsOutWithKeys(s *sim, lines, keys []string) error {
	for _, line := range lines {
		if err := s.run(line); err != nil {
			return err
		}
	}
	if err := s.runOut(); err != nil {
		return err
	}
	for _, key := range keys {
		if s.oracle.of(s.w.tables[0]).rows[key] == nil {
			return fmt.Errorf("key %s is missing", key)
		}
	}
	return nil
}
