package survey

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestAnEntryMayAwaitItsTable(t *testing.T) {
	pg := harness.Postgres(t)
	pg.Exec("CREATE TABLE users (id int PRIMARY KEY, phone text, city text)")
	conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	type entries = map[string]router.ColumnOptions
	exclude := func(names ...string) router.ColumnOptions { return router.ColumnOptions{Exclude: names} }
	for _, c := range []struct {
		name         string
		entries      entries
		refused      bool
		later, aside string
	}{
		{name: "misspelled table", entries: entries{"public.user": exclude("phone")}, refused: true},
		{name: "with a pattern", entries: entries{"public.user": exclude("ph*")}, refused: true},
		{name: "with a list", entries: entries{"public.user": {Include: []string{"id"}}}, refused: true},
		{name: "other pattern", entries: entries{"public.user": exclude("phone"), "*.*": exclude("city")}, refused: true},
		{name: "hidden anyway", entries: entries{"public.staff": exclude("phone"), "*.*": exclude("phone")}},
		{name: "own entry", entries: entries{"public.staff": exclude("phone"), "public.users": {Include: []string{"*"}}}},
		{name: "only some columns", entries: entries{"public.staff": exclude("phone", "wage")}},
		{name: "gone", entries: entries{"public.staff": {Exclude: []string{"phone"}, Gone: []string{"phone"}}}},
		{name: "it appears", entries: entries{"public.a": exclude("payee")}, later: "a"},
		{name: "another appears", entries: entries{"public.b": exclude("payee")}, later: "bs", aside: "public.bs"},
		{name: "misspelled column", entries: entries{"public.c": exclude("paye")}, later: "c", aside: "public.c"},
		{name: "first of a pattern", entries: entries{"public.d*": exclude("paye")}, later: "d", aside: "public.d"},
	} {
		t.Run(c.name, func(t *testing.T) {
			all := func(string, string) bool { return true }
			s := New(Options{
				Publications: replication.PlanOptions{Publication: "p", Match: all},
				Router: router.Options{
					Tables: all, TableTopic: func(_, table string) string { return table }, Columns: c.entries,
				},
			})
			v, err := s.Run(t.Context(), Input{Conn: conn})
			if err != nil {
				t.Fatal(err)
			}
			if err := s.VerifyStart(t.Context(), v); checkpoint.IsRefusal(err) != c.refused || !c.refused && err != nil {
				t.Fatalf("the start returns %v; want a refusal: %t", err, c.refused)
			}
			if c.later == "" {
				return
			}
			if _, err = s.Run(t.Context(), Input{Conn: conn, Streaming: true, Hidden: v.Columns}); err != nil {
				t.Fatal(err)
			}
			pg.Exec("CREATE TABLE " + c.later + " (id int PRIMARY KEY, payee text)")
			defer pg.Exec("DROP TABLE " + c.later)
			if v, err = s.Run(t.Context(), Input{Conn: conn}); err != nil { // the next session
				t.Fatal(err)
			}
			// Another process takes over. It captures the same tables.
			cp := checkpoint.Checkpoint{Position: checkpoint.Position{LSN: 1}, Members: map[string]checkpoint.Member{}}
			for _, table := range v.Selected {
				cp.Members[table.String()] = checkpoint.Member{OID: table.OID}
			}
			next := New(s.o)
			again, err := next.Run(t.Context(), Input{Conn: conn, Checkpoint: cp})
			if err == nil {
				err = next.VerifyStart(t.Context(), again)
			}
			if err != nil || len(again.SetAside) != len(v.SetAside) {
				t.Errorf("the next start differs: %v, %+v", err, again)
			}
			var aside []string
			for _, a := range v.SetAside {
				aside = append(aside, a.Table)
			}
			if strings.Join(aside, " ") != c.aside {
				t.Errorf("set aside: %v; want %q", v.SetAside, c.aside)
			}
		})
	}
}
