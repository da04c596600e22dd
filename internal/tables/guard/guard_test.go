package guard

import (
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

const (
	tables = `CREATE SCHEMA app AUTHORIZATION pg_database_owner; SET search_path = app; SET ROLE pg_database_owner;
		CREATE DOMAIN code AS int; CREATE TABLE t (id code PRIMARY KEY, u int NOT NULL, v int); CREATE UNIQUE INDEX t_u ON t (u);
		CREATE TABLE tree (id int, u int, v int) PARTITION BY LIST (id); ALTER TABLE tree REPLICA IDENTITY FULL; RESET ROLE`
	dropKey  = "ALTER TABLE t DROP CONSTRAINT t_pkey; "
	addKey   = "ALTER TABLE t ADD PRIMARY KEY (u)"
	useIndex = "ALTER TABLE t REPLICA IDENTITY USING INDEX t_u; "
)

// After each statement of a migration, the application updates and deletes.
func TestWritesWorkThroughoutAMigration(t *testing.T) {
	pg := harness.Postgres(t)
	var warnings []string
	conn, err := replication.Connect(t.Context(), pg.DSN(), "test", replication.WithNotice(func(n *pgconn.Notice) {
		if strings.Contains(n.Message, "walrelay guard: cannot") {
			warnings = append(warnings, n.Message)
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	exec := func(sql string) {
		t.Helper()
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	g := Guard{Publication: `o'd$$ "{unique}"`, Major: replication.ServerMajor(conn.PgConn())}
	expectState := func(wantExists, wantCurrent bool) {
		t.Helper()
		if exists, current, err := g.Installed(t.Context(), conn); err != nil || exists != wantExists || current != wantCurrent {
			t.Errorf("exists: %t, current: %t, error: %v", exists, current, err)
		}
	}
	exec(g.CreateSQL())
	publication := quoting.SQLName(g.Publication)
	type migration struct{ publishes, statements, identity string }
	cases := []migration{
		{"TABLE t", dropKey + "ALTER TABLE t ALTER u DROP NOT NULL", "f"},
		{"TABLE t", dropKey + addKey, "d"},
		{"TABLE t", "BEGIN; " + dropKey + addKey + "; COMMIT", "d"},
		{"TABLE t", dropKey + addKey + " DEFERRABLE", "f"},
		{"TABLE t", dropKey + "ALTER TABLE t REPLICA IDENTITY FULL; " + addKey, "f"},
		{"TABLE t", "ALTER TABLE t DROP id", "f"},
		{"TABLE t", "DROP DOMAIN code CASCADE", "f"},
		{"TABLE t", "ALTER TABLE t REPLICA IDENTITY NOTHING", "f"},
		{"TABLE t", useIndex + "DROP INDEX t_u", "f"},
		{"TABLE t", useIndex + "DROP INDEX CONCURRENTLY t_u", "f"},
		{"TABLE t", "ALTER TABLE t ALTER id TYPE bigint; CREATE TEMP TABLE scratch ()", "d"},
		{"TABLE t WITH (publish = 'insert')", dropKey, "d"},
		{"TABLE t", "BEGIN ISOLATION LEVEL REPEATABLE READ; " + useIndex + "DROP INDEX t_u; COMMIT", "f"},
		{"TABLE t", "DO $$BEGIN CREATE UNIQUE INDEX i ON t (u);ALTER TABLE t REPLICA IDENTITY USING INDEX i;DROP INDEX i;END$$", "f"},
		{"TABLE t", dropKey + "ALTER TABLE t ADD PRIMARY KEY USING INDEX t_u", "d"},
		{"TABLE t", "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (u)", "d"},
		{"TABLE tree", dropKey, "d"},
		{"TABLE tree", "BEGIN; " + dropKey + "RESET ROLE; ALTER PUBLICATION " + publication + " ADD TABLE t; COMMIT", "f"},
		{"TABLE tree", "ALTER TABLE tree ADD PRIMARY KEY (id); CREATE TABLE leaf PARTITION OF tree DEFAULT; " +
			"ALTER TABLE tree DROP CONSTRAINT tree_pkey", "d"},
		{"TABLE tree", "CREATE TABLE mid (LIKE tree) PARTITION BY LIST (u); CREATE TABLE leaf PARTITION OF mid DEFAULT; " +
			"ALTER TABLE tree ATTACH PARTITION mid DEFAULT", "d"},
		{"TABLE tree", "DROP TABLE t;CREATE TABLE t PARTITION OF tree DEFAULT; ALTER TABLE tree ADD PRIMARY KEY (id)", "d"},
		{"ALL TABLES", "CREATE TABLE child (PRIMARY KEY (id)) INHERITS (t); ALTER TABLE t DROP id", "f"},
		{"ALL TABLES", "ALTER TABLE t SET UNLOGGED; " + dropKey + "ALTER TABLE t SET LOGGED", "f"},
		{"ALL TABLES", "SELECT 1 AS v INTO fresh; DELETE FROM fresh", "d"},
		{"ALL TABLES", "RESET ROLE; CREATE SCHEMA s CREATE TABLE a (); DELETE FROM s.a; DROP SCHEMA s CASCADE", "d"},
		{"TABLE tree", "CREATE TABLE leaf PARTITION OF tree DEFAULT", "d"},
		{"TABLE tree", "CREATE TABLE leaf (LIKE tree); ALTER TABLE tree ATTACH PARTITION leaf DEFAULT", "d"},
		{"ALL TABLES", "CREATE TABLE fresh AS SELECT 1 AS v; DELETE FROM fresh", "d"},
		{"ALL TABLES", "CREATE FUNCTION ddl() RETURNS int LANGUAGE sql AS 'DROP INDEX IF EXISTS app.t_u;SELECT 1'; " +
			"CREATE MATERIALIZED VIEW m AS SELECT ddl(); REFRESH MATERIALIZED VIEW m", "d"},
	}
	if g.Major >= 15 {
		cases = append(cases, migration{"TABLES IN SCHEMA app", dropKey, "f"},
			migration{"TABLES IN SCHEMA app", "CREATE TABLE public.a (); ALTER TABLE public.a SET SCHEMA app; DELETE FROM a", "d"},
			migration{"TABLE t WHERE (u > 0)", useIndex + "ALTER TABLE t REPLICA IDENTITY DEFAULT", "f"},
			migration{"TABLE t (id, v)", "ALTER TABLE t ADD w int", "d"})
	}
	for _, c := range cases {
		t.Log(c)
		exec(tables + "; CREATE PUBLICATION " + publication + " FOR " + c.publishes + "; SET ROLE pg_database_owner")
		for statement := range strings.SplitSeq(c.statements, "; ") {
			exec(statement + ";")
			exec("UPDATE t SET v = 1; DELETE FROM t; DELETE FROM tree")
		}
		var identity string
		err := conn.QueryRow(t.Context(), "SELECT relreplident::text FROM pg_class WHERE oid = to_regclass('t')").Scan(&identity)
		if err != nil || identity != c.identity || warnings != nil {
			t.Fatalf("identity %q, error %v, warnings %q", identity, err, warnings)
		}
		exec("RESET ROLE; DROP PUBLICATION " + publication + "; DROP SCHEMA app CASCADE")
	}

	exec(tables + "; CREATE PUBLICATION " + publication + " FOR TABLE t")
	other := connect(t, pg)
	other.exec("BEGIN; LOCK pg_publication")
	if exec(dropKey); len(warnings) != 1 {
		t.Errorf("an error in the guard gave the warnings %q", warnings)
	}
	other.exec("ROLLBACK")

	// t has no identity now. A statement with a weak lock must not get a strong one.
	exec("ALTER TABLE t ALTER v SET STATISTICS 10")
	if got := pg.Value("SELECT relreplident::text FROM pg_class WHERE oid = 'app.t'::regclass"); got != "d" {
		t.Errorf("a table that was not locked has the identity %q", got)
	}

	expectState(true, true)
	exec("ALTER EVENT TRIGGER " + quoting.SQLName(g.Name()) + " DISABLE")
	expectState(true, false)
	exec(g.CreateSQL())
	expectState(true, true)
	exec(g.DropSQL())
	expectState(false, false)
}

// A second connector has the current guard all the time. Its publication has the longest possible name.
func TestTheGuardOfAnEarlierReleaseWorksUntilItIsReplaced(t *testing.T) {
	earlier, err := os.ReadFile("testdata/0.7.0.sql")
	if err != nil {
		t.Fatal(err)
	}
	pg := harness.Postgres(t)
	s, g, other := connect(t, pg), Guard{Publication: "p", Major: pg.Server.Version()}, Guard{Publication: strings.Repeat("a", 63), Major: pg.Server.Version()}
	s.exec(tables, "CREATE PUBLICATION p FOR TABLE t", "CREATE PUBLICATION "+other.Publication, other.CreateSQL())
	for i, install := range []string{string(earlier), g.CreateSQL()} {
		s.exec(install, dropKey, "DELETE FROM t", addKey)
		if s.number("SELECT count(*) FROM pg_class WHERE oid = 't'::regclass AND relreplident = 'd'") != 1 {
			t.Errorf("guard %d: the table has not returned to its key", i)
		}
		if exists, current, err := g.Installed(t.Context(), s.conn); err != nil || !exists || current != (i == 1) {
			t.Errorf("guard %d exists: %t, current: %t, error: %v", i, exists, current, err)
		}
	}
	s.exec(useIndex, "DROP INDEX t_u", "DELETE FROM t", g.DropSQL(), other.DropSQL(), "DROP SCHEMA walrelay_admin")
}

func TestANewGeneratedColumnIsRejectedOnlyIfWritesWouldFail(t *testing.T) {
	pg := harness.Postgres(t)
	if pg.Server.Version() < 18 {
		t.Skip("before PostgreSQL 18, generated columns work with every identity")
	}
	const (
		full    = "ALTER TABLE t REPLICA IDENTITY FULL;"
		virtual = " ADD g int GENERATED ALWAYS AS (v * 2)"
		theirs  = "CREATE PUBLICATION theirs FOR ALL TABLES;"
	)
	s := connect(t, pg)
	s.exec(tables, "ALTER TABLE tree ADD PRIMARY KEY (id)", "CREATE TABLE leaf PARTITION OF tree DEFAULT",
		"CREATE PUBLICATION p FOR TABLE t, tree WITH (publish_generated_columns = stored)",
		Guard{Publication: "p", Major: pg.Server.Version()}.CreateSQL())
	const keyedRoot = "ALTER TABLE tree REPLICA IDENTITY DEFAULT;"
	for _, c := range []struct {
		migration string
		rejected  bool
	}{
		{full + "ALTER TABLE t" + virtual, true},
		{full + theirs + "ALTER TABLE t" + virtual + " STORED", true},
		{keyedRoot + "ALTER TABLE leaf REPLICA IDENTITY FULL; ALTER TABLE tree" + virtual, true},
		{keyedRoot + "ALTER TABLE tree" + virtual, false},
		{full + "ALTER TABLE t" + virtual + " STORED", false},
		{theirs + "ALTER TABLE t" + virtual + ";" + dropKey + addKey, false},
	} {
		_, err := s.conn.Exec(t.Context(), "BEGIN;"+c.migration+"; UPDATE t SET v = 1; DELETE FROM tree")
		byGuard := err != nil && strings.Contains(err.Error(), "walrelay guard: generated column g")
		if (err != nil) != c.rejected || byGuard != c.rejected {
			t.Errorf("%+v: %v", c, err)
		}
		s.exec("ROLLBACK")
	}
}
