package guard

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestANewOutboxIsPublishedInsideItsMigration(t *testing.T) {
	pg := harness.Postgres(t)
	g := Guard{Publication: "p", Major: harness.DefaultMajor(t), Role: "pg_monitor", Outboxes: []Outbox{
		{Table: "t_*.box", Reads: true, After: "delete"},
		{Table: "t_1.box", After: "keep"},
		{Table: `public.o'd$$ {role}`, Reads: true, After: "mark", Mark: "se'nt"},
	}}
	odd := quoting.SQLName(`o'd$$ {role}`)
	pg.Exec(`CREATE PUBLICATION p; CREATE PUBLICATION p_insert WITH (publish = 'insert');
		CREATE SCHEMA t_1 AUTHORIZATION pg_database_owner; CREATE SCHEMA t_2; CREATE TABLE seen (published bigint)`)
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

	replace := func(old string) string {
		pg.Exec(`BEGIN; ALTER TABLE t_1.box RENAME TO ` + old + `; CREATE TABLE t_1.box (id int); TRUNCATE seen;
			INSERT INTO seen SELECT count(*) FROM pg_publication_rel WHERE prrelid = 't_1.box'::regclass; COMMIT`)
		return pg.Value("TABLE seen")
	}
	pg.Exec("DROP TABLE t_2.box; INSERT INTO t_1.box VALUES (1); DELETE FROM t_1.box")
	pg.WaitValue("1", "SELECT pg_stat_get_tuples_deleted('t_1.box'::regclass)")
	if replace("emptied") != "1" {
		t.Error("the application deletes its events at once, but those of the migration would not be published")
	}
	pg.Exec("INSERT INTO t_1.box VALUES (1); ANALYZE t_1.box")
	if replace("filled") != "0" {
		t.Error("rows that the migration copies would become events again")
	}
}
