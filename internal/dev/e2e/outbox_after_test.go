package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// newMarkingScenario creates a scenario whose outbox rows are marked or deleted. Events of the type "bad type" cannot
// be routed, and become dead letters after allowDeadEvents.
func newMarkingScenario(t *testing.T, schema string, outbox yamlMap) *scenario {
	t.Helper()
	c := newScenario(t)
	c.pg.Exec(schema)
	return c.setAfter(outbox)
}

func (c *scenario) setAfter(outbox yamlMap) *scenario {
	entry := yamlMap{"table": "public.outbox", "topic": "outbox.event.{event_type}"}
	mergeYAML(entry, outbox)
	return c.set(yamlMap{"outbox": []yamlMap{entry}})
}

// deliveredIDs returns the ids of the events in the topic, and checks that none is duplicated.
func (c *scenario) deliveredIDs() map[string]bool {
	c.t.Helper()
	ids := map[string]bool{}
	for _, r := range c.topic(c.deliveredLog(), c.eventTopic()) {
		id := r.Headers["id"]
		if ids[id] {
			c.t.Errorf("event %s was delivered twice", id)
		}
		ids[id] = true
	}
	return ids
}

// waitNone waits until no row matches a condition.
func (c *scenario) waitNone(what, condition string) {
	c.t.Helper()
	harness.WaitFor(c.t, what, harness.DefaultTimeout, func() (bool, error) {
		return c.pg.Value("SELECT count(*) FROM outbox WHERE "+condition) == "0", nil
	})
}

const afterBad = "event_type = 'bad type'"

func TestOutboxRowsAreMarkedInEachKindOfColumn(t *testing.T) {
	t.Parallel()
	const columns = "event_id uuid NOT NULL DEFAULT gen_random_uuid(), event_type text, payload jsonb"
	tables := map[string]struct{ columns, unmarked, marked string }{
		"by_time":           {"id bigserial PRIMARY KEY, published_at timestamptz, status text DEFAULT 'pending', " + columns, "published_at IS NULL", "published_at <= now() AND status = 'pending'"},
		"by_number":         {"id bigserial PRIMARY KEY, status smallint NOT NULL DEFAULT 0, " + columns, "status <> 1", "status = 1"},
		"by_text":           {"id bigserial PRIMARY KEY, status varchar(20) DEFAULT 'pending', " + columns, "status <> 'processed'", "status = 'processed'"},
		"by_enum":           {"id bigserial PRIMARY KEY, status outbox_status DEFAULT 'pending', " + columns, "status <> 'processed'", "status = 'processed'"},
		"with_two_part_key": {`region text DEFAULT 'e"u\', id bigserial, published_at timestamptz, PRIMARY KEY (region, id), ` + columns, "published_at IS NULL", "published_at IS NOT NULL"},
		"without_key":       {"id bigserial, published_at timestamptz, " + columns, "published_at IS NULL", "published_at IS NOT NULL"},
	}
	c := newScenario(t)
	c.allowDeadEvents()
	c.pg.Exec("CREATE TYPE outbox_status AS ENUM ('pending', 'processed')")
	var entries []yamlMap
	for table, tt := range tables {
		c.pg.Exec("CREATE TABLE " + table + " (" + tt.columns + ")")
		entry := yamlMap{"table": "public." + table, "topic": "{prefix}.{event_type}", "after": "mark"}
		if table == "by_number" {
			entry["published"] = markedWithOne
		}
		entries = append(entries, entry)
	}
	c.set(yamlMap{"outbox": entries}).start()
	for table := range tables {
		c.pg.Exec(fmt.Sprintf("INSERT INTO %s (event_type, payload) SELECT CASE WHEN g = 5 THEN 'bad type' ELSE '%[1]s' END, '{}' FROM generate_series(1, 10) g", table))
	}
	log := c.deliveredLog()
	for table, tt := range tables {
		count := "SELECT count(*) FROM " + table + " WHERE "
		c.pg.WaitValue("0", count+"("+tt.unmarked+") AND NOT "+afterBad)
		events, ids := c.topic(log, c.name+"."+table), map[string]bool{}
		for _, r := range events {
			ids[r.Headers["id"]] = true
		}
		if len(events) != 9 || len(ids) != 9 {
			t.Errorf("%s: %d events with %d ids, want 9", table, len(events), len(ids))
		}
		if got := c.pg.Value(count + tt.marked); got != "9" {
			t.Errorf("%s: %s rows are marked, want 9", table, got)
		}
		if got := c.pg.Value(count + afterBad + " AND " + tt.unmarked); got != "1" {
			t.Errorf("%s: the dead letter's row is marked", table)
		}
	}
}

func TestADeliveredOutboxRowIsDeleted(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "delete"})
	c.allowDeadEvents()
	c.start()
	c.pg.Exec(c.insertEvent("a", 1) + c.insertEvent("a", 2) + strings.Replace(c.insertEvent("a", 3), "'"+c.name+"'", "'bad type'", 1))
	c.exec(c.session(), "BEGIN;"+c.insertEvent("a", 4)+"DELETE FROM outbox WHERE aggregate_seq = 4; COMMIT")
	c.waitNone("what was delivered to be gone", "NOT "+afterBad)
	if n := len(c.deliveredIDs()); n != 3 {
		t.Errorf("%d events, want 3", n)
	}
	if got := c.pg.Value("SELECT string_agg(aggregate_seq::text, ',') FROM outbox"); got != "3" {
		t.Errorf("the table has %s, want the dead letter's row alone", got)
	}
	c.stop()
}

// afterBacklog fills the outbox before the first start. Every fifth row is already marked, and every seventh cannot
// be routed.
const afterBacklog = `INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload, published_at)
	SELECT gen_random_uuid(), 'old', g, CASE WHEN g %% 7 = 3 THEN 'bad type' ELSE '%s' END, '{}', CASE WHEN g %% 5 = 0 THEN timestamptz '2020-01-01' END
	  FROM generate_series(1, 3000) g`

// checkAfter waits until all delivered rows are marked or deleted, and checks that no other row is. all lists ids
// that must remain in the table unless they were delivered.
func (c *scenario) checkAfter(after string, all map[string]bool) {
	c.t.Helper()
	var ids map[string]bool
	condition := "published_at > timestamptz '2020-01-01'"
	ids = c.deliveredIDs()
	state := func() (marked, unmarked map[string]bool) {
		marked, unmarked = map[string]bool{}, map[string]bool{}
		for _, row := range c.pg.Query("SELECT event_id::text, coalesce(" + condition + ", false)::text FROM outbox") {
			if row[1] == "true" {
				marked[row[0]] = true
			} else {
				unmarked[row[0]] = true
			}
		}
		return marked, unmarked
	}
	markedBefore := map[string]bool{}
	for _, row := range c.pg.Query("SELECT event_id FROM outbox WHERE published_at = timestamptz '2020-01-01'") {
		markedBefore[row[0]] = true
	}
	left := 0
	harness.WaitFor(c.t, "every delivered row to be dealt with", harness.DefaultTimeout, func() (bool, error) {
		_, unmarked := state()
		left = 0
		for id := range unmarked {
			if ids[id] && (after == "delete" || !markedBefore[id]) {
				left++
			}
		}
		return left == 0, nil
	})
	marked, unmarked := state()
	for id := range marked {
		if !ids[id] {
			c.t.Errorf("row %s is marked and was not delivered", id)
		}
	}
	if after == "delete" {
		for id := range all {
			if !ids[id] && !unmarked[id] && !marked[id] {
				c.t.Errorf("row %s is gone and was not delivered", id)
			}
		}
	}
}

// waitRead waits until a checkpoint shows that all tables are read.
func (c *scenario) waitRead() {
	c.t.Helper()
	store := c.store()
	harness.WaitFor(c.t, "the backlog to be read", 2*harness.DefaultTimeout, func() (bool, error) {
		cp, found, err := store.Peek(c.t.Context())
		done := found && len(cp.Tables) > 0
		for _, p := range cp.Tables {
			done = done && p.State == checkpoint.TableDone
		}
		return done, err
	})
}

// waitTableRead waits until the checkpoint has a table as read. start does not wait for a table that is new to a
// connector, if no checkpoint lists it yet.
func (c *scenario) waitTableRead(table string) {
	c.t.Helper()
	store := c.store()
	harness.WaitFor(c.t, table+" to be read", harness.DefaultTimeout, func() (bool, error) {
		cp, _, err := store.Peek(c.t.Context())
		for _, p := range cp.Tables {
			if p.Table == table && p.State == checkpoint.TableDone {
				return true, err
			}
		}
		return false, err
	})
}

// outboxIDs returns the ids of the events that are in the table now.
func (c *scenario) outboxIDs() map[string]bool {
	ids := map[string]bool{}
	for _, row := range c.pg.Query("SELECT event_id::text FROM outbox") {
		ids[row[0]] = true
	}
	return ids
}

// afterWriter inserts events, of which every ninth is a dead letter, until ctx ends, and returns the ids of those
// that cannot be delivered.
func (c *scenario) afterWriter(ctx context.Context, writer string) (dead []string, err error) {
	conn, err := pgx.Connect(context.WithoutCancel(ctx), c.pg.DSN())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, conn.Close(context.WithoutCancel(ctx))) }()
	for seq := 1; ctx.Err() == nil; seq++ {
		kind := c.name
		if seq%9 == 4 {
			kind = "bad type"
		}
		n := 1 + seq%13
		rows, err := conn.Query(context.WithoutCancel(ctx), `INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload)
			SELECT gen_random_uuid(), $1, $2 * 100 + g, $3, '{}' FROM generate_series(1, $4) g, pg_sleep(0.04) RETURNING event_id::text`, writer, seq, kind, n)
		if err != nil {
			return nil, err
		}
		ids, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			return nil, err
		}
		if kind != c.name {
			dead = append(dead, ids...)
		}
	}
	return dead, nil
}

// A trigger prevents one row from being marked. The slot must not be confirmed past that row.
func TestARowThatCannotBeMarkedHoldsTheConfirmAndNotTheOthers(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "mark"}).set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}})
	c.pg.Exec(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not this one'; END $$;
		CREATE TRIGGER refuse BEFORE UPDATE ON outbox FOR EACH ROW WHEN (old.aggregate_seq = 5) EXECUTE FUNCTION refuse()`)
	c.start()
	c.pg.Exec("BEGIN;" + strings.Join([]string{c.insertEvent("a", 1), c.insertEvent("a", 2), c.insertEvent("a", 3), c.insertEvent("a", 4)}, "") + "COMMIT")
	var sql strings.Builder
	for seq := 5; seq <= 40; seq++ {
		sql.WriteString(c.insertEvent("a", seq))
	}
	c.pg.Exec(sql.String())
	c.waitNone("all others to be marked", "published_at IS NULL AND aggregate_seq <> 5")
	// The trigger's message could quote a row, so only the log has it.
	line := c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.MarkingFailed))
	if !strings.Contains(line.Field("error"), "not this one") {
		t.Errorf("logged error: %s", line.Field("error"))
	}
	code, body := c.proc.Admin().Get("/readyz")
	if code == 200 || !strings.Contains(body, "SQLSTATE P0001") || strings.Contains(body, "not this one") {
		t.Errorf("/readyz says %d %s", code, body)
	}
	if n := len(c.deliveredIDs()); n != 40 {
		t.Errorf("%d events, want 40", n)
	}
	var bad checkpoint.LSN // where the row's transaction commits
	for _, r := range c.topic(c.log(), c.eventTopic()) {
		if r.Headers["aggregate_seq"] == "5" {
			var err error
			if bad, _, _, err = checkpoint.ParseHeader(r.Headers["position"]); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := c.confirmed(); bad == 0 || got > bad {
		t.Errorf("confirmed %s, beyond a row at %s that is not marked", got, bad)
	}
	end := c.walEnd()
	c.proc.Kill()
	c.start()
	c.pg.Exec("DROP TRIGGER refuse ON outbox")
	c.waitNone("the last one to be marked", "published_at IS NULL")
	c.waitConfirmed(end)
	if n := len(c.deliveredIDs()); n != 40 {
		t.Errorf("%d events, want 40", n)
	}
}

// Marking retries rows that the application has locked, and never deadlocks with it.
func TestMarksGiveWayToTheApplication(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "delete"})
	c.start()
	c.stop() // an open transaction would keep a slot from being made
	c.pg.Exec(c.insertEvent("a", 1) + c.insertEvent("a", 2))
	app := c.session()
	c.exec(app, "BEGIN; SELECT FROM outbox WHERE aggregate_seq = 1 FOR UPDATE")
	c.start()
	c.waitNone("the row that is not locked to be gone", "aggregate_seq = 2")
	c.pg.Exec(c.insertEvent("a", 3))
	c.waitNone("another one to be gone", "aggregate_seq = 3")
	c.exec(app, "UPDATE outbox SET payload = '{}'; COMMIT")
	c.waitNone("the last one to be gone", "true")
	if n := len(c.deliveredIDs()); n != 3 {
		t.Errorf("%d events, want 3", n)
	}
}

func TestMarksThatAreNotAllowedAreRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	const role = "walrelay_after"
	for name, tt := range map[string]struct {
		after, schema string
		want          []string
	}{
		"no right to update": {"mark", outboxSchema + "; GRANT SELECT, DELETE ON outbox TO %[1]s", []string{`GRANT SELECT, UPDATE ("published_at") ON "public"."outbox" TO %[1]s`}},
		"no right to delete": {"delete", outboxSchema + "; GRANT SELECT, UPDATE ON outbox TO %[1]s", []string{`GRANT SELECT, DELETE ON "public"."outbox" TO %[1]s`}},
		"no column to mark":  {"mark", "CREATE TABLE outbox (event_id uuid PRIMARY KEY, event_type text, payload json); GRANT ALL ON outbox TO %[1]s", []string{"no column to mark", "ADD COLUMN published_at timestamptz"}},
		"a time that rows have from the start": {"mark", "CREATE TABLE outbox (event_id uuid PRIMARY KEY, event_type text, payload json, published_at timestamptz NOT NULL DEFAULT now()); GRANT ALL ON outbox TO %[1]s",
			[]string{"no column to mark", "NULL in a new row"}},
		"no such label": {"mark", "CREATE TYPE s AS ENUM ('new', 'done'); CREATE TABLE outbox (event_id uuid PRIMARY KEY, event_type text, payload json, status s); GRANT ALL ON outbox TO %[1]s", []string{"processed"}},
		"a policy":      {"delete", outboxSchema + "; ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; GRANT ALL ON outbox TO %[1]s", []string{"row-level security", "BYPASSRLS"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixtureOn(t, harness.Postgres(t), harness.Kafka(t))
			own := role + "_" + strings.ToLower(b.pg.Name)
			b.pg.Exec(fmt.Sprintf("CREATE ROLE %s LOGIN REPLICATION PASSWORD 'x'", own))
			t.Cleanup(func() { b.pg.Exec("DROP OWNED BY " + own + "; DROP ROLE " + own) })
			b.pg.Exec(fmt.Sprintf(tt.schema, own))
			b.pg.Exec("CREATE PUBLICATION p FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root)")
			dsn, err := url.Parse(b.pg.DSN())
			if err != nil {
				t.Fatal(err)
			}
			dsn.User = url.UserPassword(own, "x")
			b.set("source.dsn", dsn.String())
			b.set("source.publication-mode", "existing")
			b.set("source.publication", "p")
			b.set("source.tables", []string{"nothing.*"})
			b.set("outbox", []map[string]any{{"table": "public.outbox", "after": tt.after}})
			for i := range tt.want {
				tt.want[i] = strings.ReplaceAll(tt.want[i], "%[1]s", own)
			}
			b.expectRefusal(b.start(), tt.want...)
		})
	}
}

// Rows delivered with after: keep are not touched when the setting changes.
func TestRowsDeliveredBeforeTheyWereToBeMarkedAreLeftAlone(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "keep"})
	c.start()
	c.pg.Exec(c.insertEvent("a", 1))
	c.waitDelivered()
	c.proc.Kill()
	c.setAfter(yamlMap{"after": "delete"})
	c.start()
	c.pg.Exec(c.insertEvent("a", 2))
	c.waitNone("the second row to be gone", "aggregate_seq = 2")
	if got := c.pg.Value("SELECT count(*) FROM outbox"); got != "1" {
		t.Errorf("%s rows are left, want the first", got)
	}
	c.stop()
}

// Many dead letters after an unmarked row must not grow the checkpoint without bound. None of them may be marked
// after a restart.
func TestDeadLettersAmongMarksAreRememberedWithinBounds(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "mark"})
	c.allowDeadEvents()
	c.start()
	c.stop()
	c.pg.Exec(fmt.Sprintf(`INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload)
		SELECT gen_random_uuid(), 'a', g, CASE WHEN g %% 50 = 1 THEN '%s' ELSE 'bad type' END, '{}' FROM generate_series(1, 10000) g`, c.name))
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.Marked, 3))
	c.waitKilled()
	for _, r := range c.kafka.Committed(t, "_walrelay."+c.name) {
		if len(r.Value) > 200_000 {
			t.Errorf("a record of the checkpoint topic has %d bytes", len(r.Value))
		}
	}
	c.start()
	c.waitNone("200 rows to be marked", "published_at IS NULL AND NOT "+afterBad)
	if got := c.pg.Value("SELECT count(*) FROM outbox WHERE published_at IS NOT NULL"); got != "200" {
		t.Errorf("%s rows are marked, want 200", got)
	}
	if ids := c.deliveredIDs(); len(ids) != 200 {
		t.Errorf("%d events, want 200", len(ids))
	}
	c.stop()
}

// A commit can be streamed before its rows are visible. Marking too early would treat them as deleted.
func TestARowIsMarkedOnlyWhenItCanBeSeen(t *testing.T) {
	t.Parallel()
	pg := harness.Postgres(t, harness.Dedicated(),
		harness.Setting("synchronous_standby_names", "nobody"), harness.Setting("synchronous_commit", "local"))
	c := newScenarioOn(t, pg, harness.Kafka(t))
	pg.Exec(outboxSchema)
	hideStandbys(pg)
	gate := newPGGate(t, pg.Server.Addr())
	c.setAfter(yamlMap{"after": "mark"}).set(yamlMap{"source": yamlMap{"dsn": pg.ProxyDSN(gate.addr())}})
	c.start()
	// This session's commit waits for a standby that does not exist, and is invisible meanwhile.
	app := c.session()
	c.exec(app, "SET synchronous_commit = on")
	ended := make(chan error, 1)
	go func() {
		_, err := app.Exec(context.WithoutCancel(t.Context()), c.insertEvent("a", 1))
		ended <- err
	}()
	c.kafka.WaitCommitted(t, c.eventTopic(), 1)
	// Each attempt begins with a snapshot, on the connection that marks. So the first has ended once there are two.
	harness.WaitFor(t, "a whole attempt to mark the row", harness.DefaultTimeout, func() (bool, error) {
		return gate.countBeside("SELECT pg_catalog.pg_current_snapshot()::text", "SHOW synchronous_commit") >= 2, nil
	})
	if got := pg.Value("SELECT count(*) FROM outbox"); got != "0" {
		t.Fatalf("%s rows can be seen", got)
	}
	pg.Exec("ALTER SYSTEM SET synchronous_standby_names = ''")
	pg.Exec("SELECT pg_reload_conf()")
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	pg.WaitValue("1", "SELECT count(*) FROM outbox WHERE published_at IS NOT NULL")
	c.stop()
}
