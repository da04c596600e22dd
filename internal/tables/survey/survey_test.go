package survey

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// A survey needs only a read-only connection: no slot, no publication, no checkpoint and no Kafka.
func TestASurveyRunsAloneAndOnlyReads(t *testing.T) {
	pg := harness.Postgres(t)
	pg.Exec(`
CREATE TABLE orders (id int PRIMARY KEY);
CREATE TABLE keyless (a int);
CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY)`)
	ctx := t.Context()
	conn, err := replication.NewConnector(pg.DSN(), "test")(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	if _, err := conn.Exec(ctx, "SET default_transaction_read_only = on"); err != nil {
		t.Fatal(err)
	}
	all := func(string, string) bool { return true }
	s := New(Options{
		Publications: replication.PlanOptions{Publication: "p", Match: all},
		Entries:      []Entry{entryOfText("public.*"), entryOfText("public.scratch")},
		Router:       router.Options{Tables: all, TableTopic: func(_, table string) string { return table }},
	})
	v, err := s.Run(ctx, Input{Conn: conn})
	if err != nil {
		t.Fatal(err)
	}
	if len(v.SetAside) != 2 || v.SetAside[0].Table != "public.keyless" || v.SetAside[1].Table != "public.scratch" {
		t.Errorf("set aside: %v", v.SetAside)
	}
	if p, _, err := s.Plan(ctx, v); err != nil || len(p.All) != 1 || p.All[0].Name != "orders" {
		t.Errorf("plan: %v, %v", p.All, err)
	}
	err = s.VerifyStart(ctx, v)
	if !checkpoint.IsRefusal(err) || !strings.Contains(err.Error(), "scratch") || strings.Contains(err.Error(), "keyless") {
		t.Errorf("want a refusal of the explicitly named table only: %v", err)
	}
}

func TestTheRemedyOfAKeylessTableIsComplete(t *testing.T) {
	pg := harness.Postgres(t)
	pg.Exec(`
CREATE TABLE indexed (a int NOT NULL UNIQUE);
CREATE TABLE compared (a int NOT NULL UNIQUE);
CREATE TABLE keyless_tree (a int) PARTITION BY HASH (a);
CREATE TABLE keyed_tree (a int PRIMARY KEY) PARTITION BY HASH (a);
ALTER TABLE keyless_tree REPLICA IDENTITY FULL;
ALTER TABLE keyed_tree REPLICA IDENTITY FULL`)
	ctx := t.Context()
	conn, err := replication.NewConnector(pg.DSN(), "test")(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	all := func(string, string) bool { return true }
	s := New(Options{
		Publications: replication.PlanOptions{Publication: "p", Match: all}, Logger: zerolog.Nop(),
		Router: router.Options{
			Tables: all, TableTopic: func(_, table string) string { return table },
			SkipUnchanged: map[string][]string{"public.compared": nil},
		},
	})
	survey := func(role string) *Result {
		if _, err := conn.Exec(ctx, "SET ROLE "+role); err != nil {
			t.Fatal(err)
		}
		v, err := s.Run(ctx, Input{Conn: conn, Role: role})
		if err != nil || len(v.SetAside) < 2 {
			t.Fatalf("%v, %v", v, err)
		}
		return v
	}
	aside := survey("pg_monitor").SetAside // it owns nothing
	for i, want := range []string{`"compared" REPLICA IDENTITY FULL; GRANT `, `USING INDEX "indexed_a_key"; GRANT `} {
		if remedy := aside[i].Remedy; !strings.Contains(remedy, want) || !strings.Contains(remedy, `"p" ADD TABLE`) {
			t.Errorf("the remedy is %s", remedy)
		}
	}

	// The risk of new partitions stays after that remedy, and raises a ticket.
	_, warnings, err := s.Plan(ctx, survey("NONE"))
	if err != nil || len(warnings) != 1 || warnings[0].Table() != "public.keyless_tree" || !warnings[0].MayBeAccepted() {
		t.Errorf("the warnings are %v, %v", warnings, err)
	}
}

// The parent of the second table appears between two passes of one survey.
func TestTablesThatBecomePartitionsDuringASurveyStay(t *testing.T) {
	pg := harness.Postgres(t)
	pg.Exec(`CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY);
CREATE PUBLICATION p FOR TABLE a, b WITH (publish_via_partition_root)`)
	ctx := t.Context()
	conn, err := replication.NewConnector(pg.DSN(), "test")(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	all := func(string, string) bool { return true }
	s := New(Options{
		Publications: replication.PlanOptions{Publication: "p", Match: all},
		Router:       router.Options{Tables: all, TableTopic: func(_, table string) string { return table }},
	})
	waiting := []string{"a", "b"}
	in := Input{Conn: conn, CheckTopics: func(context.Context, []string) map[string]error {
		if len(waiting) > 0 { // a parent without a key cannot be captured
			pg.Exec(strings.ReplaceAll(`CREATE TABLE all_@ (id int) PARTITION BY RANGE (id);
ALTER TABLE all_@ ATTACH PARTITION @ DEFAULT`, "@", waiting[0]))
			waiting = waiting[1:]
		}
		return nil
	}}
	for range 2 {
		v, err := s.Run(ctx, in)
		if err != nil {
			t.Fatal(err)
		}
		if len(v.Selected) != 2 || v.Selected[0].Name != "a" || v.Selected[1].Name != "b" {
			t.Errorf("selected: %v; set aside: %v", v.Selected, v.SetAside)
		}
	}
}
