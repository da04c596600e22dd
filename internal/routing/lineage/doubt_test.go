package lineage

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/replication"
)

// database holds tables by OID, as "schema.table column ...".
type database map[uint32]string

// start is a restart from cp and one catalog poll. It updates cp.
func (d database) start(t *testing.T, rules Rules, cp *checkpoint.Checkpoint) *Tracker {
	c := catalog{tables: map[uint32]catalogTable{}, walEnd: 9}
	var tables []replication.NumberedTable
	for _, oid := range slices.Sorted(maps.Keys(d)) {
		fields := strings.Fields(d[oid])
		schema, name, _ := strings.Cut(fields[0], ".")
		table := replication.NumberedTable{OID: oid, Schema: schema, Name: name, Columns: map[int16]string{}}
		for i, column := range fields[1:] {
			table.Columns[int16(i+1)] = column
		}
		c.tables[oid], tables = catalogTable{schema: schema, name: name}, append(tables, table)
	}
	tracker := New(rules, *cp)
	tracker.store(tracker.review(tracker.merge(tracker.load(), c), tables))
	stored, err := json.Marshal(tracker.Bind(cp.Bindings))
	must(t, err)
	cp.Bindings = nil
	must(t, json.Unmarshal(stored, &cp.Bindings))
	for _, table := range tables {
		if tracker.Selects(table.OID, table.Schema, table.Name) {
			cp.Members[table.String()] = checkpoint.Member{OID: table.OID}
		}
	}
	return tracker
}

func TestWhichTablesWaitForADecision(t *testing.T) {
	base := database{
		1: "a.users id name ssn", 2: "a.pay id who sum", 3: "a.orders id region total", 4: "a.items id label price",
		5: "skip.items id label price",
	}
	for _, c := range []struct {
		name    string
		steps   []database // changes before each further start; "" drops a table
		tables  string     // added to source.tables for the last start
		dropped string     // the entry that is removed for it
		rows    string     // the name under which table 9 has rows in the WAL; by default its last
		want    string     // why table 9 waits, "sent" or "unsent"
	}{
		{name: "unrelated", steps: []database{{9: "a.colors id name code"}}, want: "sent"},
		{name: "copy", steps: []database{{9: "a.t id name ssn"}}, want: LikeHidden},
		{name: "some columns", steps: []database{{9: "a.t id ssn"}}, want: LikeHidden},
		{name: "history", steps: []database{{9: "a.t id name ssn at by op why"}}, want: LikeHidden},
		{name: "copy without the column", steps: []database{{9: "a.users_public id name"}}, want: "sent"},
		{name: "copy with another name for it", steps: []database{{9: "a.users2 id name tax"}}, want: LacksHidden},
		{name: "the same under a pattern", steps: []database{{9: "t1.users id name tax"}}, want: LacksHidden},
		{name: "copy, altered later", steps: []database{{9: "a.t id name ssn"}, {9: "a.u x", 1: ""}}, want: LikeHidden},
		{name: "copy of a dropped table", steps: []database{{9: "a.t id name ssn", 1: ""}}, want: LikeHidden},
		{name: "copy, named", steps: []database{{9: "a.t id name ssn"}, {}}, tables: "a.t", want: "sent"},
		{name: "copy, moved under a pattern", steps: []database{{9: "a.t id name ssn"}, {9: "t1.users id name ssn"}}, want: "sent"},
		{name: "the same with a renamed column", steps: []database{{9: "a.t id name ssn"}, {9: "t1.users id name x"}}, want: LikeHidden},
		{name: "captured before it became alike", steps: []database{{9: "a.t id name"}, {9: "a.t id name ssn"}}, want: "sent"},
		{name: "shared topic", steps: []database{{9: "b.users x y"}}, want: SharesTopic},
		{name: "copy of an excluded table", steps: []database{{9: "a.t id who sum", 2: ""}}, want: LikeExcluded},
		{name: "as much like a captured table", steps: []database{{9: "b.items id label price"}}, want: "sent"},
		{name: "copy of a renamed filtered table", steps: []database{{3: "a.x id region total"}, {9: "a.t id region total"}}, want: LikeFiltered},
		{name: "excluded, renamed twice", steps: []database{{9: "skip.t x"}, {9: "b.t x"}, {9: "b.u x"}}, want: WasExcluded},
		{name: "excluded, renamed, named", steps: []database{{9: "skip.t x"}, {9: "b.t x"}}, tables: "b.t", want: "sent"},
		{name: "renamed, exclusion removed", steps: []database{{9: "skip.t x"}, {9: "b.t x"}}, dropped: "!skip.*", want: WasExcluded},
		{name: "exclusion removed", steps: []database{{9: "skip.t x"}, {}}, dropped: "!skip.*", want: "sent"},
		{name: "excluded, renamed and back", steps: []database{{9: "skip.t x"}, {}}, rows: "b.t", want: "unsent"},
		{name: "archived", steps: []database{{9: "b.t x"}, {9: "skip.t x"}}, rows: "b.t", want: "sent"},
		{name: "archived and back", steps: []database{{9: "b.t x"}, {9: "skip.t x"}, {9: "b.t x"}}, want: "sent"},
		{name: "rotated twice", steps: []database{{4: "skip.old id", 9: "skip.t id"}}, rows: "a.items", want: "sent"},
		{name: "copy that was swapped in", steps: []database{{4: "", 9: "a.items id"}}, rows: "a.copy", want: "unsent"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, globs := maps.Clone(base), config.Globs{"*.*", "!a.pay", "!skip.*"}
			rules := Rules{
				Match: globs.Capture, Explicit: globs.Explicit, Hidden: []string{"a.users", "t*.users"},
				Filtered: []string{"a.orders"}, Topic: func(_, table string) string { return table },
			}
			rules.Hides = func(table, column string) bool { return glob.Any(rules.Hidden, table) && column == "ssn" }
			cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{}, Bindings: &checkpoint.Bindings{
				Hidden: map[string][]checkpoint.HiddenTable{
					"a.users": {{OID: 1, Columns: map[string][]int16{"ssn": {3}}, Layout: []string{"id", "name", "ssn"}}},
				},
			}}
			tracker := d.start(t, rules, &cp)
			for i, step := range c.steps {
				maps.Copy(d, step)
				maps.DeleteFunc(d, func(_ uint32, table string) bool { return table == "" })
				if i == len(c.steps)-1 {
					globs = slices.DeleteFunc(append(globs, c.tables), func(g string) bool { return g == c.dropped })
					rules.Match, rules.Explicit = globs.Capture, globs.Explicit
				}
				tracker = d.start(t, rules, &cp)
			}
			schema, name, _ := strings.Cut(strings.Fields(c.rows + " " + d[9])[0], ".")
			got := tracker.Doubt(9).Why
			if tracker.Selects(9, schema, name) {
				got += "sent"
			} else if got == "" {
				got = "unsent"
			}
			if got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}
