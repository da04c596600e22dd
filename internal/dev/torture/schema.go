package main

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

const (
	accounts, openingBalance = 12, 1000
	secretValue              = oracle.Secret + "-column"
)

// shape is how a table's rows are identified and stored.
type shape int

const (
	keyed       shape = iota // a primary key of one column
	composite                // one of two columns
	byIndex                  // a unique index as the replica identity
	byConfig                 // REPLICA IDENTITY FULL, source.keys and a unique index
	unindexed                // the same without the index
	keyless                  // REPLICA IDENTITY FULL
	insertsOnly              // no replica identity, and source.keyless: inserts
	partitioned
	parent
	heir
)

// table is a table of the schema app.
type table struct {
	oracle.Table
	name   string
	shape  shape
	full   bool
	extras []string // column definitions

	region     string // the value of the first column of a composite key
	secret     string // the current name of its hidden column
	staysStale bool   // its topic may have rows without a key, and no truncate may be sent
	wasFull    bool   // a migration gave it REPLICA IDENTITY FULL
	late       bool   // it was created after the first start, maybe as a copy
	created    int64  // the stamp before its creation, until walrelay is known to have captured it; then 0
	interim    string // its name as a copy, before it was swapped in
	swapped    int64  // the stamp of that
	listed     bool   // the configuration has an entry for it
	expired    bool   // its topic has lost records to retention
	startMoved bool   // kfake's cleaner has moved the start of its topic
	mirrored   bool   // its topic has records that a mirror has written
	partlyRead bool   // snapshot.rows leaves some of its rows out
	verified   bool   // verify --repair was run for all tables, and its repair is not done
	repair     repairWatch
	leaves     []string
	attached   []int // the partition keys of the leaves that were added later
}

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

func (t *table) sql() string { return "app." + quote(t.name) }

// own is the table without those that inherit from it.
func (t *table) own() string {
	if t.shape == partitioned {
		return t.sql()
	}
	return "ONLY " + t.sql()
}

// oddColumn has the same value in every row, which some setting would change.
type oddColumn struct{ name, definition, plain string }

func oddColumns() []oddColumn {
	return []oddColumn{
		{"at", "timestamptz DEFAULT '2026-03-04 05:06:07.5+00'", `"2026-03-04T05:06:07.5Z"`},
		{"day", "date DEFAULT '2026-03-04'", `"2026-03-04"`},
		{"span", "interval DEFAULT '1 day 02:03:04'", `"1 day 02:03:04"`},
		{"price", "numeric(12,3) DEFAULT 12.500", `"12.500"`},
		{"ratio", "float8 DEFAULT 0.30000000000000004", `0.30000000000000004`},
		{"raw", `bytea DEFAULT '\x00ff5c'`, `"AP9c"`},
		{"list", `text[] DEFAULT '{a,NULL,"NULL","b\\c"}'`, `["a",null,"NULL","b\\c"]`},
		{"doc", `jsonb DEFAULT '{"a": [1, "é"]}'`, `{"a":[1,"é"]}`},
		{"mood", "app.mood DEFAULT 'très bien'", `"très bien"`},
		{"pair", `app.pair DEFAULT '(1,"x, y")'`, `{"a":1,"b":"x, y"}`},
		{`Odd "name" ü`, "uuid DEFAULT '00000000-0000-0000-0000-000000000007'", `"00000000-0000-0000-0000-000000000007"`},
	}
}

// tableTopic follows docs/reference/records.md#topic-names.
func (p *plan) tableTopic(name string) string {
	if own, ok := p.overrideOf(name)["topic"].(string); ok {
		return own
	}
	odd := map[string][2]string{"Order Items": {"Order_Items-dbc868c6", "Order_Items"}, "größe": {"grosse-d353a267", "gr__e"}}
	if spellings, ok := odd[name]; ok {
		if name = spellings[0]; p.debezium() {
			name = spellings[1]
		}
	}
	return strings.NewReplacer("{schema}", "app", "{table}", name).
		Replace(p.topic("topics.table", "{prefix}.{schema}.{table}"))
}

func (p *plan) overrideOf(name string) section {
	overrides, _ := p.section("topics")["overrides"].(section)
	entry, _ := overrides["app."+name].(section)
	return entry
}

func (p *plan) newTable(name string, s shape) *table {
	p.tags++
	t := &table{name: name, shape: s, full: s == byConfig || s == unindexed || s == keyless, Table: oracle.Table{
		Name: "app." + name, Tag: p.tags, Keyless: s == keyless || s == insertsOnly, Constants: map[string]string{},
		Since: math.MaxInt64, Unread: p.get("snapshot.mode", "") == "never",
		Topics: []string{p.tableTopic(name)},
	}}
	t.Whole = t.Keyless || s == unindexed
	for op, word := range map[string]string{"d": "delete", "t": "truncate"} {
		if strings.Contains(p.get("source.skip", ""), word) {
			t.Skipped += op
		}
	}
	if s == partitioned {
		if p.byLeaf {
			t.Topics = nil
		}
		p.addLeaf(t, 0)
		p.addLeaf(t, 1)
	}
	return t
}

func (t *table) leaf(part int) string { return fmt.Sprintf("%s_p%d", t.name, part) }

func (p *plan) addLeaf(t *table, part int) {
	t.leaves = append(t.leaves, t.leaf(part))
	if p.byLeaf {
		t.Topics, t.Leaves = append(t.Topics, p.tableTopic(t.leaf(part))), append(t.Leaves, "app."+t.leaf(part))
	}
}

func (p *plan) drawTables() {
	if p.get("snapshot.reread-limit", "") != "" {
		p.set("snapshot.delete-limit", 1_000_000) // above any table, so sweeps count their keys but never wait
	}
	first := p.newTable("accounts", keyed)
	first.Total = accounts * openingBalance
	p.tables = []*table{first}
	if p.polling {
		return
	}
	shapes := []shape{keyed, keyed, byIndex, byConfig, parent}
	if p.get("format.key", "") != "string" {
		shapes = append(shapes, composite, partitioned, partitioned, partitioned)
	}
	truncates := !p.debezium() || p.get("format.debezium.truncates", "") == "per-partition"
	if truncates && p.format.Envelope && first.Skipped == "" && !p.compacts() {
		shapes = append(shapes, keyless, keyless, unindexed)
		if p.publication == "" {
			shapes = append(shapes, insertsOnly)
		}
	}
	names := []string{"orders", "users", "Order Items", "größe", "select"}
	p.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	for i, name := range names[:p.between(2, 3)] {
		switch s := pick(p.dice, shapes...); s {
		case parent:
			name = fmt.Sprint("animals", i)
			p.tables = append(p.tables, p.newTable(name, parent), p.newTable(name+"_young", heir))
		case partitioned:
			name = fmt.Sprint("readings", i)
			fallthrough
		default:
			p.tables = append(p.tables, p.drawTable(name, s))
		}
	}
	if p.chance(15) && p.get("format.key", "") != "string" {
		p.drawTenants()
	}
}

// drawTenants adds two tables that share a topic. Ids are unique across all tables.
func (p *plan) drawTenants() {
	route := section{"match": `app\.tenant(\d+)_(.*)`, "topic": "{prefix}.all.$2"}
	ways := 3
	// drawTables has chosen such tables because truncates are sent. In Debezium's format, topics.shared rules them out.
	if p.debezium() && slices.ContainsFunc(p.tables, func(t *table) bool { return t.Keyless }) {
		ways = 2
	}
	switch p.IntN(ways) {
	case 0:
		route["shared"] = "unique-keys"
	case 1:
		route["shared"], route["source"] = "source-in-key", "{name}.$1"
	default:
		p.set("topics.shared", "source-in-key")
		p.maybe(50, "topics.source", "{table}")
		p.maybe(50, "topics.source-field", "origin")
	}
	p.set("topics.routes", []section{route})
	for _, name := range []string{"tenant1_items", "tenant2_items"} {
		t := p.newTable(name, keyed)
		t.Topics, t.listed = []string{p.get("topics.prefix", p.name) + ".all.items"}, true
		p.tables = append(p.tables, t)
	}
}

func (p *plan) drawTable(name string, s shape) *table {
	t := p.newTable(name, s)
	entry := func(value any, path ...string) { p.section(path...)[t.Name], t.listed = value, true }
	columns := []string{"tag", "id", "part", "ver", "amount", "note", "big", "seen"}
	for _, c := range oddColumns() {
		if p.chance(25) {
			t.extras, columns = append(t.extras, quote(c.name)+" "+c.definition), append(columns, c.name)
			if t.Constants[c.name] = ""; p.format.Value == "json" && !p.debezium() {
				t.Constants[c.name] = c.plain
			}
		}
	}
	switch s {
	case byConfig, unindexed:
		entry([]string{"id"}, "source", "keys")
	case insertsOnly:
		p.set("source.keyless", "inserts")
	case composite:
		t.full, t.region, columns = p.chance(35), `é'\`, append(columns, "region")
	case keyed:
		if t.full = p.chance(35); !t.full && p.chance(15) && !p.fromStandby {
			entry("full", "source", "replica-identity")
		}
	}
	if p.chance(40) {
		entry(p.drawHidden(t, columns), "source", "columns")
	}
	if t.SkipsUnchanged = t.full && !t.Keyless && p.chance(40); t.SkipsUnchanged {
		entry(section{"ignore": []string{"seen"}}, "source", "skip-unchanged")
	}
	if p.chance(25) && p.publication == "" && p.major >= 15 && s != insertsOnly {
		condition := "id % 5 <> 0"
		t.Visible = func(id, _ int64) bool { return id%5 != 0 }
		if t.full {
			condition, t.Visible = "ver % 3 <> 0", func(_, ver int64) bool { return ver%3 != 0 }
		}
		entry(condition, "source", "rows")
	}
	if p.chance(10) && !t.Unread {
		p.add("snapshot.exclude", t.Name)
		t.Unread, t.listed = true, true
	}
	if p.chance(10) && !t.Unread && !t.Whole && !p.byLeaf {
		entry("id % 2 = 0", "snapshot", "rows")
		t.Unread, t.partlyRead = true, true
	}
	if p.chance(20) && s != partitioned {
		t.Topics = []string{fmt.Sprintf("%s-own%d", p.name, t.Tag)}
		entry(section{"topic": t.Topics[0], "partitions": 4, "config": section{"retention.ms": "-1"}}, "topics", "overrides")
	}
	return t
}

// drawHidden adds a column with a secret, and returns the entry that hides it.
func (p *plan) drawHidden(t *table, others []string) section {
	t.secret = "secret"
	t.extras = append(t.extras, "secret text DEFAULT 'the "+secretValue+"'")
	mask := func(how any, result string) section {
		t.Constants["secret"] = strconv.Quote(result)
		return section{"mask": section{"secret": how}}
	}
	switch p.IntN(6) {
	case 0:
		return section{"include": others}
	case 1:
		return mask("sha256", fmt.Sprintf("%x", sha256.Sum256([]byte("the "+secretValue))))
	case 2:
		const salt = oracle.Secret + "-salt-of-thirty-two-characters"
		mac := hmac.New(sha256.New, []byte(salt))
		mac.Write([]byte("the " + secretValue))
		return mask(section{"hmac-sha256": salt}, fmt.Sprintf("%x", mac.Sum(nil)))
	case 3:
		return mask(section{"truncate": 3}, "the")
	case 4:
		return section{"exclude": []string{"secret", "former"}, "gone": []string{"former"}}
	}
	return section{"exclude": []string{"secret"}}
}

// maskKey makes a secret of the first column of a composite key.
func (p *plan) maskKey(t *table) {
	t.region, t.listed, t.MaskedKey = t.region+secretValue, true, true
	t.Constants["region"] = fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(t.region)))
	p.section("source", "columns")[t.Name] = section{"mask": section{"region": "sha256"}}
}

// create returns the statements that create the table, empty.
func (t *table) create() string {
	columns := strings.Join(append([]string{
		fmt.Sprintf("tag int NOT NULL DEFAULT %d", t.Tag), "id bigint NOT NULL", "part int NOT NULL DEFAULT 0",
		"ver bigint NOT NULL DEFAULT nextval('oracle.stamps')", "amount int NOT NULL DEFAULT 1",
		`note varchar(200) NOT NULL DEFAULT 'né "à" \'`, "big text NOT NULL DEFAULT ''", "seen int",
	}, t.extras...), ", ")
	var sql string
	switch t.shape {
	case keyed, parent:
		sql = "CREATE TABLE @ (" + columns + ", PRIMARY KEY (id));"
	case composite:
		sql = "CREATE TABLE @ (" + columns + ", region text DEFAULT $$" + t.region + "$$, PRIMARY KEY (region, id));"
	case byConfig:
		sql = "CREATE TABLE @ (" + columns + ", UNIQUE (id));"
	case byIndex:
		sql = fmt.Sprintf("CREATE TABLE @ (%s); CREATE UNIQUE INDEX identity%[2]d ON @ (id);"+
			"ALTER TABLE @ REPLICA IDENTITY USING INDEX identity%[2]d;", columns, t.Tag)
	case partitioned:
		sql = "CREATE TABLE @ (" + columns + ", PRIMARY KEY (id, part)) PARTITION BY LIST (part);"
		for part, leaf := range t.leaves {
			sql += fmt.Sprintf("CREATE TABLE app.%s PARTITION OF @ FOR VALUES IN (%d);", leaf, part)
		}
	case heir:
		sql = fmt.Sprintf("CREATE TABLE @ (PRIMARY KEY (id)) INHERITS (app.%s); ALTER TABLE @ ALTER tag SET DEFAULT %d;",
			strings.TrimSuffix(t.name, "_young"), t.Tag)
	default:
		sql = "CREATE TABLE @ (" + columns + ");"
	}
	if t.full {
		sql += "ALTER TABLE @ REPLICA IDENTITY FULL;"
	}
	return t.expand(sql + "ALTER TABLE @ ALTER big SET STORAGE EXTERNAL;" + journalTrigger)
}

const journalTrigger = "CREATE TRIGGER journal AFTER INSERT OR UPDATE OR DELETE ON @ " +
	"FOR EACH ROW EXECUTE FUNCTION oracle.note();"

// expand replaces @ with the table's name, and # with the table without its children.
func (t *table) expand(sql string) string {
	return strings.NewReplacer("@", t.sql(), "#", t.own()).Replace(sql)
}

// schema returns the statements that the application runs before the first start.
func (p *plan) schema() string {
	var sql []string
	d := newDice(p.Uint64(), 0)
	for _, t := range p.tables {
		sql = append(sql, t.create())
		if t.Total != 0 {
			sql = append(sql, fmt.Sprintf("INSERT INTO %s (id, amount) SELECT generate_series(1, %d), %d;",
				t.sql(), accounts, openingBalance))
			continue
		}
		for writer := range writers {
			sql = append(sql, t.insert(d, writer, d.between(0, 40)))
		}
	}
	if p.signals {
		sql = append(sql, "CREATE TABLE app.signals (id text PRIMARY KEY, type text NOT NULL, data text);")
	}
	for _, o := range p.outboxes() {
		sql = append(sql, o.create)
		for range d.between(0, 20) {
			sql = append(sql, o.emit(d, d.IntN(writers), ""))
		}
	}
	return strings.Join(sql, "\n")
}

// createPublication returns the statement for publication-mode: existing.
func (p *plan) createPublication() string {
	what := p.publication
	if what == "TABLE" {
		what += " app.salaries"
		for _, t := range p.tables {
			what += ", " + t.own()
		}
		if p.signals {
			what += ", app.signals"
		}
		for _, o := range p.outboxes() {
			if o.table != "" {
				what += ", " + o.table
			}
		}
	}
	return fmt.Sprintf("CREATE PUBLICATION %s FOR %s WITH (publish_via_partition_root = %t);",
		p.publicationName(), what, !p.byLeaf)
}
