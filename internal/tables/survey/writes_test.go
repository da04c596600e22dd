package survey

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// Another publication has a column list, with which FULL makes every UPDATE fail. An index does not.
func TestOnlyARemedyThatSetsFullIsTried(t *testing.T) {
	const misleading = "REPLICA IDENTITY FULL"
	pg, ctx := harness.Postgres(t), t.Context()
	if pg.Value("SELECT current_setting('server_version_num')::int < 150000") == "t" {
		t.Skip("column lists need PostgreSQL 15")
	}
	pg.Exec(`CREATE TABLE keyless (a int, b int, c int);
		CREATE TABLE keyed (a int PRIMARY KEY, b int, c int);
		CREATE TABLE filtered (a int PRIMARY KEY, b int, c int);
		CREATE TABLE "REPLICA IDENTITY FULL" (a int NOT NULL UNIQUE, b int, c int);
		CREATE PUBLICATION other FOR TABLE keyless (a, b), keyed (a, b), filtered (a, b), "REPLICA IDENTITY FULL" (a, b)`)
	conn, err := replication.Connect(ctx, pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	all := func(string, string) bool { return true }
	v, err := New(Options{
		Publications: replication.PlanOptions{
			Publication: "p", Match: all, Rows: map[string]string{"public.filtered": "b > 0"},
		},
		Router: router.Options{
			Tables: all, TableTopic: func(_, table string) string { return router.SanitizeTopic(table) },
			Keys: map[string][]string{"public.keyed": {"b"}},
		},
	}).Run(ctx, Input{Conn: conn})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"public.keyless": "remove that obstacle", "public.keyed": "remove that obstacle",
		"public.filtered": "remove that obstacle", "public." + misleading: "USING INDEX",
	}
	for _, a := range v.SetAside {
		if !strings.Contains(a.Remedy, want[a.Table]) {
			t.Errorf("%s: the remedy is %q, want %q", a.Table, a.Remedy, want[a.Table])
		}
		delete(want, a.Table)
	}
	if len(want) > 0 {
		t.Errorf("not set aside: %v", want)
	}
}
