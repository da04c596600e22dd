package survey

import (
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestDDLDuringASurveySetsNoTableAside(t *testing.T) {
	hidden := router.ColumnOptions{Exclude: []string{"pw"}}
	for name, c := range map[string]struct {
		columns router.ColumnOptions
		ddl     string
		aside   int
	}{
		"hidden column renamed":   {hidden, "RENAME pw TO x", 0},
		"hidden column dropped":   {hidden, "DROP pw", 0},
		"included column renamed": {router.ColumnOptions{Include: []string{"id", "v"}}, "RENAME v TO x", 0},
		"name that never existed": {router.ColumnOptions{Exclude: []string{"typo"}}, "RENAME pw TO x", 1},
	} {
		t.Run(name, func(t *testing.T) {
			pg, ctx := harness.Postgres(t), t.Context()
			pg.Exec("CREATE TABLE users (id int PRIMARY KEY, v text, pw text)")
			conn, err := replication.NewConnector(pg.DSN(), "test")(ctx)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = conn.Close(ctx) }()
			all := func(string, string) bool { return true }
			s := New(Options{
				Publications: replication.PlanOptions{Publication: "p", Match: all},
				Router: router.Options{
					Tables: all, TableTopic: func(_, table string) string { return table },
					Columns: map[string]router.ColumnOptions{"public.users": c.columns},
				},
			})
			first, err := s.Run(ctx, Input{Conn: conn})
			if err != nil {
				t.Fatal(err)
			}
			v := &Result{in: Input{Conn: conn, Topics: noTopics{}, Hidden: first.Columns}}
			if err := s.readCatalog(ctx, v, nil); err != nil {
				t.Fatal(err)
			}
			pg.Exec("ALTER TABLE users " + c.ddl)
			if found, err := s.checkConfigured(ctx, v); err != nil || len(found) != c.aside {
				t.Errorf("set aside: %v, %v; want %d tables", found, err, c.aside)
			}
		})
	}
}
