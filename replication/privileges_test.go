package replication

import (
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

// The statements suggested by an error are run as the role that it names, and the connector then starts. It never
// becomes a member of a superuser.
func TestTablesOfASuperuserNeedNoMembershipInIt(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		admin := mustConnect(t, s.dsn)
		role, dsn := s.mustRole(t, admin, "REPLICATION")
		mustExec(t, admin, "GRANT CREATE ON DATABASE "+s.db+" TO "+role, "CREATE TABLE a (id int PRIMARY KEY)", `CREATE TABLE "B b" (id int PRIMARY KEY)`)
		conn := mustConnect(t, dsn)
		opts := PlanOptions{Publication: "p", Match: anyTable, Owner: shopOwner}
		advice := func(pattern string) string {
			t.Helper()
			_, err := Sync(t.Context(), conn, mustPlan(t, conn, opts))
			if wantRefusal(t, err, "does not own"); err == nil || strings.Contains(err.Error(), "GRANT") {
				t.Fatalf("%v; want a refusal without GRANT", err)
			}
			sql := regexp.MustCompile(pattern).FindString(err.Error())
			if sql == "" {
				t.Fatalf("%v has no statement like %s", err, pattern)
			}
			return sql
		}
		// The owner creates the publication before the first start, and it is used unchanged.
		mustExec(t, admin, advice(`CREATE PUBLICATION .* WITH \(.*?\)`))
		tables, err := Tables(t.Context(), conn)
		if err != nil {
			t.Fatal(err)
		}
		cover, err := Cover(t.Context(), conn, tables, opts)
		if err != nil || cover.Refusal() != nil {
			t.Errorf("the publication does not do: %v, %v", err, cover.Refusal())
		}
		mustExec(t, admin, "DROP PUBLICATION p")

		// Beside a connector that runs the table is added to its publication.
		opts.Match = func(string, string) bool { return false }
		mustSync(t, conn, opts)
		opts.Match = anyTable
		for range 2 {
			mustExec(t, admin, advice(`ALTER PUBLICATION .*? ADD TABLE ONLY ("[^"]*"\.?)+`))
		}
		if got := mustSync(t, conn, opts); !got.IsZero() || len(published(t, conn, "p")) != 2 {
			t.Errorf("changed %+v, published %v", got, published(t, conn, "p"))
		}
	})
}

// statement matches the SQL in a message, up to where the prose resumes.
var statement = regexp.MustCompile(`\b(?:ALTER|CREATE|GRANT|COMMENT ON) [A-Z]+ .*?(?:$|;|,? and then |, or |, then |, before |, walrelay | \(for | \(on a |, ALTER )`)

// runAdvice runs the statements of a refusal, all of them or, of several ways out, the first.
func runAdvice(t *testing.T, admin *pgx.Conn, err error, ways int) {
	t.Helper()
	if err == nil {
		t.Fatal("not refused")
	}
	text, n := err.Error(), 0
	for at := statement.FindStringIndex(text); at != nil && n < ways; at = statement.FindStringIndex(text) {
		sql := regexp.MustCompile(`(;|,? and then |, or |, then |, before |, walrelay | \(for | \(on a |, ALTER )$`).ReplaceAllString(text[at[0]:at[1]], "")
		mustExec(t, admin, sql)
		text, n = text[at[0]+len(sql):], n+1
	}
	if n == 0 {
		t.Fatalf("no statement in %q", err)
	}
}

// The SQL of refusals works as it is printed, and then they are over.
func TestStatementsOfRefusalsRun(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		admin := mustConnect(t, s.dsn)
		mustExec(t, admin, `CREATE TABLE "A a" (id int PRIMARY KEY)`, "CREATE TABLE events (id int PRIMARY KEY)", "CREATE TABLE other (id int)")
		opts := PlanOptions{Publication: `p "q"`, Outbox: []string{"public.events"}, Match: func(_, name string) bool { return name != "other" }}
		coverage := func() error {
			t.Helper()
			tables, err := Tables(t.Context(), admin)
			if err != nil {
				t.Fatal(err)
			}
			cover, err := Cover(t.Context(), admin, tables, opts)
			if err != nil {
				return err
			}
			return cover.Refusal()
		}
		for _, step := range []struct {
			name, setup string
			ways        int
		}{
			{"no publication", "SELECT", 1},
			{"a new table", "CREATE TABLE n (id int PRIMARY KEY)", 1},
			{"a new table without key", "CREATE TABLE k (id int); INSERT INTO k VALUES (1)", 2},
			{"no inserts", `ALTER PUBLICATION "p ""q""" SET (publish = 'delete')`, 1},
			{"an outbox by its leaves", `DROP TABLE events; CREATE TABLE events (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE e1 PARTITION OF events FOR VALUES IN (1);
				ALTER PUBLICATION "p ""q""" ADD TABLE events; ALTER PUBLICATION "p ""q""" SET (publish_via_partition_root = false)`, 1},
		} {
			mustExec(t, admin, step.setup)
			runAdvice(t, admin, coverage(), step.ways)
			if err := coverage(); err != nil {
				t.Errorf("%s: still refused: %v", step.name, err)
			}
		}
		mustExec(t, admin, "UPDATE k SET id = 2") // the application goes on

		role, dsn := s.mustRole(t, admin, "")
		conn := mustConnect(t, dsn)
		db, err := ReadDatabase(t.Context(), conn)
		if err != nil {
			t.Fatal(err)
		}
		runAdvice(t, admin, VerifyStart(Facts{Managed: true, Database: db, SlotName: "s"}), 1)
		_, err = Sync(t.Context(), conn, Plan{Publication: "m", InsertPublication: "m_insert"})
		runAdvice(t, admin, err, 1)
		if _, err = Sync(t.Context(), conn, Plan{Publication: "m", InsertPublication: "m_insert"}); err != nil {
			t.Errorf("%s may not create publications yet: %v", role, err)
		}
		mustExec(t, admin, "ALTER PUBLICATION m OWNER TO CURRENT_USER", "ALTER PUBLICATION m SET (publish = 'insert')")
		_, err = Sync(t.Context(), conn, Plan{Publication: "m", InsertPublication: "m_insert"})
		runAdvice(t, admin, err, 1)
		if _, err = Sync(t.Context(), conn, Plan{Publication: "m", InsertPublication: "m_insert"}); err != nil {
			t.Errorf("%s may not alter the publication yet: %v", role, err)
		}
	})
}

func TestATableThatWasDroppedSinceItWasListedIsNotMissing(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		conn := mustConnect(t, s.dsn)
		mustExec(t, conn, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE PUBLICATION p FOR ALL TABLES")
		tables, err := Tables(t.Context(), conn)
		if err != nil {
			t.Fatal(err)
		}
		mustExec(t, conn, "DROP TABLE t")
		opts := PlanOptions{Publication: "p", Match: func(_, _ string) bool { return true }}
		if cover, err := Cover(t.Context(), conn, tables, opts); err != nil || cover.Refusal() != nil {
			t.Errorf("%v, %v", err, cover.Refusal())
		}
	})
}

func TestTheStatementsForForeignTablesPublishNoFilteredRow(t *testing.T) {
	tables := []Table{
		{OID: 1, Schema: "s", Name: "plain"}, {OID: 2, Schema: "s", Name: "filtered"}, {OID: 3, Schema: "s", Name: "listed"},
	}
	main := target{name: "p", want: tables, have: Publication{Tables: []PublishedTable{{OID: 3}}}}
	got := addForeignSQL(Plan{Rows: map[string]string{"s.filtered": "id > 0"}}, []target{main}, tables)
	if want := addTableSQL("p", tables[0]); got != want {
		t.Errorf("statements %q, want %q", got, want)
	}
}
