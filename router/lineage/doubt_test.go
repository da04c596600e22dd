package lineage

import (
	"encoding/json"
	"fmt"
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
func (d database) start(t testing.TB, rules Rules, cp *checkpoint.Checkpoint) *Tracker {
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
		{name: "topic of a filtered table", steps: []database{{9: "b.orders x y"}}, want: SharesTopic},
		{name: "only a hidden name in common", steps: []database{{9: "a.t ssn x y"}}, want: LikeHidden},
		{name: "copy of an excluded table", steps: []database{{9: "a.t id who sum", 2: ""}}, want: LikeExcluded},
		{name: "copy in a third schema", steps: []database{{9: "b.items id label price"}}, want: LikeExcluded},
		{name: "numbered tenant", steps: []database{{4: "c9.items id label price"}, {9: "c10.items id label price"}}, want: "sent"},
		{name: "tenant of a pattern", steps: []database{{4: "tx.items id label price"}, {9: "ty.items id label price"}}, want: "sent"},
		{name: "the pattern has the excluded tenant too", steps: []database{{4: "tx.items id label price", 5: "tz.items id label price"}, {9: "ty.items id label price"}}, tables: "!tz.*", want: LikeExcluded},
		{name: "no number among numbered tenants", steps: []database{{4: "t1.items id label price", 5: "t2.items id label price"}, {9: "tx.items id label price"}}, tables: "!t2.*", want: LikeExcluded},
		{name: "hidden name among other columns", steps: []database{{9: "a.t id ssn total"}}, want: LikeHidden},
		{name: "the same, and a captured table sends it", steps: []database{{4: "a.items id label price ssn"}, {9: "a.t id ssn total"}}, want: "sent"},
		{name: "captured before it got that name", steps: []database{{9: "a.t id z"}, {9: "a.t id z ssn"}}, want: "sent"},
		{name: "join", steps: []database{{9: "a.t id who sum p q r s"}}, want: LikeExcluded},
		{name: "copy after a rename that is not bound", steps: []database{{1: "a.users id name x", 9: "a.t id name x"}}, want: LikeHidden},
		{name: "the same under another name", steps: []database{{9: "b.t id label price"}}, want: LikeExcluded},
		{name: "the same, named after it", steps: []database{{5: "skip.t id label price"}, {9: "a.items_new id label price"}}, want: "sent"},
		{name: "copy under a name that was captured", steps: []database{{4: "", 9: "a.items id who sum"}}, want: LikeExcluded},
		{name: "copy of a renamed filtered table", steps: []database{{3: "a.x id region total"}, {9: "a.t id region total"}}, want: LikeFiltered},
		{name: "excluded, renamed twice", steps: []database{{9: "skip.t x"}, {9: "b.t x"}, {9: "b.u x"}}, want: WasExcluded},
		{name: "excluded, renamed, named", steps: []database{{9: "skip.t x"}, {9: "b.t x"}}, tables: "b.t", want: "sent"},
		{name: "renamed, exclusion removed", steps: []database{{9: "skip.t x"}, {9: "b.t x"}}, dropped: "!skip.*", want: WasExcluded},
		{name: "exclusion removed", steps: []database{{9: "skip.t x"}, {}}, dropped: "!skip.*", want: "sent"},
		{name: "dropped, exclusion removed", steps: []database{{9: "skip.t x"}, {9: ""}}, dropped: "!skip.*", rows: "skip.t", want: "unsent"},
		{name: "excluded, renamed and back", steps: []database{{9: "skip.t x"}, {}}, rows: "b.t", want: "unsent"},
		{name: "archived", steps: []database{{9: "b.t x"}, {9: "skip.t x"}}, rows: "b.t", want: "sent"},
		{name: "archived and back", steps: []database{{9: "b.t x"}, {9: "skip.t x"}, {9: "b.t x"}}, want: WasExcluded},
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
			rules.Wants = func(string) []string { return []string{"ssn"} }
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

// Each case is a first start, then changes of the database and the configuration, each followed by a start.
func TestProtectionThroughEditsAndOverlappingPatterns(t *testing.T) {
	type step struct {
		tables   database
		excluded string
		hidden   map[string]string // the columns of each entry
		filtered []string
	}
	users := map[string]string{"a.users": "pw ssn"}
	overlapping := []string{"*.orders", "a.*"}
	orders := database{1: "a.orders id region total"}
	for _, c := range []struct {
		name  string
		steps []step
		want  string // why table 9 waits, or "sent"
	}{
		{"copy of a table that was captured before its exclusion", []step{
			{tables: database{1: "a.pay id who sum"}}, {excluded: "!a.pay"},
			{excluded: "!a.pay", tables: database{9: "a.backup id who sum"}},
		}, LikeExcluded},
		{"copy of a table that was moved to an excluded name", []step{
			{tables: database{1: "a.pay id who sum"}}, {excluded: "!old.*", tables: database{1: "old.pay id who sum"}},
			{excluded: "!old.*", tables: database{9: "a.wages id who sum"}},
		}, LikeExcluded},
		{"successor of an archived table", []step{
			{tables: database{1: "a.log id line"}}, {excluded: "!old.*", tables: database{1: "old.log_1 id line", 9: "a.log id line"}},
			{excluded: "!old.*"},
		}, "sent"},
		{"next of a series whose first is archived", []step{
			{tables: database{1: "a.log_01 id line", 2: "a.log_02 id line"}},
			{excluded: "!old.*", tables: database{1: "old.log_01 id line", 9: "a.log_03 id line"}},
		}, "sent"},
		{"earlier copies are captured", []step{
			{tables: database{1: "a.pay id who sum", 2: "a.snap1 id who sum", 3: "a.snap2 id who sum"}},
			{excluded: "!a.pay", tables: database{9: "a.snap3 id who sum"}},
		}, LikeExcluded},
		{"earlier copies do not excuse each other", []step{
			{tables: database{1: "a.pay id who sum", 2: "a.snap1 id who sum", 9: "a.snap2 id who sum"}}, {excluded: "!a.pay"},
		}, "sent with a warning"},
		{"an earlier copy is rebuilt", []step{
			{tables: database{1: "a.pay id who sum", 2: "a.snap id who sum"}}, {excluded: "!a.pay"},
			{excluded: "!a.pay", tables: database{2: "", 9: "a.snap id who sum"}}, {excluded: "!a.pay"},
		}, "sent with a warning"},
		{"only the usual columns in common, at the first start", []step{
			{excluded: "!a.keys", tables: database{1: "a.keys id key at by", 2: "a.tags id tag at by", 9: "a.t id x at by"}},
		}, "sent"},
		{"a real copy beside such tables", []step{
			{excluded: "!a.keys", tables: database{1: "a.keys id key at by", 2: "a.tags id tag at by"}},
			{excluded: "!a.keys", tables: database{9: "a.t id key at by"}},
		}, LikeExcluded},
		{"extract", []step{
			{excluded: "!a.pay", tables: database{1: "a.pay id who sum at by", 2: "a.tags id tag"}}, {excluded: "!a.pay", tables: database{9: "a.t id sum"}},
		}, LikeExcluded},
		{"entry whose pattern matches nothing", []step{
			{hidden: users, tables: database{1: "a.users id pw ssn"}},
			{hidden: map[string]string{"a.users": "pw ssn", "a.t": "pw *tax*"}, tables: database{9: "a.t id pw ssn"}},
		}, LikeHidden},
		{"entry that hides less on purpose", []step{
			{hidden: users, tables: database{1: "a.users id pw ssn"}},
			{hidden: map[string]string{"a.users": "pw ssn", "a.t": "p*"}, tables: database{9: "a.t id pw ssn"}},
		}, "sent"},
		{"excluded shadow table takes its place", []step{
			{excluded: "!a.pgosc_*", tables: database{1: "a.books id title", 9: "a.pgosc_st_books_a1b2c3 id title"}},
			{excluded: "!a.pgosc_*", tables: database{1: "a.pgosc_op_table_books id title", 9: "a.books id title"}},
		}, "sent"},
		{"renamed, and a column leaves the entry", []step{
			{hidden: users, tables: database{9: "a.users id pw ssn"}},
			{hidden: users, tables: database{9: "a.old id pw ssn", 1: "a.users id pw"}},
			{hidden: map[string]string{"a.users": "pw"}},
		}, LostEntry},
		{"renamed, and a column joins the entry", []step{
			{hidden: users, tables: database{9: "a.users id pw ssn"}}, {hidden: users, tables: database{9: "a.old id pw ssn"}},
			{hidden: map[string]string{"a.users": "pw ssn pin"}},
		}, "sent"},
		{"a column leaves the entry", []step{
			{hidden: users, tables: database{9: "a.users id pw ssn"}}, {hidden: map[string]string{"a.users": "pw"}},
		}, "sent"},
		{"shared topic beside a rule for all tables", []step{
			{hidden: users, tables: database{1: "a.users id pw ssn"}},
			{hidden: map[string]string{"a.users": "pw ssn", "*.*": "pin"}, tables: database{9: "b.users x y"}},
		}, SharesTopic},
		{"copy under one of two filters", []step{
			{filtered: overlapping, tables: orders}, {filtered: overlapping, tables: database{9: "a.t id region total"}},
		}, LikeFiltered},
		{"the same with an entry", []step{
			{filtered: overlapping, tables: orders}, {filtered: overlapping, tables: database{9: "a.t id region total"}},
			{filtered: []string{"*.orders", "a.*", "a.t*"}},
		}, "sent"},
		{"copy under the only filter", []step{
			{filtered: []string{"a.*"}, tables: orders}, {filtered: []string{"a.*"}, tables: database{9: "a.t id region total"}},
		}, "sent"},
		{"renamed out of one of two filters", []step{
			{filtered: overlapping, tables: database{9: "a.orders id"}}, {filtered: overlapping, tables: database{9: "a.t id"}},
			{filtered: overlapping},
		}, LikeFiltered},
		{"a tenant is listed beside its pattern", []step{
			{excluded: "!tz.*", tables: database{1: "tz.pay id who sum", 2: "tx.pay id who sum"}},
			{excluded: "!tz.* t*.*", tables: database{9: "ty.pay id who sum"}}, {excluded: "!tz.* t*.* ty.*"},
		}, "sent"},
		{"a listed tenant copies a table that every tenant excludes", []step{
			{excluded: "!t*.pay t*.* ty.*", tables: database{1: "tx.pay id who sum", 2: "ty.pay id who sum", 3: "ty.t x"}},
			{excluded: "!t*.pay t*.* ty.*", tables: database{9: "ty.bak id who sum"}},
		}, LikeExcluded},
		{"a listed tenant copies a table that every tenant filters", []step{
			{excluded: "t*.* ty.*", filtered: []string{"t*.pay"}, tables: database{1: "tx.pay id who sum", 2: "ty.pay id who sum"}},
			{excluded: "t*.* ty.*", filtered: []string{"t*.pay"}, tables: database{9: "ty.bak id who sum"}},
		}, LikeFiltered},
		{"a listed tenant copies a table that is no tenant's", []step{
			{excluded: "!a.pay t*.* ty.*", tables: database{1: "a.pay id who sum", 2: "ty.t x"}},
			{excluded: "!a.pay t*.* ty.*", tables: database{9: "ty.bak id who sum"}},
		}, LikeExcluded},
		{"a listed tenant is made from a template", []step{
			{excluded: "!a.* t*.* ty.*", tables: database{1: "a.pay id who sum", 2: "b.t x"}},
			{excluded: "!a.* t*.* ty.*", tables: database{9: "ty.pay id who sum"}},
		}, "sent"},
		{"a copy in a schema that is listed", []step{
			{excluded: "!a.pay a.* b.*", tables: database{1: "a.pay id who sum", 2: "a.t x"}},
			{excluded: "!a.pay a.* b.*", tables: database{9: "b.pay id who sum"}},
		}, LikeExcluded},
		{"a column is added under a pattern, and its table is copied", []step{
			{hidden: map[string]string{"*.users": "*pin*"}, tables: database{1: "a.users id name"}},
			{hidden: map[string]string{"*.users": "*pin*"}, tables: database{1: "a.users id name pin", 9: "a.t id name pin"}},
		}, LikeHidden},
		{"renamed within its filters", []step{
			{filtered: overlapping, tables: database{9: "a.x id"}}, {filtered: overlapping, tables: database{9: "a.t id"}},
		}, "sent"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := database{}
			cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{}, Bindings: &checkpoint.Bindings{}}
			for oid, table := range c.steps[0].tables {
				if table == "a.users id pw ssn" {
					cp.Bindings.Hidden = map[string][]checkpoint.HiddenTable{"a.users": {boundUsers(oid)}}
				}
			}
			var tracker *Tracker
			for _, s := range c.steps {
				maps.Copy(d, s.tables)
				maps.DeleteFunc(d, func(_ uint32, table string) bool { return table == "" })
				rules := rulesOf(append(config.Globs{"*.*"}, strings.Fields(s.excluded)...), s.hidden)
				rules.Filtered = s.filtered
				rules.Patterns = slices.DeleteFunc(strings.Fields(s.excluded), func(p string) bool { return p[0] == '!' })
				tracker = d.start(t, rules, &cp)
			}
			schema, name, _ := strings.Cut(strings.Fields(d[9])[0], ".")
			got := tracker.Doubt(9).Why
			if tracker.Selects(9, schema, name) {
				got += "sent"
			}
			if tracker.Alike(9).Why != "" {
				got += " with a warning"
			}
			if got != c.want {
				t.Errorf("%q, want %s", got, c.want)
			}
		})
	}
}

// The list also hides the columns that were added after it, although they are not followed by number.
func TestACopyOfATableWithAnIncludeListWaits(t *testing.T) {
	for _, c := range []struct{ users, other, want string }{
		{"a.users id name ssn", "a.t id name ssn", LikeHidden},
		{"a.users id name", "a.t id name ssn", LacksHidden},
		{"a.users id name", "b.users id name", SharesTopic},
		{"a.users id name ssn", "a.t id name", ""},
		{"a.users id name ssn", "a.users_roles id role", ""},
	} {
		rules := rulesOf(config.Globs{"*.*"}, map[string]string{"a.users": ""})
		cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"a.users": {OID: 1}}, Bindings: &checkpoint.Bindings{
			Hidden: map[string][]checkpoint.HiddenTable{"a.users": {{
				OID: 1, Layout: strings.Fields(c.users)[1:], Included: map[string]bool{"id": true, "name": true},
			}}},
		}}
		if got := (database{1: c.users, 9: c.other}).start(t, rules, &cp).Doubt(9).Why; got != c.want {
			t.Errorf("%s beside %s: %q, want %q", c.other, c.users, got, c.want)
		}
	}
}

func TestAWaitingParentWithholdsAllPartitionsButTheCapturedOneThatItResembles(t *testing.T) {
	for _, c := range []struct {
		doubt          checkpoint.Doubt
		captured, want bool
	}{
		{checkpoint.Doubt{Why: LikeHidden, Of: "a.part"}, true, true},
		{checkpoint.Doubt{Why: LikeFiltered, Of: "a.part"}, true, true},
		{checkpoint.Doubt{Why: LikeHidden, Of: "a.part"}, false, false},
		{checkpoint.Doubt{Why: LikeHidden, Of: "a.other"}, true, false},
		{checkpoint.Doubt{Why: LostEntry, Of: "a.part"}, true, false},
	} {
		cp := checkpoint.Checkpoint{Bindings: &checkpoint.Bindings{Tables: map[uint32]checkpoint.BoundTable{
			1: {Schema: "a", Name: "t", Doubt: c.doubt}, 9: {Schema: "a", Name: "part", Parent: 1},
		}}}
		if c.captured {
			cp.Members = map[string]checkpoint.Member{"a.part": {OID: 9}}
		}
		if got := New(rulesOf(config.Globs{"*.*"}, nil), cp).Selects(9, "a", "part"); got != c.want {
			t.Errorf("%+v: selected: %v", c, got)
		}
	}
}

func TestADroppedParentReleasesOnlyAPartitionWithTheProtectionThatItLacked(t *testing.T) {
	for _, c := range []struct {
		why, hides, filter string
		want               bool
	}{
		{LikeHidden, "pin", "", true}, {LikeHidden, "other", "a.part", false}, {LikeHidden, "", "", false},
		{LikeFiltered, "", "a.part", true}, {LikeFiltered, "pin", "", false}, {LikeExcluded, "pin", "a.part", false},
	} {
		b := &checkpoint.Bindings{Tables: map[uint32]checkpoint.BoundTable{
			1: {Schema: "a", Name: "t", Dropped: 1, Doubt: checkpoint.Doubt{Why: c.why, Of: "a.former", Columns: "pin"}},
			9: {Schema: "a", Name: "part", Parent: 1, Filter: c.filter},
		}}
		if c.hides != "" {
			b.Hidden = map[string][]checkpoint.HiddenTable{"a.part": {{OID: 9, Columns: map[string][]int16{c.hides: {1}}}}}
		}
		cp := checkpoint.Checkpoint{Bindings: b, Members: map[string]checkpoint.Member{"a.part": {OID: 9}}}
		if got := New(rulesOf(config.Globs{"*.*"}, nil), cp).Selects(9, "a", "part"); got != c.want {
			t.Errorf("%+v: selected: %v", c, got)
		}
	}
}

// Without automatic snapshots nothing else supplies the rows that were withheld.
func TestThePartitionsOfADecidedTableAreRead(t *testing.T) {
	waiting := checkpoint.BoundTable{Schema: "a", Name: "t", Doubt: checkpoint.Doubt{Why: LikeExcluded}, Waited: true}
	tracker := New(rulesOf(config.Globs{"*.*", "a.t"}, nil), checkpoint.Checkpoint{
		Bindings: &checkpoint.Bindings{Tables: map[uint32]checkpoint.BoundTable{1: waiting}},
	})
	tracker.store(tracker.review(tracker.merge(tracker.load(), catalog{tables: map[uint32]catalogTable{
		1: {schema: "a", name: "t", partitioned: true, listed: true}, 9: {schema: "a", name: "part", parent: 1},
	}}), nil))
	if !tracker.Selects(9, "a", "part") || !tracker.Waited(9) {
		t.Errorf("doubt: %+v; to be read: %v", tracker.Doubt(1), tracker.Waited(9))
	}
}

// BenchmarkStart has 10,000 tables: 1,000 tenants beside an excluded template, and a hidden column in each.
func BenchmarkStart(b *testing.B) {
	d, hidden := database{}, []checkpoint.HiddenTable{}
	for oid := range uint32(10000) {
		if d[oid+1] = fmt.Sprintf("t%d.table_%c id at by pw c%[2]c", oid/10, 'a'+oid%10); oid%10 == 0 {
			hidden = append(hidden, checkpoint.HiddenTable{OID: oid + 1, Columns: map[string][]int16{"pw": {4}}})
		}
	}
	rules := rulesOf(config.Globs{"*.*", "!t0.*"}, map[string]string{"t*.*": "pw"})
	cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{}, Bindings: &checkpoint.Bindings{
		Hidden: map[string][]checkpoint.HiddenTable{"t*.*": hidden},
	}}
	for b.Loop() {
		if tracker := d.start(b, rules, &cp); len(cp.Members) != 9990 || tracker.Alike(10000).Why != "" {
			b.Fatalf("%d tables are captured; warning: %+v", len(cp.Members), tracker.Alike(10000))
		}
	}
}

// An entry is tidied up once its column or table is dropped. A detached partition still has that column.
func TestADetachedPartitionOutlivesItsEntry(t *testing.T) {
	for _, c := range []struct{ name, root, entry, want string }{
		{"column dropped", "a.users id pw", "pw", LostEntry},
		{"table dropped", "", "", LostEntry},
		{"entry kept", "a.users id pw", "pw ssn", ""},
		{"column released", "a.users id pw ssn", "pw", ""},
		{"table released", "a.users id pw ssn", "", ""},
	} {
		d, hidden := database{1: c.root, 9: "a.part id pw ssn"}, map[string]string{"a.users": c.entry}
		maps.DeleteFunc(d, func(_ uint32, table string) bool { return table == "" })
		maps.DeleteFunc(hidden, func(_, columns string) bool { return columns == "" })
		cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"a.part": {OID: 9}}, Bindings: &checkpoint.Bindings{
			Hidden: map[string][]checkpoint.HiddenTable{"a.users": {boundUsers(1), boundUsers(9)}},
			Tables: map[uint32]checkpoint.BoundTable{1: {Schema: "a", Name: "users"}, 9: {Schema: "a", Name: "part", Parent: 1}},
		}}
		if got := d.start(t, rulesOf(config.Globs{"*.*"}, hidden), &cp).Doubt(9).Why; got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func boundUsers(oid uint32) checkpoint.HiddenTable {
	return checkpoint.HiddenTable{
		OID: oid, Columns: map[string][]int16{"pw": {2}, "ssn": {3}}, Layout: []string{"id", "pw", "ssn"},
	}
}

// rulesOf returns rules under which tables of one name share a topic. hidden has the columns of each entry.
func rulesOf(globs config.Globs, hidden map[string]string) Rules {
	return Rules{
		Match: globs.Capture, Explicit: globs.Explicit, Hidden: slices.Collect(maps.Keys(hidden)),
		Topic: func(_, table string) string { return table },
		Hides: func(table, column string) bool {
			return glob.AnyColumn(strings.Fields(strings.Join(glob.All(hidden, table), " ")), column)
		},
		Wants: func(entry string) []string { return strings.Fields(hidden[entry]) },
	}
}

// Only a partition that is published under its own name has a topic that lacks the rows from before.
func TestAWaitingTableIsStillReadOnceItIsAttached(t *testing.T) {
	for _, viaRoot := range []bool{false, true} {
		waiting := checkpoint.BoundTable{Schema: "a", Name: "part", Doubt: checkpoint.Doubt{Why: LikeHidden}, Waited: true}
		tracker := New(rulesOf(config.Globs{"*.*"}, nil), checkpoint.Checkpoint{
			Bindings: &checkpoint.Bindings{Tables: map[uint32]checkpoint.BoundTable{9: waiting}},
		})
		tracker.store(tracker.review(tracker.merge(tracker.load(), catalog{viaRoot: viaRoot, tables: map[uint32]catalogTable{
			1: {schema: "a", name: "users", partitioned: true, listed: true}, 9: {schema: "a", name: "part", parent: 1},
		}}), nil))
		if !tracker.Selects(9, "a", "part") || tracker.Waited(9) == viaRoot {
			t.Errorf("through the root: %v; doubt: %+v; to be read: %v", viaRoot, tracker.Doubt(9), tracker.Waited(9))
		}
	}
}

// The checkpoint lists only the partitions of a table that is published under their names.
func TestARootWithCapturedPartitionsIsNotNew(t *testing.T) {
	cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"a.part": {OID: 9}}}
	tracker := New(rulesOf(config.Globs{"*.*", "!a.pay"}, nil), cp)
	c := catalog{tables: map[uint32]catalogTable{
		1: {schema: "a", name: "pay"}, 2: {schema: "a", name: "bonus", partitioned: true, listed: true},
		9: {schema: "a", name: "part", parent: 2},
	}}
	columns := map[int16]string{1: "id", 2: "sum"}
	tables := []replication.NumberedTable{{OID: 1, Columns: columns}, {OID: 2, Columns: columns}}
	tracker.store(tracker.review(tracker.merge(tracker.load(), c), tables))
	if !tracker.Selects(9, "a", "part") || tracker.Alike(2).Why != LikeExcluded {
		t.Errorf("doubt: %+v; warning: %+v", tracker.Doubt(2), tracker.Alike(2))
	}
}

func TestACapturedTableStaysSoWhileItGetsMoreColumns(t *testing.T) {
	rules := rulesOf(config.Globs{"*.*"}, map[string]string{"a.users": "ssn"})
	rel := &replication.Relation{OID: 9, Schema: "a", Name: "checks", Columns: []replication.Column{{Name: "id"}, {Name: "ssn"}}}
	for table, want := range map[string]string{"a.checks id ssn note": "", "a.checks id tax note": LikeHidden} {
		cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"a.checks": {OID: 9}}, Bindings: &checkpoint.Bindings{
			Hidden: map[string][]checkpoint.HiddenTable{"a.users": {{OID: 1, Columns: map[string][]int16{"ssn": {3}}}}},
		}}
		tracker := database{1: "a.users id name ssn pw", 9: table}.start(t, rules, &cp)
		if doubt, _ := tracker.doubtAbout(tracker.load(), rel); doubt.Why != want {
			t.Errorf("%s: its earlier rows are in doubt %q, want %q", table, doubt.Why, want)
		}
	}
}

func TestAttachingAnExcludedTableStopsNoCapturedPartition(t *testing.T) {
	cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"a.part": {OID: 9}}, Bindings: &checkpoint.Bindings{
		Tables: map[uint32]checkpoint.BoundTable{8: {Schema: "a", Name: "staging", Excluded: true}},
	}}
	tracker := New(rulesOf(config.Globs{"*.*", "!a.staging"}, nil), cp)
	c := catalog{tables: map[uint32]catalogTable{
		2: {schema: "a", name: "root", partitioned: true},
		8: {schema: "a", name: "staging", parent: 2, listed: true}, 9: {schema: "a", name: "part", parent: 2, listed: true},
	}}
	tracker.store(tracker.review(tracker.merge(tracker.load(), c), nil))
	if !tracker.Selects(9, "a", "part") || tracker.Selects(8, "a", "staging") {
		t.Errorf("doubt about the root: %+v", tracker.Doubt(2))
	}
}

func TestAPollDoesNotJudgeUnchangedTablesAgain(t *testing.T) {
	rules, judged := rulesOf(config.Globs{"*.*"}, map[string]string{"a.users": "ssn"}), 0
	rules.Topic = func(_, table string) string {
		if table == "t" {
			judged++
		}
		return table
	}
	cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{}}
	tracker := database{1: "a.users id ssn", 9: "a.t x"}.start(t, rules, &cp)
	c := catalog{tables: map[uint32]catalogTable{1: {schema: "a", name: "users"}, 9: {schema: "a", name: "t"}}}
	tracker.review(tracker.merge(tracker.load(), c), []replication.NumberedTable{
		{OID: 1, Columns: map[int16]string{1: "id", 2: "ssn"}}, {OID: 9, Columns: map[int16]string{1: "x"}},
	})
	if judged != 1 {
		t.Errorf("the table was judged %d times", judged)
	}
}

// A migration runs tenant by tenant. The file is corrected when it has reached the first one.
func TestACorrectedPatternReleasesNoTableThatIsNotMigratedYet(t *testing.T) {
	for _, c := range []struct{ name, first, entry, hides, want string }{
		{"column renamed", "t1.users id pw tax", "t*.users", "pw tax", LostEntry},
		{"both of its names", "t1.users id pw tax", "t*.users", "pw tax ssn", ""},
		{"another column released", "t1.users id pw tax", "t*.users", "tax ssn", ""},
		{"column released", "t1.users id pw ssn", "t*.users", "pw", ""},
		{"table renamed", "t1.people id pw ssn", "t*.people", "pw ssn", LostEntry},
		{"only that table is named", "t1.people id pw ssn", "t1.people", "pw ssn", ""},
	} {
		first := boundUsers(1)
		if strings.Contains(c.first, "tax") {
			first.Columns, first.Names = map[string][]int16{"pw": {2}, "tax": {3}}, map[int16][]string{3: {"ssn"}}
			first.Layout[2] = "tax"
		}
		cp := checkpoint.Checkpoint{
			Members:  map[string]checkpoint.Member{"t2.users": {OID: 9}},
			Bindings: &checkpoint.Bindings{Hidden: map[string][]checkpoint.HiddenTable{"t*.users": {first, boundUsers(9)}}},
		}
		rules := rulesOf(config.Globs{"*.*"}, map[string]string{c.entry: c.hides})
		tracker := database{1: c.first, 9: "t2.users id pw ssn"}.start(t, rules, &cp)
		got, refusal := tracker.Doubt(9).Why, rules.RefuseUndecided(cp, []string{"t2.users"}, "")
		if got != c.want || (refusal != nil) != (got != "") {
			t.Errorf("%s: %q, want %q; refusal: %v", c.name, got, c.want, refusal)
		}
	}
}

// Without automatic snapshots nothing else supplies them.
func TestRowsThatAreWithheldUnderAFormerNameAreRead(t *testing.T) {
	cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"t1.users": {OID: 1}}}
	rules := rulesOf(config.Globs{"*.*"}, map[string]string{"t*.users": "ssn"})
	tracker := database{1: "t1.users id ssn", 9: "t2.people id"}.start(t, rules, &cp)
	rel := &replication.Relation{OID: 9, Schema: "build", Name: "users", Columns: []replication.Column{{Name: "id"}, {Name: "ssn"}}}
	must(t, tracker.reviewRows(t.Context(), nil, rel))
	if tracker.Selects(9, "build", "users") || !tracker.Selects(9, "t2", "people") || !tracker.Waited(9) {
		t.Errorf("doubt: %+v; to be read: %v", tracker.Doubt(9), tracker.Waited(9))
	}
}
