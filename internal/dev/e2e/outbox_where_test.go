package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
)

// The id is inside doc. The stream and the queries each evaluate where, and must agree on every row.
const sharedOutbox = `CREATE TABLE outbox (n int PRIMARY KEY, listener text, doc text, live bool DEFAULT true,
  payload text DEFAULT 'p', published_at timestamptz)`

func (c *scenario) sharedOutboxEntry(after string) yamlMap {
	return yamlMap{
		"table": "public.outbox", "topic": c.name + ".e", "after": after, "columns": yamlMap{"id": "doc->id"},
		"where": yamlMap{"listener": []string{`*.send('\\)?`, "!test*"}, "doc->to->kind": "kafka", "live": true},
	}
}

// insertShared inserts one event with the number n, and four rows that are no events.
func (c *scenario) insertShared(n int) {
	c.pg.Exec(fmt.Sprintf(`INSERT INTO outbox (n, listener, doc, live) VALUES
 (%[1]d+1, 'test.send(''\)é', '{"id":"x","to":{"kind":"kafka"}}', true), (%[1]d+2, NULL, '{not JSON', true),
 (%[1]d+3, 'a.send(''\)é', '{"id":"x","to":{"kind":"mail"},"note":"\u0000"}', true), (%[1]d+4, 'a.send(''\)é', '{"id":"x","to":{"kind":"kafka"}}', false),
 (%[1]d, 'a.send(''\)é', '{"id":"e%[1]d","to":{"kind":"kafka"}}', true)`, n))
}

func (c *scenario) expectShared(events, marked string) {
	c.t.Helper()
	var keys []string
	for _, r := range c.kafka.Committed(c.t, c.name+".e") {
		keys = append(keys, string(r.Key))
	}
	got := c.pg.Value("SELECT coalesce(string_agg(n::text, ' ' ORDER BY n), '') FROM outbox WHERE published_at IS NOT NULL")
	if strings.Join(keys, " ") != events || got != marked {
		c.t.Errorf("events %q and marked rows %q, want %q and %q", keys, got, events, marked)
	}
}

func TestRowsThatWhereLeavesOutAreNoEvents(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.allowDeadEvents()
	c.pg.Exec(sharedOutbox)
	entry := c.sharedOutboxEntry("mark")
	c.set(yamlMap{"outbox": []yamlMap{entry}, "snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"partitions": 1}})
	c.insertShared(10)
	c.catchUp()
	c.insertShared(20)
	c.pg.Exec(`INSERT INTO outbox (n, listener, doc, payload)
		SELECT 29, listener, replace(doc, 'e20', 'oversize'), repeat('x', 2000000) FROM outbox WHERE n = 20`)
	c.catchUp()
	c.expectShared("e10 e20", "10 20")
	c.expectCommand(3, "public.outbox: 1 DIFFERENCES", "verify", "--table", "public.outbox") // only the dead letter

	// The server resends rows that were left out. A wider where must not turn them into delivered rows.
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.Marking, 1))
	c.insertShared(30)
	c.waitKilled()
	where := entry["where"]
	delete(entry, "where")
	c.catchUp()
	c.expectShared("e10 e20 e30", "10 20 30")

	entry["where"] = where
	c.pg.Exec("UPDATE outbox SET published_at = now() WHERE n <> 29")
	c.clean(0, []string{"--older-than", "0s"}, "public.outbox: 3 rows deleted")
}

func TestPollingPassesRowsThatWhereLeavesOut(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec(sharedOutbox)
	c.setPolling(c.sharedOutboxEntry("mark")).set(yamlMap{"topics": yamlMap{"partitions": 1}, "admin": yamlMap{"listen": "127.0.0.1:0"}})
	c.insertShared(10)
	c.insertShared(20)
	c.catchUp()
	c.expectShared("e10 e20", "10 20")
	c.launch()
	harness.WaitFor(t, "a count", harness.DefaultTimeout, func() (bool, error) { return len(c.pollingStatus().Tables) > 0, nil })
	if n := c.pollingStatus().Tables[0].Pending; n != 0 {
		t.Errorf("%d rows count as pending", n)
	}
}

// No row may fail a query, and PostgreSQL must select the rows that the router does not leave out.
func TestWhereMeansTheSameInSQL(t *testing.T) {
	t.Parallel()
	pg := harness.Postgres(t)
	pg.Exec("CREATE TABLE docs (id text DEFAULT '1', payload text DEFAULT '', x text)")
	docs := []string{
		`{"k":"a"}`, ` { "n": [1.5e3, -0, true, {}], "k" : "\u0061" } `, `{"k":"b"}`, `{"k":"a\n\ud83d\ude00"}`, `{}`, `[]`, `null`,
		`{"k":{"0":"a"}}`, `{"k":["a"]}`, `{"k":"[\"a\"]"}`, `{"k":"[a"}`, `{"k":null}`, `["a"]`, `7`, ``, `{`, `{"k":"b"}}`,
		`{"k":01}`, `{"k":"b",}`, `{"k" "b"}`, `{"k":"\x"}`, `{"k":"\ud800"}`, "{\"k\":\"\n\"}", "{\"k\":\x02}",
		`{"k":"b","n":[1}}`, `{"k":"b","n":[1,"m":2]}`, `{"k":"b",2}`, `{"k":"b"},{"k":"b"}`, `{"k":"b","n":[[1],{"a":[]}]}`,
		`{"k":"b","n":{"a":[1}]}`, `{"k":"b","n":[[1]}`, `{"k":"b"}]`, `{"k":"b","n":[1][2]}`, `{"k":"b";"n":1}`,
	}
	// Depth must cost no more than length, and end where it does for Go.
	pg.Exec("SET statement_timeout = '20s'")
	for _, depth := range []int{9_999, 10_000, 50_000} {
		docs = append(docs, `{"k":"b","n":`+strings.Repeat("[", depth)+strings.Repeat("]", depth)+"}",
			`{"k":"b","n":`+strings.Repeat(`{"n":`, depth)+"1"+strings.Repeat("}", depth+1))
	}
	for _, doc := range docs {
		pg.Exec("INSERT INTO docs (x) VALUES ($1)", doc)
	}
	rel := &replication.Relation{}
	for _, name := range []string{"id", "payload", "x"} {
		rel.Columns = append(rel.Columns, replication.Column{Name: name, TypeOID: pgtype.TextOID})
	}
	source, err := outbox.TableSource(rel, new(format.Encoder), func(oid uint32) (*format.Type, error) { return format.Builtin(oid), nil })
	if err != nil {
		t.Fatal(err)
	}
	for _, where := range []map[string][]string{{"x->k": {"a*"}}, {"x->k": {"!*"}}, {"x->k->0": {"a"}}, {"x": {`{*"?"}`, "!*b*"}}} {
		plan, err := outbox.Compile(source, &outbox.Options{Topic: "t", Where: where}, outbox.Env{ValidTopic: func(string) error { return nil }})
		if err != nil {
			t.Fatal(err)
		}
		rows := pg.Query("SELECT x, " + plan.Columns().Where + " FROM docs")
		if len(rows) != len(docs) {
			t.Fatalf("%d rows", len(rows))
		}
		for _, row := range rows {
			var ev outbox.Event
			text := replication.Value{Kind: replication.ValueText, Text: []byte(row[0])}
			err := plan.AppendEvent(&ev, new(outbox.Scratch), replication.Tuple{text, text, text})
			if selected := row[1] == "t"; selected == ev.LeftOut {
				t.Errorf("%v on %.80q: selected %t, left out %t (%v)", where, row[0], selected, ev.LeftOut, err)
			}
		}
	}
}

// A trigger can serve any layout, and then no table is captured.
func TestAConnectorWithOnlyMessagesNeedsNoTable(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.config["source"] = yamlMap{"dsn": c.pg.DSN(), "tables": []string{}}
	c.set(yamlMap{"outbox": []yamlMap{{"message-prefix": "outbox"}}})
	if code, stdout, _ := c.command("check"); code != 0 || strings.Contains(stdout, "no table") {
		t.Errorf("check exits %d: %s", code, stdout)
	}
	c.catchUp()
	c.expectNoWarnings()
	c.pg.Exec(c.emit(true, "outbox", `{"id":"1","type":"`+c.name+`","payload":{}}`))
	c.set(yamlMap{"source": yamlMap{"tables": []string{"!*.*"}}}).catchUp()
	if n := len(c.kafka.Committed(t, c.eventTopic())); n != 1 {
		t.Errorf("%d events, want 1", n)
	}
}
