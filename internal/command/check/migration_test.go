package check

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// sqlStart runs a statement in place of the survey that follows the migration.
type sqlStart struct {
	Start
	sql string
}

func (s sqlStart) Tables(ctx context.Context, conn *replication.Conn, _ replication.Facts) (p survey.Preview, err error) {
	if conn.PgConn().TxStatus() == 'T' {
		_, err = conn.Exec(ctx, s.sql)
	}
	return p, err
}

func TestATrialNamesTheTrueCause(t *testing.T) {
	pg := harness.Postgres(t, harness.Major(max(15, harness.DefaultMajor(t))))
	pg.Exec(`CREATE TABLE books (id int PRIMARY KEY, publication date, price int);
CREATE VIEW recent AS SELECT publication FROM books; INSERT INTO books VALUES (1, '2020-01-01'), (2, '2020-01-01');
CREATE PUBLICATION shop FOR TABLE books WHERE (price > 0) WITH (publish = insert)`)
	var facts replication.Facts
	facts.Database.Name, facts.Database.Role.Name = pg.Name, pg.Value("SELECT current_user")
	const statement, filter = "correct the statement", "first change the row filter"
	for _, c := range []struct{ migration, inspection, want string }{
		{migration: "ALTER TABLE books DROP publication", want: statement},
		{migration: "ALTER TABLE books ADD UNIQUE (publication)", want: statement},
		{migration: "ALTER TABLE books DROP price", want: filter},
		{migration: "ALTER TABLE books RENAME TO titles; ALTER TABLE titles ALTER price TYPE bigint", want: filter},
		{migration: "ALTER TABLE books ADD a int", inspection: "SELECT pg_sleep(1.1)", want: "does not stop the capture"},
		{migration: "ALTER TABLE books ADD a int", inspection: "SELECT pg_sleep(600)", want: "could not be inspected"},
	} {
		m := Migration{SQL: c.migration, Connect: replication.NewConnector(pg.DSN(), "test"), Timeout: time.Second}
		found := m.check(t.Context(), Options{Start: sqlStart{sql: c.inspection}, Polling: true}, facts, &cluster{})
		if len(found) != 1 || !strings.Contains(found[0].Message, c.want) {
			t.Errorf("%+v: got %+v", c, found)
		}
	}
}

func TestATrialThatCannotLookForTheCauseSaysSo(t *testing.T) {
	conn, err := replication.NewConnector(harness.Postgres(t).DSN(), "test")(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := conn.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := (&trial{conn: conn}).explain(t.Context(), "line 1", &pgconn.PgError{Code: "2BP01"})
	if !strings.Contains(got.Error(), "is not known (conn closed)") {
		t.Errorf("got %v", got)
	}
}

// allTables selects every table.
type allTables struct{ Start }

func (allTables) Tables(ctx context.Context, conn *replication.Conn, _ replication.Facts) (survey.Preview, error) {
	all := func(string, string) bool { return true }
	s := survey.New(survey.Options{
		Publications: replication.PlanOptions{Publication: "p", Match: all},
		Router:       router.Options{Tables: all, TableTopic: func(_, table string) string { return table }},
	})
	v, err := s.Run(ctx, survey.Input{Conn: conn, AllReasons: true, Migrated: conn.PgConn().TxStatus() == 'T'})
	if err != nil {
		return survey.Preview{}, err
	}
	return s.Preview(ctx, v)
}

func TestATrialWarnsOfTheSecretsThatItAdds(t *testing.T) {
	pg := harness.Postgres(t)
	pg.Exec("CREATE TABLE users (id int PRIMARY KEY, name text); CREATE TABLE old (id int PRIMARY KEY, password text)")
	var facts replication.Facts
	facts.Database.Name, facts.Database.Role.Name = pg.Name, pg.Value("SELECT current_user")
	m := Migration{
		SQL:     "ALTER TABLE users ADD api_key text; CREATE TABLE cards (id int PRIMARY KEY, card_number text)",
		Connect: replication.NewConnector(pg.DSN(), "test"), Timeout: time.Minute,
	}
	var got []string
	for _, f := range m.check(t.Context(), Options{Start: allTables{}}, facts, &cluster{}) {
		if entry, _, ok := strings.Cut(f.Remedy, " to hide"); ok && f.Area == areaMigration {
			got = append(got, strings.TrimPrefix(entry, "under source.columns, add "))
		}
	}
	want := []string{
		"public.cards: {exclude: [card_number], gone: [card_number]}", "public.users: {exclude: [api_key], gone: [api_key]}",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
