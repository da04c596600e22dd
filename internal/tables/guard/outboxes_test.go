package guard

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestANewOutboxIsPublishedInsideItsMigration(t *testing.T) {
	pg := harness.Postgres(t)
	g := Guard{Publication: "p", Major: harness.DefaultMajor(t), Role: "pg_monitor", Outboxes: []Outbox{
		{Table: "t_*.box", Reads: true, After: "delete"},
		{Table: "t_1.box", After: "keep"},
		{Table: "public.m_*", Reads: true, After: "mark"},
		{Table: `public.o'd$$ {role}`, Reads: true, After: "mark", Mark: "se'nt"},
	}}
	odd := quoting.SQLName(`o'd$$ {role}`)
	pg.Exec(`CREATE PUBLICATION p; CREATE PUBLICATION p_insert WITH (publish = 'insert');
		CREATE SCHEMA t_1 AUTHORIZATION pg_database_owner; CREATE SCHEMA t_2`)
	pg.Exec(g.CreateSQL())
	for _, c := range []struct{ migration, table, want string }{
		{"CREATE TABLE other (id int)", "other", "{}"},
		{"SET LOCAL ROLE pg_database_owner; CREATE TABLE t_1.box (id int)", "t_1.box", "{p_insert}"},
		{"CREATE TABLE t_2.box (id int) PARTITION BY LIST (id); ALTER TABLE t_2.box ADD PRIMARY KEY (id)", "t_2.box",
			"{p} SELECT DELETE"},
		{"CREATE SCHEMA next CREATE TABLE box (id int); ALTER SCHEMA next RENAME TO t_3", "t_3.box",
			"{p_insert} SELECT DELETE"},
		{`SET LOCAL session_replication_role = replica; ALTER TABLE other ADD "se'nt" bool;
			ALTER TABLE other RENAME TO ` + odd, odd, "{p_insert} SELECT UPDATE"},
		{"CREATE TABLE m_1 (id int); CREATE TABLE m_2 (id int, sent date)", "m_1", "{p_insert} SELECT"},
		{"ALTER TABLE m_1 ADD published_at timestamptz", "m_1", "{p_insert} SELECT UPDATE"},
		{"ALTER TABLE m_2 RENAME sent TO published_at", "m_2", "{p_insert} SELECT UPDATE"},
	} {
		pg.Exec("BEGIN; " + c.migration + "; COMMIT")
		got := pg.Value(`SELECT concat_ws(' ',
			ARRAY(SELECT pubname FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid WHERE prrelid = t),
			CASE WHEN has_table_privilege('pg_monitor', t, 'SELECT') THEN 'SELECT' END,
			CASE WHEN has_table_privilege('pg_monitor', t, 'DELETE') THEN 'DELETE' END,
			CASE WHEN has_any_column_privilege('pg_monitor', t, 'UPDATE') THEN 'UPDATE' END)
			FROM to_regclass(` + quoting.SQLString(c.table) + ") t")
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.migration, got, c.want)
		}
	}
}

func TestAMigrationNeitherLosesNorRepeatsEvents(t *testing.T) {
	pg := harness.Postgres(t)
	g := Guard{Publication: "p", Major: harness.DefaultMajor(t), Outboxes: []Outbox{
		{Table: "public.t_*", After: "keep"}, {Table: "public.box", After: "delete"},
	}}
	pg.Exec(`CREATE PUBLICATION p; CREATE PUBLICATION p_insert WITH (publish = 'insert');
		CREATE PROCEDURE published(t regclass, want bool) LANGUAGE plpgsql AS
		'BEGIN ASSERT EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = t) = want; END'`)
	pg.Exec(g.CreateSQL())
	pg.Exec("CREATE TABLE box (id int); CREATE TABLE t_1 (id int)")
	pg.Exec("INSERT INTO box VALUES (1)")
	const (
		replace = "DROP TABLE box; CREATE TABLE box (id int);"
		event   = "INSERT INTO box VALUES (2); DELETE FROM box"
	)
	conn, err := pgx.Connect(t.Context(), pg.DSN())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	for _, c := range []struct{ migration, failure string }{
		{"CREATE TABLE t_2 (id int); CREATE TABLE t_3 (id int); CALL published('t_3', true)", ""},
		{"DROP TABLE t_2; CREATE TABLE t_2 (id int); CALL published('t_2', false); INSERT INTO t_2 VALUES (1)", ""},
		{"ALTER TABLE t_1 RENAME TO old; CREATE TABLE t_1 (id int); CALL published('t_1', false)", ""},
		{"CREATE TABLE n AS TABLE box; DELETE FROM n; DROP TABLE t_3; ALTER TABLE n RENAME TO t_3", ""},
		{"CREATE TABLE n AS TABLE box; DROP TABLE box; ALTER TABLE n RENAME TO box", "sent twice"},
		{replace + event, "would be lost"},
		{`DROP TABLE box; CREATE TABLE box (id int) PARTITION BY LIST (id);
			CREATE TABLE rest PARTITION OF box DEFAULT;` + event, "would be lost"},
		{replace + "SET CONSTRAINTS ALL IMMEDIATE; CALL published('box', true);" + event, ""},
	} {
		_, err := conn.Exec(t.Context(), c.migration)
		if (err == nil) != (c.failure == "") || !strings.Contains(fmt.Sprint(err), c.failure) {
			t.Errorf("%s: got %v, want %q", c.migration, err, c.failure)
		}
	}
	pg.Exec("CALL published('t_1', true); CALL published('t_2', true); CALL published('t_3', true)")
}
