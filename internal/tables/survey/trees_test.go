package survey

import (
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
)

func TestRowsThatLiveElsewhereAreNamed(t *testing.T) {
	pg := harness.Postgres(t, harness.Major(max(15, harness.DefaultMajor(t))))
	pg.Exec(`CREATE SCHEMA chunks; CREATE TABLE metrics (id int PRIMARY KEY); CREATE TABLE chunks.c1 () INHERITS (metrics);
		CREATE FOREIGN DATA WRAPPER none; CREATE SERVER far FOREIGN DATA WRAPPER none;
		CREATE TABLE logs (line text) PARTITION BY LIST (line); ALTER TABLE logs REPLICA IDENTITY FULL;
		CREATE FOREIGN TABLE logs_far PARTITION OF logs DEFAULT SERVER far;
		CREATE TABLE pay (id int PRIMARY KEY, amount int) PARTITION BY LIST (id);
		CREATE TABLE pay_1 PARTITION OF pay FOR VALUES IN (1); CREATE TABLE pay_2 PARTITION OF pay FOR VALUES IN (2);
		ALTER TABLE pay DETACH PARTITION pay_2; CREATE PUBLICATION leaves FOR TABLE pay`)
	conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	for _, c := range []struct{ tables, existing, filter, planned, want string }{
		{tables: "public.metrics", planned: "metrics", want: `not captured: chunks.c1; set source.children: follow`},
		{tables: "public.metrics !chunks.*", planned: "metrics"},
		{tables: "public.logs", planned: "logs", want: "whose changes are not captured: public.logs_far"},
		{tables: "public.pay !public.pay_1", want: "excludes public.pay_1, which is a partition of public.pay"},
		{tables: "public.pay !public.pay_*", planned: "pay"},
		{tables: "public.pay !public.pay_*", existing: "leaves", want: "public.pay sends nothing"},
		{tables: "public.p* !public.pay", want: "looks like a copy or a partition of public.pay, whose rows"},
		{tables: "public.p* !public.pay public.pay_2", planned: "pay_2"},
		{tables: "public.p*", filter: "id > 0", planned: "pay", want: "a partition of public.pay, which has a row filter"},
	} {
		globs := config.Globs(strings.Fields(c.tables))
		o := Options{
			Publications: replication.PlanOptions{Publication: "p", Match: globs.Capture},
			Lineage:      lineage.Rules{Match: globs.Capture, Explicit: globs.Explicit, Publication: c.existing},
			Router:       router.Options{Tables: globs.Capture, TableTopic: func(_, table string) string { return table }},
		}
		for _, text := range globs {
			e := entryOfText(strings.TrimPrefix(text, "!"))
			e.Excludes = text[0] == '!'
			o.Entries = append(o.Entries, e)
			if e.Excludes && e.Exact != "" {
				o.Lineage.ExcludedNames = append(o.Lineage.ExcludedNames, e.Exact)
			}
		}
		if o.Existing = c.existing != ""; o.Existing {
			o.Publications.Publication = c.existing
		}
		if c.filter != "" {
			o.Publications.Rows, o.Lineage.Filtered = map[string]string{"public.pay": c.filter}, []string{"public.pay"}
		}
		s := New(o)
		v, err := s.Run(t.Context(), Input{Conn: conn})
		if err != nil {
			t.Fatal(err)
		}
		p, notes, err := s.Plan(t.Context(), v)
		var planned []string
		for _, table := range p.All {
			planned = append(planned, table.Name)
		}
		for _, a := range v.SetAside {
			notes = append(notes, problem.Problem{Text: a.Reason})
		}
		found := slices.ContainsFunc(notes, func(note problem.Problem) bool { return strings.Contains(note.Text, c.want) })
		if err != nil || strings.Join(planned, " ") != c.planned || found != (c.want != "") {
			t.Errorf("%s: publishes %q with %q, %v; want %q with %q", c.tables, planned, notes, err, c.planned, c.want)
		}
	}
}
