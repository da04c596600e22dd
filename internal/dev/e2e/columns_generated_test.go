package e2e

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

var ddlSeed = flag.Uint64("ddl-seed", 1, "seed of TestProtectionUnderGeneratedDDL; 0 draws one")

// Protected tables go through generated DDL while the connector runs, lags and is stopped. The marked value must appear
// nowhere, and the visible values of the tables with hidden columns must all arrive.
//
//test:extended
func TestProtectionUnderGeneratedDDL(t *testing.T) {
	t.Parallel()
	seed := cmp.Or(*ddlSeed, rand.Uint64())
	for i, c := range []struct {
		name        string
		publication string // the options of an existing one
		settings    yamlMap
		proof       string // is in a record or a schema if the settings had their effect
	}{
		{name: "managed"},
		{name: "via root", publication: "publish_via_partition_root = true"},
		{name: "via leaves", publication: "publish_via_partition_root = false"},
		{name: "dead letters", proof: `"reason":"oversize"`, settings: yamlMap{
			"kafka.compression": "none", "topics.config": yamlMap{"max.message.bytes": "8000"}, "log.level": "trace",
			"format.oversize": "dead-letter",
		}},
		{name: "registry", proof: `"default":"usual"`, settings: yamlMap{
			"format.types": "debezium", "format.value": "avro", "format.key": "avro",
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			t.Log("seed", seed)
			b := newMembersFixture(t, "CREATE SCHEMA tenant_1; CREATE SCHEMA moved")
			var paused *harness.Proc
			conn := b.session()
			b.exec(conn, "SET lock_timeout = '200ms'")
			g := &ddlGenerator{rand: rand.New(rand.NewPCG(seed, uint64(i))), exec: func(sql string) {
				t.Log(sql)
				harness.WaitFor(t, "the locks of a statement", longTimeout, func() (bool, error) {
					_, err := conn.Exec(t.Context(), sql)
					if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "55P03" {
						return true, err
					}
					if paused != nil { // in the middle of a read, so the rest of this round does not lag
						paused.Resume()
					}
					return false, nil
				})
			}}
			registry := fakeRegistry(t)
			if c.settings["format.value"] != nil {
				b.set("format.schema-registry.url", registry.URL())
			}
			for key, value := range c.settings {
				b.set(key, value)
			}
			g.oversize = c.settings["topics.config"] != nil
			tables := []*ddlTable{
				g.create("public", "named", ""), g.create("tenant_1", "matched", ""), g.create("public", "worded", ""),
				g.create("public", "parted", " PARTITION BY LIST (id)"), g.create("public", "excluded", ""),
			}
			tables[4].withheld = true
			b.set("source.secrets", "send") // only the entries may hide a column
			b.set("source.tables", []string{"*.*", "!public.excluded"})
			b.set("source.columns", yamlMap{
				"public.named": yamlMap{"exclude": []string{"named_pw"}}, "*.*": yamlMap{"exclude": []string{"worded_p?"}},
				"tenant_*.matched": yamlMap{"mask": yamlMap{"matched_pw": "sha256"}},
				"public.parted":    yamlMap{"exclude": []string{"parted_pw"}},
			})
			b.set("topics.schema-changes", "{prefix}.schemas")
			if c.publication != "" {
				b.pg.Exec("CREATE PUBLICATION everything FOR ALL TABLES WITH (" + c.publication + ")")
				b.set("source.publication-mode", "existing")
				b.set("source.publication", "everything")
			} else if b.pg.Value("SELECT (current_setting('server_version_num')::int >= 150000)::text") == "true" {
				tables = append(tables, g.create("public", "filtered", ""))
				tables[5].withheld = true
				b.set("source.rows", yamlMap{"public.filtered": "id < 0"})
			}
			procs := []*harness.Proc{b.stream()}
			p := procs[0]
			b.waitTable(p, "public.named", allRows)
			for _, mode := range slices.Repeat([]string{"running", "lagging", "stopped"}, 2) {
				t.Log("--", mode)
				switch b.waitCaughtUp(p); mode {
				case "lagging":
					p.Pause()
					paused = p
				case "stopped":
					b.stop(p)
				}
				for range 3 * len(tables) {
					g.step(tables[g.rand.IntN(len(tables))])
				}
				switch mode {
				case "lagging":
					p.Resume()
					paused = nil
				case "stopped":
					p = b.stream()
					procs = append(procs, p)
				}
			}
			b.waitCatalogPoll(p, "last")
			var sent strings.Builder
			harness.WaitFor(t, "all visible values", snapshotTimeout, func() (bool, error) {
				sent.Reset()
				for _, r := range b.log().Records {
					sent.Write(r.Value)
				}
				for _, table := range tables {
					if value := table.missing(sent.String()); value != "" {
						t.Logf("%s lacks %s", table, value)
						return false, nil
					}
				}
				return true, nil
			})
			b.expectNoLeak(true, procs, secretText)
			schemas := allSchemas(t, registry.URL())
			if strings.Contains(schemas, secretText) {
				t.Errorf("the registry has a hidden column's default: %s", schemas)
			}
			if !strings.Contains(sent.String()+schemas, c.proof) {
				t.Errorf("no record or schema has %s", c.proof)
			}
		})
	}
}

// allSchemas returns the text of all versions of all subjects.
func allSchemas(t *testing.T, url string) (all string) {
	t.Helper()
	client, err := sr.NewClient(sr.URLs(url))
	if err != nil {
		t.Fatal(err)
	}
	subjects, err := client.Subjects(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, subject := range subjects {
		versions, err := client.Schemas(t.Context(), subject)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range versions {
			all += v.Schema.Schema
		}
	}
	return all
}

type ddlGenerator struct {
	rand *rand.Rand
	exec func(sql string)
	last int // numbers rows and names
	// oversize makes every row too large for its topic.
	oversize bool
}

type ddlTable struct {
	schema, name, family string
	columns              []*ddlColumn // without id
	partitions           []string
	partitioned          bool
	// withheld means that no column is visible. replaced means that it may wait for a decision.
	withheld, replaced bool
	hiddenNames        []string
}

type ddlColumn struct {
	name          string
	hidden, fixed bool
	values        []string // that must arrive
	lent          bool     // it has had a name of the hidden column, and may be hidden since
}

func (t *ddlTable) String() string { return t.schema + "." + t.name }

func (t *ddlTable) missing(sent string) string {
	for _, c := range t.columns {
		for _, value := range c.values {
			if !t.withheld && !t.replaced && !c.lent && !strings.Contains(sent, value) {
				return c.name + " = " + value
			}
		}
	}
	return ""
}

func (g *ddlGenerator) next() int { g.last++; return g.last }

// create makes a table in which six columns are never altered, so that its copies remain like it.
func (g *ddlGenerator) create(schema, name, partitionBy string) *ddlTable {
	t := &ddlTable{schema: schema, name: name, family: name, partitioned: partitionBy != ""}
	for i, suffix := range []string{"a", "b", "pw", "f1", "f2", "f3", "f4", "f5", "f6"} {
		t.columns = append(t.columns, &ddlColumn{name: name + "_" + suffix, hidden: i == 2, fixed: i > 2})
	}
	g.rand.Shuffle(len(t.columns), func(i, j int) { t.columns[i], t.columns[j] = t.columns[j], t.columns[i] })
	definition := "id int PRIMARY KEY"
	for _, c := range t.columns {
		initial := "usual"
		if c.hidden {
			initial = secretText
		}
		definition += fmt.Sprintf(", %s text DEFAULT '%s'", c.name, initial)
	}
	g.exec(fmt.Sprintf("CREATE TABLE %s (%s)%s", t, definition, partitionBy))
	if t.hiddenNames = []string{name + "_pw"}; t.partitioned {
		g.exec(fmt.Sprintf("CREATE TABLE %s_rest PARTITION OF %[1]s DEFAULT", t))
	}
	return t
}

// insert returns a statement that writes a row of t into another table, or into t itself.
func (g *ddlGenerator) insert(t *ddlTable, into string, id int) string {
	values := fmt.Sprint(id)
	for _, c := range t.columns {
		value := fmt.Sprintf("value-%d.", g.next())
		if c.hidden || t.withheld {
			value = secretText
		} else if g.oversize && strings.HasSuffix(c.name, "_f1") {
			value = strings.Repeat("p", 9000)
		} else if into == t.String() {
			c.values = append(c.values, value)
		}
		values += ", '" + value + "'"
	}
	return fmt.Sprintf("INSERT INTO %s VALUES (%s)", into, values)
}

// step alters a table and writes to it, in one transaction or in two.
func (g *ddlGenerator) step(t *ddlTable) {
	ddl := g.alterColumn(t)
	if ddl == "" {
		ddl = g.alterTable(t)
	} else if g.rand.IntN(3) == 0 { // the stream shows the copy before any row of the altered table
		ddl += fmt.Sprintf("; CREATE TABLE %s.t%d (LIKE %s INCLUDING ALL); INSERT INTO %[1]s.t%[2]d TABLE %[3]s",
			t.schema, g.next(), t)
	}
	for _, c := range t.columns {
		if c.hidden || c.lent {
			t.hiddenNames = append(t.hiddenNames, c.name)
		}
	}
	for _, c := range t.columns {
		c.lent = c.lent || slices.Contains(t.hiddenNames, c.name)
	}
	if write := g.insert(t, t.String(), g.next()); g.rand.IntN(2) == 0 {
		g.exec(ddl + "; " + write)
	} else {
		g.exec(ddl)
		g.exec(write)
	}
}

// alterColumn returns DDL for a column, or "" about half of the time.
func (g *ddlGenerator) alterColumn(t *ddlTable) string {
	free := slices.DeleteFunc(slices.Clone(t.columns), func(c *ddlColumn) bool { return c.fixed })
	g.rand.Shuffle(len(free), func(i, j int) { free[i], free[j] = free[j], free[i] })
	name, alter := fmt.Sprint(t.family, "_c", g.next()), "ALTER TABLE "+t.String()
	switch kind := g.rand.IntN(9); {
	case t.replaced: // its columns were never hidden by number
	case kind == 0 && len(free) < 4:
		if old := t.hiddenNames[g.rand.IntN(len(t.hiddenNames))]; g.rand.IntN(3) == 0 &&
			!slices.ContainsFunc(free, func(c *ddlColumn) bool { return c.name == old }) {
			name = old
		}
		t.columns = append(t.columns, &ddlColumn{name: name})
		return fmt.Sprintf("%s ADD %s text", alter, name)
	case kind == 1 && len(free) > 2:
		t.columns = slices.DeleteFunc(t.columns, func(c *ddlColumn) bool { return c == free[0] })
		return fmt.Sprintf("%s DROP %s", alter, free[0].name)
	case kind == 2 || kind == 3:
		free[0].name, name = name, free[0].name
		return fmt.Sprintf("%s RENAME %s TO %s", alter, name, free[0].name)
	case kind == 4:
		a, b := free[0], free[1]
		a.name, b.name = b.name, a.name
		return fmt.Sprintf("%s RENAME %s TO x; %[1]s RENAME %[3]s TO %[2]s; %[1]s RENAME x TO %[3]s", alter, a.name, b.name)
	}
	return ""
}

func (g *ddlGenerator) alterTable(t *ddlTable) string {
	id, alter := g.next(), "ALTER TABLE "+t.String()
	name := fmt.Sprint("t", id)
	other := t.schema + "." + name
	like := fmt.Sprintf("CREATE TABLE %s (LIKE %s INCLUDING ALL); ", other, t)
	switch kind := g.rand.IntN(8); {
	case kind == 0:
		t.name = name
		return alter + " RENAME TO " + name
	case kind == 1 && t.schema != "moved":
		t.schema = "moved"
		return alter + " SET SCHEMA moved"
	case kind == 2:
		return fmt.Sprintf("CREATE TABLE %s AS TABLE %s", other, t)
	case kind == 3 && !t.partitioned: // an online schema change that keeps the old table
		t.replaced = true
		return fmt.Sprintf("%sINSERT INTO %s TABLE %s; %s RENAME TO %s_old; ALTER TABLE %[2]s RENAME TO %[6]s",
			like, other, t, alter, name, t.name)
	case kind > 5 && len(t.partitions) > 0:
		part := t.partitions[0]
		t.partitions = t.partitions[1:]
		for _, c := range t.columns {
			c.values = nil // a repair does not read the rows that have left
		}
		return fmt.Sprintf("%s DETACH PARTITION %s; UPDATE %[2]s SET id = id", alter, part)
	case t.partitioned:
		g.exec(like + g.insert(t, other, id))
		t.partitions = append(t.partitions, other)
		return fmt.Sprintf("%s ATTACH PARTITION %s FOR VALUES IN (%d)", alter, other, id)
	}
	return fmt.Sprintf("%sINSERT INTO %s TABLE %s", like, other, t)
}
