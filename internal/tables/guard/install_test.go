package guard

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

const objectsSQL = `SELECT (SELECT count(*) FROM pg_event_trigger) + count(*) FROM pg_namespace
WHERE nspname IN ('walrelay_admin', 'more')`

func TestTheGuardIsSkippedWithAWarningIfItCannotBeCreated(t *testing.T) {
	pg := harness.Postgres(t)
	g := Guard{Publication: "p", Major: pg.Server.Version()}
	pg.Exec("GRANT CREATE ON DATABASE " + pg.Name + " TO pg_database_owner")
	for _, limit := range []string{"SET LOCAL ROLE pg_database_owner", "SET TRANSACTION READ ONLY"} { // as on a standby
		var notices []string
		conn, err := replication.Connect(t.Context(), pg.DSN(), "test",
			replication.WithNotice(func(n *pgconn.Notice) { notices = append(notices, n.Message) }))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		s := session{t, conn}
		s.exec("BEGIN", limit, g.CreateSQL("CREATE SCHEMA more"), "SELECT 'the transaction goes on'", "COMMIT")
		if n := s.number(objectsSQL); n != 0 || len(notices) != 1 || !strings.Contains(notices[0], "is skipped") {
			t.Errorf("%s: %v objects are left, and the notices are %q", limit, n, notices)
		}
	}
}

func TestTheGuardRefusesASchemaOfALesserOwner(t *testing.T) {
	pg := harness.Postgres(t)
	s, g := connect(t, pg), Guard{Publication: "p", Major: pg.Server.Version()}
	s.exec("CREATE SCHEMA walrelay_admin AUTHORIZATION pg_database_owner")
	_, err := s.conn.Exec(t.Context(), g.CreateSQL())
	if err == nil || !strings.Contains(err.Error(), "fewer rights") || s.number(objectsSQL) != 1 {
		t.Fatalf("got the error %v, and %v objects", err, s.number(objectsSQL))
	}
	for _, c := range []struct {
		sql     string
		current bool
	}{
		{"ALTER SCHEMA walrelay_admin OWNER TO CURRENT_USER;" + g.CreateSQL(), true},
		{"ALTER SCHEMA walrelay_admin OWNER TO pg_database_owner", false},
	} {
		s.exec(c.sql)
		if _, current, err := g.Installed(t.Context(), s.conn); err != nil || current != c.current {
			t.Errorf("%.60s: current: %t, error: %v", c.sql, current, err)
		}
	}
}

func TestAHiddenGuardCanBeReplaced(t *testing.T) {
	pg := harness.Postgres(t)
	s, g := connect(t, pg), Guard{Publication: `o'd$$`, Major: pg.Server.Version(), Role: "postgres"}
	const membersSQL = `SELECT count(*) FROM pg_depend WHERE deptype = 'e' AND objid >= 16384`
	for _, c := range []struct {
		outboxes []Outbox
		members  float64 // the schema, the functions and the event triggers
	}{{nil, 5}, {nil, 5}, {[]Outbox{{Table: "public.outbox"}}, 8}, {nil, 5}} {
		g.Outboxes = c.outboxes
		if err := g.InstallHidden(t.Context(), s.conn); err != nil {
			t.Fatal(err)
		}
		if _, current, err := g.Installed(t.Context(), s.conn); err != nil || !current || s.number(membersSQL) != c.members {
			t.Errorf("%+v: current: %t, error: %v, %v members", c, current, err, s.number(membersSQL))
		}
	}
}
