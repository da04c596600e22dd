package e2e

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// newPollingScenarioOn creates a scenario that polls a custom table. NAME in schema and entry is replaced with the
// connector's name.
func newPollingScenarioOn(t *testing.T, schema string, entry yamlMap, options ...harness.PGOption) *scenario {
	t.Helper()
	c := newScenario(t, options...)
	c.pg.Exec(strings.ReplaceAll(schema, "NAME", c.name))
	return c.setPolling(entry)
}

func (c *scenario) setPolling(entry yamlMap) *scenario {
	delete(c.config, "snapshot")
	c.config["source"] = yamlMap{"dsn": c.pg.DSN(), "mode": "polling", "poll-interval": "20ms"}
	whole := yamlMap{"table": "public.outbox", "after": "mark", "topic": "{prefix}.{event_type}"}
	mergeYAML(whole, entry)
	return c.set(yamlMap{"outbox": []yamlMap{whole}, "topics": yamlMap{"replication-factor": 1}})
}

// Rows are marked with any kind of marker column. Rows that already have the column's marked value are not
// published. All others are.
func TestPollingSupportsEveryKindOfMarkerColumn(t *testing.T) {
	t.Parallel()
	const columns = "event_id uuid NOT NULL DEFAULT gen_random_uuid(), event_type text NOT NULL DEFAULT 'e', payload jsonb DEFAULT '{}'"
	tables := map[string]struct{ columns, values, left, marked string }{
		"by_time":      {"published_at timestamptz, status text DEFAULT 'processed'", "(published_at) VALUES (NULL), ('2020-01-01'), ('infinity'), (NULL)", "published_at IS NULL", "published_at > '2021-01-01' AND published_at <= now()"},
		"by_number":    {"status smallint DEFAULT 0", "(status) VALUES (0), (1), (0), (NULL)", "status IS DISTINCT FROM 1", "status = 1"},
		"by_text":      {"status varchar(9)", "(status) VALUES ('pending'), ('processed'), ('pending'), (NULL)", "status IS DISTINCT FROM 'processed'", "status = 'processed'"},
		"by_enum":      {"status st", "(status) VALUES ('pending'), ('processed'), ('pending'), (NULL)", "status IS DISTINCT FROM 'processed'", "status = 'processed'"},
		"by_domain":    {"status dom", "(status) VALUES (0), (1), (0), (NULL)", "status IS DISTINCT FROM 1", "status = 1"},
		"with_retries": {"status int DEFAULT 0, retry_count int DEFAULT 9, next_retry_at timestamptz DEFAULT now() + interval '1 day', last_error text DEFAULT 'x'", "(status) VALUES (0), (1), (0), (0)", "status <> 1", "status = 1"},
	}
	c := newPollingScenarioOn(t, "CREATE TYPE st AS ENUM ('pending', 'processed', 'failed'); CREATE DOMAIN dom AS int", nil)
	var entries []yamlMap
	before := map[string]string{}
	for table, tt := range tables {
		c.pg.Exec("CREATE TABLE " + table + " (id bigserial PRIMARY KEY, " + columns + ", " + tt.columns + "); INSERT INTO " + table + " " + tt.values)
		before[table] = c.pg.Value("SELECT count(*) FROM " + table + " WHERE " + tt.left)
		entry := yamlMap{"table": "public." + table, "after": "mark", "topic": "{prefix}." + table}
		if tt.marked == "status = 1" {
			entry["published"] = markedWithOne
		}
		entries = append(entries, entry)
	}
	c.set(yamlMap{"outbox": entries}).catchUp()
	for table, tt := range tables {
		if left := c.pg.Value("SELECT count(*) FROM " + table + " WHERE " + tt.left); left != "0" {
			t.Errorf("%s: %s rows are not marked", table, left)
		}
		if got := len(c.kafka.Committed(t, c.name+"."+table)); fmt.Sprint(got) != before[table] || got < 2 {
			t.Errorf("%s: %d events, want the %s that were not marked", table, got, before[table])
		}
		if c.pg.Value("SELECT count(*) >= $1 FROM "+table+" WHERE "+tt.marked, before[table]) != "t" {
			t.Errorf("%s: the marks are %v", table, c.pg.Query("SELECT * FROM "+table))
		}
	}
}

// Events keep their insert order in a table without a numeric id. A uuid has no order, and now() is constant within
// a transaction.
func TestPollingKeepsTheOrderOfTablesWithoutANumber(t *testing.T) {
	t.Parallel()
	for name, columns := range map[string]string{
		"nothing but a uuid":       "id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregateid text, n int, status text",
		"a time":                   "id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregateid text, n int, created_at timestamptz NOT NULL DEFAULT now(), status text",
		"a time, and the sequence": "id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregateid text, n int, created_at timestamptz NOT NULL DEFAULT now(), version int, status text",
		"no key either":            "id uuid DEFAULT gen_random_uuid(), aggregateid text, n int, status text",
		"a time, and no key":       "id uuid DEFAULT gen_random_uuid(), aggregateid text, n int, created_at timestamptz NOT NULL DEFAULT now(), status text",
	} {
		t.Run(name, func(t *testing.T) {
			c := newPollingScenarioOn(t, "CREATE TABLE outbox ("+columns+", event_type text DEFAULT 'e', payload jsonb DEFAULT '{}')", yamlMap{"headers": []string{"n"}})
			c.set(yamlMap{"batch": yamlMap{"max-records": 7}}) // with a limit, a sort mixes equal rows
			conn := c.session()
			for tx := range 10 {
				var b strings.Builder
				b.WriteString("BEGIN;")
				for i := range 10 {
					fmt.Fprintf(&b, "INSERT INTO outbox (aggregateid, n) VALUES ('a', %d), ('b', %[1]d);", tx*10+i)
				}
				c.exec(conn, b.String()+"COMMIT")
			}
			c.catchUp()
			got := map[string][]string{}
			for _, r := range c.kafka.Committed(t, c.name+".e") {
				for _, h := range r.Headers {
					if h.Key == "n" {
						got[string(r.Key)] = append(got[string(r.Key)], string(h.Value))
					}
				}
			}
			var want []string
			for i := range 100 {
				want = append(want, fmt.Sprint(i))
			}
			for _, key := range []string{"a", "b"} {
				if !slices.Equal(got[key], want) {
					t.Errorf("key %s: %v", key, got[key])
				}
			}
		})
	}
}

// A dead-lettered row is finished and gets marked. If rows are normally deleted, it is kept for inspection,
// provided that a column can mark it.
func TestPollingDeadLettersWhatCannotBePublished(t *testing.T) {
	t.Parallel()
	const rows = `INSERT INTO outbox (event_type, payload) VALUES ('a', '{}'), ('bad type/ü', '{}'), ('b', '{}'), ('c', jsonb_build_object('v', repeat(md5('x'), 40000))), (NULL, '{}')`
	for name, tt := range map[string]struct{ mark, after, left string }{
		"mark":                 {"published_at timestamptz", "mark", "5 rows, 0 pending"},
		"delete, with a mark":  {"published_at timestamptz", "delete", "3 rows, 0 pending"},
		"delete, without mark": {"x int", "delete", ""},
		"delete, not markable": {"status st DEFAULT 'pending'", "delete", ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newPollingScenarioOn(t, "CREATE TYPE st AS ENUM ('pending', 'failed'); CREATE TABLE outbox (id bigserial PRIMARY KEY, event_type text, payload jsonb, "+tt.mark+");"+rows, yamlMap{"after": tt.after})
			c.allowDeadEvents()
			c.set(yamlMap{"topics": yamlMap{"config": yamlMap{"max.message.bytes": "1000000"}}})
			want := 3
			if tt.left == "" {
				// The whole row does not fit in the dead letter, and the row would be lost.
				c.launch()
				c.expectRefusal(c.proc, "does not fit into the dead-letter topic", "ADD COLUMN published_at")
				if got := c.pg.Value("SELECT count(*) FROM outbox"); got != "5" {
					t.Errorf("%s rows are left, want all 5", got)
				}
				c.pg.Exec("DELETE FROM outbox WHERE event_type = 'c'")
				want = 2
			}
			c.catchUp()
			switch {
			case tt.left != "":
				if got := c.pg.Value("SELECT count(*) || ' rows, ' || count(*) FILTER (WHERE published_at IS NULL) || ' pending' FROM outbox"); got != tt.left {
					t.Errorf("%s, want %s", got, tt.left)
				}
			case c.pg.Value("SELECT count(*) FROM outbox") != "0":
				t.Error("rows are left")
			}
			var reasons []string
			for _, r := range c.kafka.Committed(t, c.name+".dead-letter") {
				reasons = append(reasons, string(r.Headers[0].Value))
			}
			if len(reasons) != want {
				t.Errorf("dead letters for %q, want %d", reasons, want)
			}
			c.catchUp()
			if n := len(c.kafka.Committed(t, c.name+".dead-letter")); n != want {
				t.Errorf("%d dead letters after another start, want %d", n, want)
			}
		})
	}
}

// With on-error: stop, the connector exits at such a row, which stays pending. Earlier rows are published and
// marked.
func TestPollingStopsAtWhatCannotBePublished(t *testing.T) {
	t.Parallel()
	c := newPollingScenarioOn(t, `CREATE TABLE outbox (id bigserial PRIMARY KEY, event_type text, payload jsonb, published_at timestamptz);
		INSERT INTO outbox (event_type, payload) VALUES ('a', '{}'), ('a', '{}'), ('bad type', '{}'), ('a', '{}')`, nil)
	c.allowDeadEvents()
	c.set(yamlMap{"dead-letter": yamlMap{"on-error": "stop"}})
	for range 2 {
		c.launch()
		c.expectExit(c.proc, 1, "bad type", "public.outbox")
	}
	if got := c.pg.Value("SELECT string_agg(id::text, ',' ORDER BY id) FROM outbox WHERE published_at IS NULL"); got != "3,4" {
		t.Errorf("pending: %s, want 3,4", got)
	}
	c.pg.Exec("UPDATE outbox SET event_type = 'a' WHERE id = 3")
	c.catchUp()
	if n := len(c.kafka.Committed(t, c.name+".a")); n != 4 {
		t.Errorf("%d events, want 4", n)
	}
}

// Row locations (ctid) repeat across partitions, marking may move a row, and partitions are added and detached.
func TestPollingOfAPartitionedTable(t *testing.T) {
	t.Parallel()
	c := newPollingScenarioOn(t, `CREATE TABLE outbox (id bigserial, event_type text DEFAULT 'e', aggregate_id text, aggregate_seq int, payload jsonb DEFAULT '{}', event_id uuid DEFAULT gen_random_uuid(), status text DEFAULT 'pending') PARTITION BY LIST (status);
		CREATE TABLE o_pending PARTITION OF outbox FOR VALUES IN ('pending') PARTITION BY HASH (aggregate_id);
		CREATE TABLE o_p0 PARTITION OF o_pending FOR VALUES WITH (MODULUS 2, REMAINDER 0); CREATE TABLE o_p1 PARTITION OF o_pending FOR VALUES WITH (MODULUS 2, REMAINDER 1);
		CREATE TABLE o_done PARTITION OF outbox FOR VALUES IN ('processed')`, nil)
	c.set(yamlMap{"batch": yamlMap{"max-records": 30}})
	c.launch()
	const fill = `INSERT INTO outbox (aggregate_id, aggregate_seq) SELECT 'a' || a, s FROM generate_series(%d, %d) s, generate_series(1, 20) a ORDER BY s, a`
	c.pg.Exec(fmt.Sprintf(fill, 1, 10))
	c.pg.WaitValue("200", "SELECT count(*) FROM o_done")
	c.pg.Exec(`ALTER TABLE outbox DETACH PARTITION o_done; CREATE TABLE o_next PARTITION OF outbox FOR VALUES IN ('processed'); CREATE TABLE o_other PARTITION OF outbox DEFAULT`)
	c.pg.Exec(fmt.Sprintf(fill, 11, 20))
	c.pg.WaitValue("200", "SELECT count(*) FROM o_next")
	c.stop()
	c.pg.Exec("INSERT INTO outbox SELECT * FROM o_done")
	if repeats := c.pollingCheck(c.kafka.Committed(t, c.name+".e")); repeats != 0 {
		t.Errorf("%d repeats", repeats)
	}
}

// A table that cannot be polled is rejected with a remedy, both at startup and if it changes during polling.
func TestPollingRefuses(t *testing.T) {
	t.Parallel()
	const table = "CREATE TABLE outbox (id bigserial PRIMARY KEY, event_type text DEFAULT 'e', payload jsonb DEFAULT '{}', %s); INSERT INTO outbox DEFAULT VALUES;"
	plain := fmt.Sprintf(table, "published_at timestamptz")
	for name, tt := range map[string]struct {
		schema string
		later  string // causes the problem during polling; if empty, schema causes it
		after  string
		role   bool
		texts  []string
	}{
		"a table that is not there":         {schema: "", texts: []string{"outbox table public.outbox does not exist"}},
		"a table that goes":                 {schema: plain, later: "CREATE SCHEMA elsewhere; ALTER TABLE outbox SET SCHEMA elsewhere", texts: []string{"outbox table public.outbox does not exist"}},
		"a mark that goes":                  {schema: plain, later: "ALTER TABLE outbox DROP COLUMN published_at", texts: []string{"no column that could mark", "ADD COLUMN published_at"}},
		"a mark that is never NULL":         {schema: fmt.Sprintf(table, "published_at timestamptz NOT NULL DEFAULT now()"), texts: []string{"every row counts as published", "DROP NOT NULL"}},
		"an enum without the label":         {schema: "CREATE TYPE st AS ENUM ('pending', 'done'); " + fmt.Sprintf(table, "status st DEFAULT 'pending'"), texts: []string{`without the label processed, only with "pending", "done"`, "published: {"}},
		"a constraint on the mark":          {schema: fmt.Sprintf(table, "status text DEFAULT 'new' CHECK (status IN ('new', 'sent'))"), texts: []string{"1 of 1 published rows", "violates check constraint", "published repeatedly"}},
		"a trigger that raises":             {schema: plain + "CREATE FUNCTION no() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''outbox rows are immutable''; END'; CREATE TRIGGER no BEFORE UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION no()", texts: []string{"1 of 1 published rows", "outbox rows are immutable"}},
		"a trigger that keeps what is gone": {schema: plain + "CREATE FUNCTION no() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'; CREATE TRIGGER no BEFORE DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION no()", after: "delete", texts: []string{"1 of 1 published rows"}},
		"a payload that goes":               {schema: plain, later: "ALTER TABLE outbox DROP COLUMN payload; INSERT INTO outbox DEFAULT VALUES", texts: []string{"no column is recognised as payload"}},
		"a right that is missing":           {schema: plain + "GRANT SELECT ON outbox TO NAME", role: true, texts: []string{"may not lock and mark", "GRANT UPDATE ON"}},
		"no right to read":                  {schema: plain, role: true, texts: []string{"may not read public.outbox", "GRANT SELECT"}},
		"no right to delete":                {schema: plain + "GRANT SELECT, UPDATE ON outbox TO NAME", role: true, after: "delete", texts: []string{"GRANT UPDATE, DELETE ON"}},
		"a right that goes":                 {schema: plain + "GRANT SELECT, UPDATE ON outbox TO NAME", role: true, later: "REVOKE UPDATE ON outbox FROM NAME; INSERT INTO outbox DEFAULT VALUES", texts: []string{"GRANT UPDATE ON"}},
		"a policy that comes":               {schema: plain + "GRANT SELECT, UPDATE ON outbox TO NAME", role: true, later: "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON outbox USING (false)", texts: []string{"row-level security", "BYPASSRLS"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			after := tt.after
			if after == "" {
				after = "mark"
			}
			c := newScenario(t)
			if strings.Contains(tt.later, "DROP COLUMN") {
				c.allowDeadEvents() // otherwise the events wait, and the process does not end
			}
			named := func(sql string) string { return strings.ReplaceAll(sql, "NAME", c.name) }
			if tt.role {
				c.pg.Exec(named("CREATE ROLE NAME LOGIN PASSWORD 'x'"))
				t.Cleanup(func() { c.pg.Exec(named("DROP OWNED BY NAME; DROP ROLE NAME")) })
			}
			c.pg.Exec(named(tt.schema))
			c.setPolling(yamlMap{"after": after})
			if tt.role {
				c.set(yamlMap{"source": yamlMap{"dsn": dsnForUser(t, c.pg.DSN(), c.name)}})
			}
			c.launch()
			if tt.later != "" {
				c.pg.WaitValue("0", pollingPending)
				c.pg.Exec(named(tt.later))
			}
			c.expectRefusal(c.proc, tt.texts...)
		})
	}
}

// dsnForUser is a DSN for another user, whose password is x.
func dsnForUser(t *testing.T, dsn, user string) string {
	t.Helper()
	u, err := url.Parse(dsn)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(user, "x")
	return u.String()
}

// Rows from before and after a column was altered are published with the table's current definition, not the old
// name or type.
func TestPollingFollowsATableThatIsAltered(t *testing.T) {
	t.Parallel()
	c := newPollingScenarioOn(t, `CREATE TABLE outbox (id bigserial PRIMARY KEY, event_type text DEFAULT 'e', payload text DEFAULT '1', tenant int DEFAULT 7, published_at timestamptz)`,
		yamlMap{"format": "envelope", "envelope": []string{"tenant"}})
	c.launch()
	c.pg.Exec("INSERT INTO outbox DEFAULT VALUES")
	c.pg.WaitValue("0", pollingPending)
	c.pg.Exec(`ALTER TABLE outbox ALTER COLUMN tenant TYPE text, ALTER COLUMN payload DROP DEFAULT, ALTER COLUMN payload TYPE jsonb USING payload::jsonb, ADD COLUMN more int; INSERT INTO outbox (payload, tenant) VALUES ('{"n": 2}', 'acme')`)
	c.pg.WaitValue("0", pollingPending)
	// Replace the table in one transaction, so that no poll finds it missing.
	c.pg.Exec(`BEGIN; DROP TABLE outbox; CREATE TABLE outbox (published_at timestamptz, tenant boolean, event_type text, id int PRIMARY KEY, payload json); INSERT INTO outbox VALUES (NULL, true, 'e', 3, '[3]'); COMMIT`)
	c.pg.WaitValue("0", pollingPending)
	c.stop()
	var got []string
	for _, r := range c.kafka.Committed(t, c.name+".e") {
		_, value, _ := strings.Cut(string(r.Value), `"payload":`)
		got = append(got, value)
	}
	slices.Sort(got)
	if want := []string{`"1","tenant":7}`, `[3],"tenant":true}`, `{"n": 2},"tenant":"acme"}`}; !slices.Equal(got, want) {
		t.Errorf("values %q, want %q", got, want)
	}
}

// A key whose first row is held must not keep other keys waiting, however many rows it has.
func TestPollingSkipsALockedKey(t *testing.T) {
	t.Parallel()
	c := newPollingScenario(t, 10)
	c.pg.Exec(`INSERT INTO outbox (aggregate_id, aggregate_seq) SELECT 'held', s FROM generate_series(1, 35) s`)
	holder := c.session()
	c.exec(holder, `BEGIN; SELECT FROM outbox WHERE aggregate_seq = 1 FOR UPDATE`)
	c.launch()
	c.pollingFill(5, 12)
	c.pg.WaitValue("0", `SELECT count(*) FROM outbox WHERE published_at IS NULL AND aggregate_id <> 'held'`)
	if n := c.pg.Value(pollingPending); n != "35" {
		t.Errorf("%s rows are pending, want the 35 of the held key", n)
	}
	c.exec(holder, `COMMIT`)
	c.pg.WaitValue("0", pollingPending)
	c.stop()
	if repeats := c.pollingCheck(c.kafka.Committed(t, c.eventTopic())); repeats != 0 {
		t.Errorf("%d repeats", repeats)
	}
}

// --until-caught-up works with empty tables, with two tables (one has a key template), and after a killed instance.
func TestPollingUntilCaughtUp(t *testing.T) {
	t.Parallel()
	c := newPollingScenario(t, 7)
	c.pg.Exec(`CREATE TABLE other (LIKE outbox INCLUDING ALL)`)
	c.set(yamlMap{"outbox": []yamlMap{
		{"table": "public.outbox", "after": "mark", "topic": c.eventTopic()},
		{"table": "public.other", "after": "delete", "topic": c.name + ".other", "key": "{event_type}-{aggregate_id}"},
	}})
	c.catchUp()
	c.pollingFill(5, 20)
	c.pg.Exec("INSERT INTO other SELECT * FROM outbox")
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.Committed, 3))
	c.waitKilled()
	c.catchUp()
	if left := c.pg.Value("SELECT (SELECT count(*) FROM other) + (" + pollingPending + ")"); left != "0" {
		t.Errorf("%s rows are left", left)
	}
	c.pollingCheck(c.kafka.Committed(t, c.eventTopic()))
	c.pollingCheck(c.kafka.Committed(t, c.name+".other"))
}

// A database without an encoding does not validate stored data, but validates each value sent to a UTF-8 client.
// One bad row would block reading all others.
func TestPollingOfADatabaseWithoutAnEncoding(t *testing.T) {
	t.Parallel()
	c := newPollingScenarioOn(t, "SELECT", yamlMap{"format": "envelope"})
	c.allowDeadEvents()
	c.pg.Exec("CREATE DATABASE " + c.name + " ENCODING 'SQL_ASCII' LOCALE 'C' TEMPLATE template0")
	t.Cleanup(func() { c.pg.Exec("DROP DATABASE " + c.name + " WITH (FORCE)") })
	dsn := strings.Replace(c.pg.DSN(), "/"+c.pg.Name+"?", "/"+c.name+"?", 1)
	conn := openSession(t, dsn)
	c.exec(conn, `CREATE TABLE outbox (id bigserial PRIMARY KEY, event_type text DEFAULT 'e', payload text, status text);
		INSERT INTO outbox (payload) VALUES ('one'), (convert_from('\xff61', 'SQL_ASCII')), ('ä')`)
	c.set(yamlMap{"source": yamlMap{"dsn": dsn}})
	c.catchUp()
	if got := c.kafka.Committed(t, c.name+".e"); len(got) != 2 {
		t.Errorf("%d events, want 2", len(got))
	}
	if got := c.kafka.Committed(t, c.name+".dead-letter"); len(got) != 1 || string(got[0].Headers[0].Value) != "encode" {
		t.Errorf("dead letters %v, want one (encode)", got)
	}
}
