package lineage

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

const trees = `CREATE TABLE plain (id int, note text); CREATE TABLE pay (id int, amount int) PARTITION BY LIST (id);
	CREATE TABLE pay_1 PARTITION OF pay FOR VALUES IN (1);
	CREATE TABLE mid PARTITION OF pay FOR VALUES IN (2) PARTITION BY LIST (id); CREATE TABLE mid_1 PARTITION OF mid DEFAULT;`

const (
	byLeaf = "CREATE PUBLICATION p FOR ALL TABLES"
	byRoot = byLeaf + " WITH (publish_via_partition_root)"
	unseen = "CREATE TABLE late PARTITION OF pay FOR VALUES IN (3); "
)

// Each step is followed by a restart from the stored bindings. A table that the last step drops is inspected as the
// stream would describe it.
func TestSelectionFollowsTheTree(t *testing.T) {
	for _, c := range []struct {
		name, tables, publication string
		steps                     []string
		want                      string // the selected tables that can have rows
		withheld                  int
	}{
		{"excluded", "public.* !public.pay", byLeaf, nil, "plain", 0},
		{"excluded in the middle", "public.* !public.mid", byLeaf, nil, "pay_1 plain", 0},
		{"excluded but named", "public.* !public.pay public.mid", byLeaf, nil, "mid_1 plain", 0},
		{"excluded and detached", "public.* !public.pay", "", []string{
			"ALTER TABLE pay DETACH PARTITION pay_1; ALTER TABLE pay DETACH PARTITION mid",
			"ALTER TABLE pay_1 RENAME TO old; ALTER TABLE old RENAME amount TO sum; DROP TABLE pay",
		}, "plain", 2},
		{"excluded and never seen", "public.* !public.pay", "", []string{
			unseen + "ALTER TABLE pay DETACH PARTITION late; CREATE TABLE twin (LIKE pay)",
		}, "plain", 0},
		{"excluded and dropped", "public.* !public.pay", byLeaf, []string{
			unseen + "CREATE TABLE brief (id int, note text); DROP TABLE pay_1, late, brief",
		}, "brief plain", 0},
		{"excluded and attached to a new table", "public.* !public.plain !public.pay", byLeaf, []string{
			`CREATE TABLE top (LIKE plain) PARTITION BY LIST (id); ALTER TABLE plain RENAME TO rest;
			ALTER TABLE top ATTACH PARTITION rest DEFAULT`,
		}, "", 0},
		{"not selected", "public.pay_*", byLeaf, []string{"ALTER TABLE pay DETACH PARTITION pay_1"}, "pay_1", 0},
		{"selected", "public.pay !public.mid_1", byLeaf, nil, "pay_1", 0},
		{"selected, detached and dropped", "public.pay", "CREATE PUBLICATION p FOR TABLE pay", []string{
			"ALTER TABLE pay DETACH PARTITION mid", "DROP TABLE pay_1",
		}, "mid_1 pay_1", 0},
		{"selected through the root", "public.pay", byRoot, []string{"ALTER TABLE pay DETACH PARTITION pay_1"}, "", 0},
		{"parent and child change places", "public.* !public.pay", "", []string{
			"ALTER TABLE pay DETACH PARTITION mid", "DROP TABLE pay_1; ALTER TABLE mid ATTACH PARTITION pay FOR VALUES IN (5)",
		}, "plain", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			pg := harness.Postgres(t)
			pg.Exec(trees + c.publication)
			conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
			must(t, err)
			defer conn.Close(t.Context())
			globs := config.Globs(strings.Fields(c.tables))
			rules := Rules{Match: globs.Capture, Explicit: globs.Explicit}
			if c.publication != "" {
				rules.Publication = "p"
			}
			var tracker *Tracker
			var poll checkpoint.CatalogPoll
			var stored checkpoint.Bindings
			var relations map[uint32]*replication.Relation
			for _, step := range append([]string{"SELECT"}, c.steps...) {
				before, drop, _ := strings.Cut(step, "DROP TABLE")
				pg.Exec(before + ";")
				var oids []uint32
				must(t, conn.QueryRow(t.Context(), "SELECT array_agg(oid) FROM pg_class WHERE relkind = 'r' AND oid >= 16384").Scan(&oids))
				relations, err = replication.Describe(t.Context(), conn, oids)
				must(t, err)
				if drop != "" {
					pg.Exec("DROP TABLE" + drop)
				}
				tracker = New(rules, checkpoint.Checkpoint{Bindings: &stored, LastPoll: poll})
				poll.LSN = 1
				must(t, tracker.Refresh(t.Context(), conn))
				bound := tracker.Bind(&stored)
				if tracker.Bind(bound) != bound {
					t.Error("unchanged bindings are replaced")
				}
				text, err := json.Marshal(bound)
				must(t, err)
				stored = checkpoint.Bindings{}
				must(t, json.Unmarshal(text, &stored))
			}
			var got []string
			for oid, rel := range relations {
				if must(t, tracker.Inspect(t.Context(), conn, rel)); tracker.Selects(oid, rel.Schema, rel.Name) {
					got = append(got, rel.Name)
				}
			}
			if slices.Sort(got); strings.Join(got, " ") != c.want || len(slices.Concat(slices.Collect(maps.Values(tracker.Withheld()))...)) != c.withheld {
				t.Errorf("selected %q and withheld %v; want %q and %d", got, tracker.Withheld(), c.want, c.withheld)
			}
		})
	}
}

func TestADroppedPartitionIsKeptUntilAllSlotsHavePassedIt(t *testing.T) {
	tracker := New(Rules{}, checkpoint.Checkpoint{})
	f := forest{tables: map[uint32]checkpoint.BoundTable{1: {Name: "root"}, 2: {Parent: 1}}}
	for _, step := range []struct {
		walEnd, oldestSlot checkpoint.LSN
		want               int
	}{{100, 50, 2}, {200, 100, 2}, {300, 101, 0}} {
		if f = tracker.merge(f, catalog{walEnd: step.walEnd, oldestSlot: step.oldestSlot}); len(f.tables) != step.want {
			t.Errorf("with the oldest slot at %d: %v, want %d tables", step.oldestSlot, f.tables, step.want)
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
