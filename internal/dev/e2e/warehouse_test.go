package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func warehouseFormat() yamlMap {
	return yamlMap{"format": yamlMap{
		"version": true, "types": "debezium", "envelope": false, "deletes": "rewrite", "tombstones": false,
	}}
}

func TestAWarehouseWithFullEverywhereGetsWholeValuesAndCanLeaveIt(t *testing.T) {
	t.Parallel()
	identity := func(value string) yamlMap {
		return yamlMap{"source": yamlMap{"replica-identity": yamlMap{"*.*": value}}}
	}
	c := newDocuments(t, "1").set(warehouseFormat()).set(identity("full"))
	c.pg.Exec(`CREATE TABLE p (LIKE t INCLUDING ALL) PARTITION BY RANGE (id);
		CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (1) TO (3)`)
	c.catchUp()
	c.pg.Exec("CREATE TABLE p2 PARTITION OF p DEFAULT; INSERT INTO p SELECT g, 0, repeat(g::text, 4000) FROM generate_series(1, 6) g")
	c.catchUp()
	// That is the identity of a new partition, until its owner alters it.
	c.pg.Exec("ALTER TABLE p2 REPLICA IDENTITY DEFAULT")
	c.pg.Exec("UPDATE p SET v = 1 WHERE id < 6")
	c.pg.Exec("UPDATE p SET v = 1, id = 7 WHERE id = 6")
	c.catchUp()
	c.expectRecordsWith("public.p", "__debezium_unavailable_value", 0)

	const advice = `write "*.*": default`
	expectSays(c, "check", advice, true)
	c.set(identity("default")).catchUp()
	c.pg.WaitValue("0", "SELECT count(*) FROM pg_class WHERE relreplident = 'f'")
	expectSays(c, "check", advice, false)
	c.expectRecordsWith("public.p", `"v":1`, 6) // no row is sent again
	c.expectVerifyCode(0, "public.p")

	const risk = "leaves a placeholder"
	expectSays(c, "check", risk, false)
	expectSays(c.set(yamlMap{"topics": yamlMap{"compact-after": "0s"}}), "check", risk, true)
}

func TestATruncateThatSkippedDeletesHideIsReported(t *testing.T) {
	t.Parallel()
	c := newDocuments(t, "2").set(warehouseFormat()).set(yamlMap{"source": yamlMap{"skip": []string{"delete"}}})
	c.catchUp()
	c.pg.Exec("TRUNCATE t")
	c.catchUp()
	c.expectRecordsWith("public.t", `"__deleted":"true"`, 0)
	expectSays(c, "status", "before a truncate", true)
	c.expectCommand(0, "", "dismiss", "truncate-not-sent", "--table", "public.t", "--yes")
	c.catchUp()
	expectSays(c, "status", "before a truncate", false)
}

func TestNoPrintedIdentityBreaksAWrite(t *testing.T) {
	t.Parallel()
	if harness.DefaultMajor(t) < 18 {
		t.Skip("before PostgreSQL 18, generated columns work with every identity")
	}
	u, name, _, _ := startWithScript(t)
	const generated = " g int GENERATED ALWAYS AS (id)"
	var writes string
	for _, table := range []string{"by_file", "by_rows", "by_keys", "by_skip", "by_nothing", "late"} {
		u.pg.Exec("CREATE TABLE " + table + " (id int PRIMARY KEY, v int NOT NULL," + generated + ")")
		writes += "UPDATE " + table + " SET v = 1;"
	}
	u.pg.Exec("ALTER TABLE by_nothing DROP CONSTRAINT by_nothing_pkey; ALTER TABLE late DROP g")
	u.configure(name, ", tables: [public.by_*, public.late, public.orders], rows: {public.by_rows: 'v > 0'}, "+
		"keys: {public.by_keys: [v]}, skip-unchanged: {public.by_skip: {}}, replica-identity: {'*.*': full}", "", "")
	migrate := func(sql, want string) {
		t.Helper()
		u.sh(3, "echo '"+sql+"' >m.sql; walrelay check -c c.yaml --migration m.sql --migration-dsn '"+u.pg.DSN()+"'", want)
	}
	migrate("ALTER TABLE orders ADD"+generated, "makes UPDATE and DELETE on public.orders fail")
	report := u.sh(3, "walrelay check -c c.yaml -v", "is virtual")
	if strings.Contains(report, `ALTER TABLE "public"."by_`) || strings.Contains(report, `"public"."by_nothing"`) {
		t.Errorf("a statement would break writes:\n%s", report)
	}

	script := u.sh(3, "walrelay check -c c.yaml --fix=sql", `"late" REPLICA IDENTITY FULL`)
	u.pg.Exec("CREATE PUBLICATION theirs FOR TABLE late (id), orders") // outdates the script
	u.pg.Exec(script)
	u.pg.Exec(writes)
	u.pg.WaitValue("orders", "SELECT string_agg(relname, ' ') FROM pg_class WHERE relreplident = 'f'")
	migrate("ALTER TABLE orders ADD"+generated+" STORED", "the real migration fails too. First give the table")
	u.pg.Exec("DROP SCHEMA walrelay_admin CASCADE") // without the guard, check must notice it by itself
	migrate("ALTER TABLE orders ADD"+generated+" STORED", "problem  migration  table public.orders: with the replica identity")
}
