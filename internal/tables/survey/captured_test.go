package survey

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// In each case public.t is captured with the row filter v > 0, until a statement or another configuration gets in its
// way. The outcomes are those at a start, and beside the stream.
func TestWhatBecomesOfACapturedTable(t *testing.T) {
	const (
		refused, blocked, captured = "refused", "blocked", "captured"
		published, unpublished     = "set aside, published", "set aside, unpublished"
	)
	keys := func(column string) func(*Options) {
		return func(o *Options) { o.Router.Keys = map[string][]string{"public.t": {column}} }
	}
	filter := func(text string) func(*Options) { return func(o *Options) { o.Publications.Rows["public.t"] = text } }
	selects := func(entries ...Entry) func(*Options) {
		return func(o *Options) {
			o.Entries, o.Publications.Match = entries, func(string, string) bool { return false }
		}
	}
	misspelled, excluded := entryOfText("public.tt"), entryOfText("public.t")
	excluded.Excludes = true
	pg := harness.Postgres(t, harness.Major(max(15, harness.DefaultMajor(t))))
	for _, tt := range []struct {
		name, sql      string
		configure      func(*Options)
		denied, left   bool
		start, running string
	}{
		{name: "its topic is denied", denied: true, start: blocked, running: blocked},
		{name: "and it was set aside before", denied: true, left: true, start: published},
		{name: "a wrong key", configure: keys("idd"), start: refused},
		{name: "and it was set aside before", configure: keys("idd"), left: true, start: published},
		{name: "a wrong hidden column", start: refused, configure: func(o *Options) {
			o.Router.Columns = map[string]router.ColumnOptions{"public.t": {Exclude: []string{"emial"}}}
		}},
		{name: "a wrong filter", configure: filter("w > 0"), start: refused},
		{name: "a wrong name", configure: selects(misspelled), start: refused},
		{name: "a wrong name beside its exclusion", configure: selects(misspelled, excluded), start: "not selected"},
		{name: "its key is renamed", sql: "RENAME id TO k", configure: keys("id"), start: refused, running: published},
		{name: "its filter's column is renamed", sql: "RENAME v TO w", start: captured, running: captured},
		{name: "its filter makes writes fail", sql: "REPLICA IDENTITY DEFAULT", start: unpublished, running: unpublished},
		{name: "it loses its identity", sql: "REPLICA IDENTITY NOTHING", start: unpublished, running: unpublished},
	} {
		pg.Exec(`DROP PUBLICATION IF EXISTS p; DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, v int);
			ALTER TABLE t REPLICA IDENTITY FULL; CREATE PUBLICATION p FOR TABLE t WHERE (v > 0)`)
		in := capturedInput(t, pg, tt.left)
		all := func(string, string) bool { return true }
		o := Options{
			Publications: replication.PlanOptions{Publication: "p", Match: all, Rows: map[string]string{"public.t": "v > 0"}},
			Router:       router.Options{Tables: all, TableTopic: func(_, table string) string { return table }},
		}
		if tt.configure != nil {
			tt.configure(&o)
		}
		running := New(o)
		if tt.running != "" {
			if got := outcome(t, running, in); got != captured {
				t.Fatalf("%s: at first %s", tt.name, got)
			}
		}
		if tt.sql != "" {
			pg.Exec("ALTER TABLE t " + tt.sql)
		}
		if tt.denied {
			in.CheckTopics = func(context.Context, []string) map[string]error {
				return map[string]error{"t": &checkpoint.Refusal{What: "denied"}}
			}
		}
		if got := outcome(t, New(o), in); got != tt.start {
			t.Errorf("%s, at a start: %s, want %s", tt.name, got, tt.start)
		}
		if in.Streaming = true; tt.running != "" {
			if got := outcome(t, running, in); got != tt.running {
				t.Errorf("%s, beside the stream: %s, want %s", tt.name, got, tt.running)
			}
		}
	}
}

// capturedInput returns the input of a start after public.t was captured.
func capturedInput(t *testing.T, pg *harness.PG, left bool) Input {
	conn, err := replication.NewConnector(pg.DSN(), "test")(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	oid, err := strconv.ParseUint(pg.Value("SELECT 't'::regclass::oid"), 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	member := checkpoint.Member{OID: uint32(oid)}
	if left {
		member.Left = &checkpoint.CatalogPoll{}
	}
	return Input{Conn: conn, PublicationFound: true, Checkpoint: checkpoint.Checkpoint{
		Position: checkpoint.Beginning(1), Members: map[string]checkpoint.Member{"public.t": member},
		Bindings: &checkpoint.Bindings{Filters: map[string]string{"public.t": filterHash("v > 0")}},
	}}
}

// outcome surveys the only table, as a session or its monitor does.
func outcome(t *testing.T, s *Surveyor, in Input) string {
	t.Helper()
	v, err := s.Run(t.Context(), in)
	if err == nil && !in.Streaming {
		err = s.VerifyStart(t.Context(), v)
	}
	if checkpoint.IsRefusal(err) && strings.Contains(err.Error(), "its changes would be dropped") {
		return "refused"
	} else if err != nil {
		t.Fatal(err)
	}
	list := NewSetAsideList(func(int) {}, zerolog.Nop())
	if list.Hold = time.Hour; errors.Is(list.SetSurveyed(v.SetAside), ErrHeld) {
		return "held"
	}
	p, _, err := s.Plan(t.Context(), v)
	if err != nil {
		t.Fatal(err)
	}
	if len(p.All) == 1 && !strings.Contains(p.Rows["public.t"], "> 0") {
		t.Errorf("published with the row filter %q", p.Rows["public.t"])
	}
	if list.BlockedTopics()["t"] != nil && len(list.List()) == 0 && len(p.All) == 1 {
		return "blocked"
	}
	return [2][2]string{
		{"not selected", "captured"}, {"set aside, unpublished", "set aside, published"},
	}[len(v.SetAside)][len(p.All)]
}

func TestAnInvalidFilterDoesNotAbortTheTrialOfAMigration(t *testing.T) {
	pg := harness.Postgres(t, harness.Major(max(15, harness.DefaultMajor(t))))
	pg.Exec(`CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t WHERE (id > 0)`)
	in := capturedInput(t, pg, false)
	if _, err := in.Conn.Exec(t.Context(), "BEGIN READ WRITE; ALTER TABLE t RENAME id TO k"); err != nil {
		t.Fatal(err)
	}
	all := func(string, string) bool { return true }
	v, err := New(Options{
		Publications: replication.PlanOptions{Publication: "p", Match: all, Rows: map[string]string{"public.t": "id > 0"}},
		Router:       router.Options{Tables: all, TableTopic: func(_, table string) string { return table }},
	}).Run(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(v.SetAside); !strings.Contains(got, "(k > 0)") {
		t.Errorf("the finding lacks the published filter: %s", got)
	}
}

func TestAFilterThatSomebodyElseHasPublishedIsNotKept(t *testing.T) {
	pg := harness.Postgres(t, harness.Major(max(15, harness.DefaultMajor(t))), harness.Dedicated())
	pg.Exec(`CREATE ROLE relay`) // it may not create the publication that tries a filter
	all := func(string, string) bool { return true }
	o := Options{
		Publications: replication.PlanOptions{Publication: "p", Match: all, Rows: map[string]string{"public.t": "v > 0"}},
		Router:       router.Options{Tables: all, TableTopic: func(_, table string) string { return table }},
	}
	for _, owner := range []string{"CURRENT_USER", "relay"} {
		pg.Exec(`DROP PUBLICATION IF EXISTS p; DROP TABLE IF EXISTS t; CREATE TABLE t (v int PRIMARY KEY);
			CREATE PUBLICATION p FOR TABLE t WHERE (v > 0); ALTER PUBLICATION p OWNER TO relay;
			GRANT SELECT ON t TO relay; ALTER TABLE t OWNER TO ` + owner)
		in, running := capturedInput(t, pg, false), New(o)
		if _, err := in.Conn.Exec(t.Context(), "SET ROLE relay"); err != nil {
			t.Fatal(err)
		}
		if got := outcome(t, running, in); got != "captured" {
			t.Fatalf("owned by %s, at first: %s", owner, got)
		}
		pg.Exec(`ALTER PUBLICATION p SET TABLE t WHERE (v > -5)`)
		if got := outcome(t, New(o), in); got != "refused" {
			t.Errorf("owned by %s, at a start: %s", owner, got)
		}
		in.Streaming = true
		if got := outcome(t, running, in); got != "set aside, unpublished" {
			t.Errorf("owned by %s, beside the stream: %s", owner, got)
		}
	}
}
