package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// migrations are what the application and its DBA do to tables. One has struck once it is committed on a captured
// table.
func migrations() []fault {
	faults := []fault{
		{name: "column-added", weight: 2, do: addColumn},
		{name: "column-widened", weight: 2, do: widenColumn, fits: some(alterable)},
		{name: "hidden-column-renamed", weight: 2, do: renameSecret, fits: some(hasSecret)},
		{name: "hidden-column-copied", weight: 2, do: copySecret, fits: some(hasCopyableSecret)},
		{name: "audit-table-created", weight: 1, do: createAuditTable},
		{name: "values-rewritten", weight: 2, do: rewriteValues, fits: some(alterable)},
		{name: "table-unreadable", weight: 1, do: hideRows, fits: some(alterable)},
		{name: "maintenance", weight: 3, do: maintain},
		{name: "table-truncated", weight: 2, do: truncate},
		{name: "table-created", weight: 2, do: createTable},
		{name: "table-renamed", weight: 45, do: renameTable, fits: some(replaceable)},
		{name: "table-renamed-and-back", weight: 1, do: renameAndBack, fits: some(replaceable)},
		{name: "identity-changed", weight: 1, do: changeIdentity, fits: some(replaceable)},
		{name: "outbox-unpublished", weight: 2, do: unpublishOutbox, fits: func(p *plan) bool {
			return streams(p) && p.publication == "" && p.outbox != nil && p.outbox.recoverable
		}},
		{name: "table-replaced", weight: 43, do: replaceTable, fits: some(replaceable)},
		{name: "key-dropped", weight: 1, do: dropKey, fits: some(replaceable)},
		{name: "table-unpublished", weight: 2, do: unpublish, fits: func(p *plan) bool {
			return p.publication != "ALL TABLES" && some(unfiltered)(p)
		}},
		{name: "partition-attached", weight: 3, do: attachPartition, fits: some(isPartitioned)},
		{name: "partition-removed", weight: 1, do: removePartition, fits: some(isPartitioned)},
		{name: "excluded-partition-detached", weight: 1, do: detachExcluded},
	}
	for i := range faults {
		if faults[i].fits == nil {
			faults[i].fits = streams
		}
	}
	return faults
}

// some reports whether a plan has a table that fits, other than the accounts.
func some(fits func(*table) bool) func(*plan) bool {
	return func(p *plan) bool { return slices.ContainsFunc(p.tables[1:], fits) }
}

func alterable(t *table) bool     { return t.shape != parent && t.shape != heir }
func hasSecret(t *table) bool     { return t.secret != "" }
func isPartitioned(t *table) bool { return t.shape == partitioned }
func replaceable(t *table) bool   { return t.shape == keyed && !t.listed && !t.full }
func unfiltered(t *table) bool    { return t.Visible == nil && t.shape != insertsOnly }

// victim picks a table other than the accounts, or returns nil.
func (w *world) victim(d dice, fits func(*table) bool) *table {
	tables := slices.DeleteFunc(slices.Clone(w.tables[1:]), func(t *table) bool { return !fits(t) })
	if len(tables) == 0 {
		return nil
	}
	return pick(d, tables...)
}

// migrate runs statements as the application, in one transaction. walrelay reads the table again if it cannot rule out
// that they have changed rows.
func (w *world) migrate(t *table, format string, args ...any) bool {
	w.allow(t, oracle.AutomaticRead)
	return w.apply(t.expand(fmt.Sprintf(format, args...)))
}

func (w *world) apply(sql string) bool {
	w.note("%s", sql)
	if _, err := w.admin.run(w.ctx, "SET LOCAL ROLE app;"+sql); err != nil {
		w.fail("application", "%v, in: %s", err, sql)
	}
	return w.ctx.Err() == nil
}

// sometimesStopped has a third of the migrations happen while walrelay does not run.
func (w *world) sometimesStopped(d dice) {
	if d.chance(33) {
		w.killAll()
	}
}

// forget tells the journal that rows leave a table without a delete.
func forget(op, from string) string {
	return fmt.Sprintf("LOCK %s; INSERT INTO oracle.journal SELECT '%s', %s FROM %[1]s;", from, op, removedRow)
}

// removedRow is the rest of the journal's entry for a row that leaves its table.
const removedRow = "tag, id, nextval('oracle.stamps'), 0, id, ver"

func addColumn(w *world, d dice) bool {
	t, column := pick(d, w.tables...), fmt.Sprint("added", w.unique())
	if !alterable(t) {
		t = w.tables[0]
	}
	if !w.migrate(t, "ALTER TABLE @ ADD %s %s", column, pick(d, "text", "int NOT NULL DEFAULT 7")) || d.chance(50) {
		return true
	}
	w.write(2)
	w.linger(d, 100*time.Millisecond)
	return w.migrate(t, "ALTER TABLE @ "+pick(d, "DROP %s", "RENAME %s TO re%[1]s"), column)
}

func widenColumn(w *world, d dice) bool {
	w.sometimesStopped(d)
	t, change := w.victim(d, alterable), pick(d, "amount TYPE bigint", "note TYPE text")
	if w.format.Value == "protobuf" && w.get("format.schema-registry.compatibility", "") != "NONE" {
		change = "note TYPE text" // another integer type is incompatible
	}
	// Sessions must compile the journal's function again.
	return w.migrate(t, "ALTER TABLE @ ALTER %s; ALTER FUNCTION oracle.note COST 100", change)
}

func renameSecret(w *world, d dice) bool {
	w.sometimesStopped(d)
	t, name := w.victim(d, hasSecret), fmt.Sprint("hidden", w.unique())
	defer func() { t.secret = name }()
	return w.migrate(t, "ALTER TABLE @ RENAME %s TO %s", t.secret, name)
}

func hasCopyableSecret(t *table) bool { return hasSecret(t) && alterable(t) }

// copySecret begins a rename without downtime: a column with a harmless name gets the values of the hidden one.
func copySecret(w *world, d dice) (struck bool) {
	w.sometimesStopped(d)
	t, column := w.victim(d, hasCopyableSecret), fmt.Sprint("contact", w.unique())
	sql := "ALTER TABLE @ ADD %[1]s text DEFAULT 'the %[2]s'"
	if t.shape != insertsOnly && d.chance(70) {
		sql = `ALTER TABLE @ ADD %[1]s text; ALTER TABLE @ ALTER %[1]s SET DEFAULT 'the %[2]s';
			UPDATE @ SET ver = DEFAULT, %[1]s = %[3]s WHERE id %% 3 = 0`
	}
	w.quietly(func() { struck = w.migrate(t, sql, column, secretValue, t.secret) })
	return struck
}

func rewriteValues(w *world, d dice) bool {
	w.sometimesStopped(d)
	t := w.victim(d, alterable)
	w.needsRead(t)
	return w.migrate(t, "ALTER TABLE @ ALTER note TYPE text USING note || 'x'")
}

// hideRows makes a table unreadable for walrelay just when it must be read again.
func hideRows(w *world, d dice) bool {
	t := w.victim(d, alterable)
	w.gap(t)
	w.migrate(t, `ALTER TABLE @ ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
		CREATE POLICY own ON @ USING (current_user = 'app'); ALTER TABLE @ ALTER note TYPE text USING note || 'y'`)
	w.linger(d, 6*time.Second)
	return w.migrate(t, "DROP POLICY own ON @; ALTER TABLE @ DISABLE ROW LEVEL SECURITY, NO FORCE ROW LEVEL SECURITY")
}

func maintain(w *world, d dice) bool {
	t := pick(d, w.tables...)
	sql := t.expand(pick(d, "VACUUM FULL @", "VACUUM (FREEZE, ANALYZE) @", "REINDEX TABLE @", "GRANT SELECT ON @ TO PUBLIC",
		"CREATE INDEX ON @ (amount)", "VACUUM FULL pg_class", "ANALYZE @"))
	w.allow(t, oracle.AutomaticRead) // as for a migration
	// From PostgreSQL 18 on, VACUUM FULL rewrites a parent's heir too.
	if w.major >= 18 && t.shape == parent && sql == t.expand("VACUUM FULL @") {
		for _, child := range w.tables {
			if child.shape == heir && child.name == t.name+"_young" {
				w.allow(child, oracle.AutomaticRead)
			}
		}
	}
	w.note("%s", sql)
	w.sql(sql)
	return true
}

func truncate(w *world, d dice) bool {
	t := w.victim(d, func(t *table) bool { return t.shape != insertsOnly })
	return t != nil && w.migrate(t, forget("t", "#")+"TRUNCATE #;%s", t.insert(d, 0, d.between(0, 20)))
}

// publish returns the statement with which a DBA adds a table to a publication that lists its tables.
func (w *world) publish() string {
	if w.publication != "TABLE" {
		return ""
	}
	return "RESET ROLE; ALTER PUBLICATION " + w.publicationName() + " ADD TABLE #;"
}

// adopt waits until a table is in the stream. Its later changes are owed.
func (w *world) adopt(t *table) bool {
	w.ready()
	w.await("the publication of "+t.Name, func() bool {
		w.answerDoubts()
		_, s, _ := w.leader()
		return s.Phase != "" && !s.setsAside(t) &&
			w.value(t.expand("SELECT count(*) FROM pg_publication_tables WHERE tablename = '"+t.name+"'")) != "0"
	})
	return w.catchUp()
}

func createTable(w *world, d dice) bool {
	return len(w.tables) <= 5 && w.addTable(d, w.newTable(fmt.Sprint("late", w.unique()), keyed))
}

// createAuditTable adds a table that has a hidden value in the JSON of each row, as an audit trigger writes it.
func createAuditTable(w *world, d dice) bool {
	if len(w.tables) > 5 {
		return false
	}
	t := w.newTable(fmt.Sprint("audit_log_", w.unique()), keyed)
	t.extras = []string{fmt.Sprintf(`changed jsonb DEFAULT '{"secret": "the %s"}'`, secretValue)}
	t.listed = true // so that no fault replaces it with a copy, whose name would not show what it holds
	return w.addTable(d, t)
}

// addTable creates a table, and waits until it is in the stream.
func (w *world) addTable(d dice, t *table) bool {
	t.late = true
	creates := w.get("topics.create", "") != "false"
	if creates && w.kafka.fake != nil && d.chance(40) { // as during a rolling restart
		defer w.kafka.fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Err: kerr.InvalidReplicationFactor}).Remove()
	}
	w.quietly(func() {
		if t.created = w.stamp(); w.publication != "" {
			t.Since = t.created
		}
		w.migrate(t, "%s", t.create()+w.publish()+t.insert(d, 0, d.between(0, 30)))
		w.tables = append(w.tables, t)
	})
	if !creates {
		w.gap(t)
		w.linger(d, 3*time.Second)
		w.createTopics(t.Topics...)
	}
	w.mayBeSetAside(t)
	struck := w.adopt(t)
	w.quietly(func() { t.Since = min(t.Since, w.stamp()) })
	return struck
}

func renameTable(w *world, d dice) bool {
	t := w.victim(d, replaceable)
	name := fmt.Sprint("renamed", w.unique())
	if w.get("topics.create", "") == "false" {
		w.createTopics(w.tableTopic(name))
	}
	w.sometimesStopped(d)
	w.losesName(t)
	w.quietly(func() {
		w.migrate(t, "ALTER TABLE @ RENAME TO %s", name)
		t.name, t.Name, t.Topics = name, "app."+name, []string{w.tableTopic(name)}
	})
	return w.ctx.Err() == nil
}

// renameAndBack writes rows under another name.
func renameAndBack(w *world, d dice) bool {
	w.sometimesStopped(d)
	t, away := w.victim(d, replaceable), fmt.Sprint("away", w.unique())
	if w.get("topics.create", "") == "false" { // or the stream would wait for that topic until source.hold ends
		w.createTopics(w.tableTopic(away))
	}
	w.losesName(t)
	w.quietly(func() {
		w.migrate(t, "ALTER TABLE @ RENAME TO %s", away)
		w.migrate(t, "DELETE FROM app.%s WHERE id %% 11 = 0; UPDATE app.%[1]s SET ver = DEFAULT WHERE id %% 11 = 1", away)
		w.linger(d, time.Second)
		w.migrate(t, "ALTER TABLE app.%s RENAME TO %s", away, quote(t.name))
	})
	return w.ctx.Err() == nil
}

func changeIdentity(w *world, d dice) bool {
	t, identity := w.victim(d, replaceable), pick(d, "FULL", "DEFAULT")
	t.wasFull = t.wasFull || identity == "FULL"
	return w.migrate(t, "ALTER TABLE @ REPLICA IDENTITY %s", identity)
}

// unpublishOutbox leaves walrelay to find the missed events by their marks. They arrive after newer ones.
func unpublishOutbox(w *world, d dice) bool {
	if len(w.outbox.Dead) > len(w.outbox.Resent) { // a dead letter has no mark, and may be sent again
		return false
	}
	w.sometimesStopped(d)
	publication := w.publicationOf(w.outbox)
	if publication == "" {
		return false
	}
	w.outbox.Allowances = append(w.outbox.Allowances,
		oracle.Allowance{Limit: oracle.UnorderedRead, From: w.delivered, To: oracle.Open})
	w.sql("ALTER PUBLICATION " + publication + " DROP TABLE app.outbox")
	w.quietly(func() { w.sql(w.outbox.emit(d, 0, "")) })
	return true
}

// replaceTable swaps in a copy that lacks some rows.
func replaceTable(w *world, d dice) bool {
	w.sometimesStopped(d)
	t, interim := w.victim(d, replaceable), fmt.Sprint("copy", w.unique())
	w.losesName(t)
	if t.wasFull { // the old table's last changes then have no key: see internal/tables/capture/LIMITS.md
		w.mayLackKeys(t)
	}
	w.quietly(func() {
		t.late, t.interim, t.swapped = true, interim, w.stamp()
		w.migrate(t, `LOCK @; CREATE TABLE app.%[1]s (LIKE @ INCLUDING ALL);
			INSERT INTO app.%[1]s SELECT * FROM @ WHERE id %% 7 <> 0;
			INSERT INTO oracle.journal SELECT 'x', `+removedRow+` FROM @ WHERE id %% 7 = 0;
			DROP TABLE @; ALTER TABLE app.%[1]s RENAME TO %s;%s`, interim, quote(t.name), journalTrigger+w.publish())
	})
	return w.ctx.Err() == nil
}

// dropKey leaves a table without a key for a while. Only inserts can succeed on a published table then.
func dropKey(w *world, d dice) bool {
	t := w.victim(d, replaceable)
	w.gap(t)
	w.mayLackKeys(t)
	w.quietly(func() {
		key := w.value(t.expand("SELECT quote_ident(conname) FROM pg_constraint WHERE contype = 'p' AND conrelid = '@'::regclass"))
		w.migrate(t, "ALTER TABLE @ DROP CONSTRAINT %s", key)
		w.migrate(t, "%s", t.insert(d, 0, 3))
		w.linger(d, 2*time.Second)
		w.migrate(t, "ALTER TABLE @ ADD PRIMARY KEY (id)")
	})
	return w.ctx.Err() == nil
}

func unpublish(w *world, d dice) bool { return w.unpublish(d, w.victim(d, unfiltered)) }

func (w *world) unpublish(d dice, t *table) bool {
	w.sometimesStopped(d)
	w.gap(t)
	// The error means that walrelay has not added it again since the last time.
	if _, err := w.admin.run(w.ctx, t.expand("ALTER PUBLICATION "+w.publicationName()+" DROP TABLE #")); err != nil {
		return false
	}
	w.note("%s is not published", t.Name)
	w.write(4)
	w.linger(d, 1500*time.Millisecond)
	return w.publication == "" || w.migrate(t, "%s", w.publish())
}

func attachPartition(w *world, d dice) bool {
	t, part := w.victim(d, isPartitioned), 10+w.unique()
	w.addLeaf(t, part)
	t.attached = append(t.attached, part)
	if w.get("topics.create", "") == "false" {
		w.createTopics(t.Topics...)
	}
	w.sometimesStopped(d)
	if w.publication == "ALL TABLES" && w.compacts() {
		w.gap(t) // the new table has no key yet, so it is set aside
	}
	if w.publication == "ALL TABLES" && w.byLeaf { // its first rows reach its own topic, without a key
		w.needsRead(t)
		w.mayLackKeys(t)
	}
	refresh := ""
	switch { // see docs/how-to/partitions.md#limits
	case w.major > 14:
	case d.chance(50):
		refresh = "; CREATE PUBLICATION refresh; DROP PUBLICATION refresh"
	default:
		w.gap(t)
	}
	// Negative stamps show that these rows were never changes of the table. FOR ALL TABLES may still send them as
	// those of the new one, so the journal has them.
	return w.migrate(t, `CREATE TABLE app.%[1]s (LIKE @ INCLUDING DEFAULTS INCLUDING STORAGE);
		INSERT INTO app.%[1]s (id, part, ver) SELECT %[2]s, %[3]d, -nextval('oracle.stamps') FROM generate_series(1, 15);
		INSERT INTO oracle.journal SELECT 'c', tag, id, ver, amount FROM app.%[1]s;
		LOCK @; ALTER TABLE @ ATTACH PARTITION app.%[1]s FOR VALUES IN (%[3]d)`+refresh, t.leaf(part), newID(0), part)
}

// removePartition takes rows away without deletes. A repair must send them, unless source.skip keeps the rows.
func removePartition(w *world, d dice) bool {
	t := w.victim(d, isPartitioned)
	if w.byLeaf {
		return w.migrate(t, "LOCK @;"+forget("t", "app."+t.leaf(1))+"TRUNCATE app.%s", t.leaf(1))
	}
	keeps, deletes := w.get("source.skip", "") != "", w.get("source.dropped-partitions", "") != ""
	if keeps {
		w.allow(t, oracle.RemovedPartition)
	} else {
		w.needsRead(t)
	}
	// Without an entry a dropped partition keeps its rows, and an approval of later deletes would remove them.
	if len(t.attached) == 0 || !keeps && !deletes {
		return w.migrate(t, "LOCK @;"+forget("x", "app."+t.leaf(1))+"TRUNCATE app.%s", t.leaf(1))
	}
	leaf := "app." + t.leaf(t.attached[0])
	// A detached partition is a new table. If Kafka stalls when a poll finds it, the stream would wait for its topic
	// until source.hold ends.
	if w.get("topics.create", "") == "false" {
		w.createTopics(w.tableTopic(t.leaf(t.attached[0])))
	}
	t.attached = t.attached[1:]
	return w.migrate(t, "LOCK @;"+forget("x", leaf)+pick(d, "DROP TABLE %s", "ALTER TABLE @ DETACH PARTITION %s"), leaf)
}

// detachExcluded gives rows of the excluded table a name that source.tables matches.
func detachExcluded(w *world, d dice) bool {
	w.sometimesStopped(d)
	return w.apply(fmt.Sprintf(`ALTER TABLE app.salaries DETACH PARTITION app.salaries_all;
		ALTER TABLE app.salaries_all RENAME TO archive%d; INSERT INTO app.archive%[1]d DEFAULT VALUES;
		CREATE TABLE app.salaries_all PARTITION OF app.salaries DEFAULT`, w.unique()))
}
