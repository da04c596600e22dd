package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// clean runs outbox clean and checks its exit code and output.
func (c *scenario) clean(code int, arguments []string, texts ...string) {
	c.t.Helper()
	text, err := yaml.Marshal(c.config)
	if err != nil {
		c.t.Fatal(err)
	}
	file := filepath.Join(c.t.TempDir(), "walrelay.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		c.t.Fatal(err)
	}
	p := harness.StartProgram(c.t, harness.Binary(c.t), nil, append([]string{"outbox", "clean", "-c", file}, arguments...)...)
	if got := p.Wait(harness.DefaultTimeout); got != code {
		c.t.Fatalf("exit code %d, want %d: %s", got, code, p.Stderr())
	}
	for _, text := range texts {
		if said := p.Stdout() + p.Stderr(); !strings.Contains(said, text) {
			c.t.Errorf("it does not say %q: %s", text, said)
		}
	}
}

// remainingSeqs returns the aggregate_seq values in the table.
func (c *scenario) remainingSeqs() string {
	return c.pg.Value("SELECT coalesce(string_agg(aggregate_seq::text, ',' ORDER BY aggregate_seq), '') FROM outbox")
}

// The age counts from published_at. A row with NULL is never old enough.
func TestCleaningNeverDeletesAnUnpublishedRow(t *testing.T) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", outboxSchema)
	c.pg.Exec(`INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload, created_at, published_at) VALUES
 ('00000000-0000-0000-0000-000000000001','o',1,'a','{}', now() - interval '10 days', now() - interval '8 days'),
 ('00000000-0000-0000-0000-000000000002','o',2,'a','{}', now() - interval '10 days', now() - interval '1 hour'),
 ('00000000-0000-0000-0000-000000000003','o',3,'a','{}', now() - interval '10 days', NULL)`)
	c.clean(0, []string{"--older-than", "7d", "--batch", "1"}, "public.outbox: 1 rows deleted")
	if got := c.remainingSeqs(); got != "2,3" {
		t.Errorf("left: %s", got)
	}
	c.clean(0, []string{"--older-than", "0s", "-o", "json"}, `"deleted": 1`)
	if got := c.remainingSeqs(); got != "3" {
		t.Errorf("left: %s", got)
	}
	c.clean(2, []string{"--older-than", "soon"}, "7d, 36h or 0s")
	// A timestamp that is set on insert does not show that the row was published.
	c.pg.Exec("ALTER TABLE outbox ALTER published_at SET DEFAULT now(); INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload) VALUES ('00000000-0000-0000-0000-000000000004','o',4,'a','{}')")
	c.clean(4, []string{"--older-than", "0s"}, "which rows are published")
	if got := c.remainingSeqs(); got != "3,4" {
		t.Errorf("left: %s", got)
	}
}

// With a status column, only one value means published, and the age counts from the time of writing. A row with an
// unknown time has no age.
func TestCleaningByStatus(t *testing.T) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", `CREATE TABLE outbox (event_id bigint PRIMARY KEY, event_type text, payload json, aggregate_seq int, created_at timestamp, status text)`)
	c.pg.Exec(`INSERT INTO outbox SELECT g, 'a', '{}', g, CASE WHEN g % 5 > 0 THEN now() - interval '10 days' END, (ARRAY['pending','processed','processing',NULL])[g % 4 + 1] FROM generate_series(1, 4000) g`)
	c.clean(4, nil, `"processing"`, "published: {column: status, value: VALUE}", "0 rows deleted")
	c.setAfter(yamlMap{"published": yamlMap{"column": "status", "value": "processed"}})
	c.clean(0, []string{"--batch", "100"}, "800 rows deleted")
	if got := c.pg.Value("SELECT count(*) FROM outbox WHERE status IS DISTINCT FROM 'processed'"); got != "3000" {
		t.Errorf("%s rows that are not published are left, want 3000", got)
	}
	c.pg.Exec("ALTER TABLE outbox DROP COLUMN status")
	c.clean(4, nil, `no column "status"`)
	c.setAfter(nil)
	c.clean(4, nil, "shows which rows are published")
}

// A table that does not match its configuration is refused. The other tables are still cleaned.
func TestCleaningContinuesAfterAMisconfiguredTable(t *testing.T) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", outboxSchema).set(yamlMap{"outbox": []yamlMap{{"table": "public.a_misfit"}, {"table": "public.outbox"}, {"table": "public.gone"}}})
	c.pg.Exec(`CREATE TABLE a_misfit (n int, published_at timestamptz);
		INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload, created_at, published_at)
		VALUES ('00000000-0000-0000-0000-000000000001','o',1,'a','{}', now(), now() - interval '8 days')`)
	c.clean(4, nil, "public.outbox: 1 rows deleted", "table public.a_misfit does not match its configuration", "public.gone does not exist")
	if got := c.remainingSeqs(); got != "" {
		t.Errorf("left: %s", got)
	}
}

func TestCleaningDropsOldPartitionsWhoseRowsAreAllPublished(t *testing.T) {
	t.Parallel()
	t.Run("default", func(t *testing.T) { cleanOldPartitions(t) })
	// It cannot parse a large number in an interval.
	t.Run("14", func(t *testing.T) { cleanOldPartitions(t, harness.Major(14)) })
}

func cleanOldPartitions(t *testing.T, options ...harness.PGOption) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", `CREATE TABLE outbox (id bigserial, event_id uuid NOT NULL DEFAULT gen_random_uuid(), event_type text, payload json,
		aggregate_seq int, created_at timestamptz NOT NULL, published_at timestamptz) PARTITION BY RANGE (created_at);
		CREATE TABLE o_done PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO ('2020-02-01');
		CREATE TABLE o_open PARTITION OF outbox FOR VALUES FROM ('2020-02-01') TO ('2020-03-01');
		CREATE TABLE o_now PARTITION OF outbox FOR VALUES FROM ('2020-03-01') TO ('2999-01-01');
		CREATE TABLE o_rest PARTITION OF outbox DEFAULT;
		INSERT INTO outbox (event_type, payload, aggregate_seq, created_at, published_at) VALUES
			('a', '{}', 1, '2020-01-05', '2020-01-06'), ('a', '{}', 2, '2020-02-05', '2020-02-06'), ('a', '{}', 3, '2020-02-07', NULL),
			('a', '{}', 4, '2020-03-05', '2020-03-06'), ('a', '{}', 5, '3000-01-01', '2020-03-06')`,
		options...)
	c.clean(0, []string{"--drop-partitions"}, "3 rows deleted, 1 partitions dropped: public.o_done", "public.o_open: it holds rows that are not published", "public.o_rest: it is not a time range")
	if got := c.remainingSeqs(); got != "3" {
		t.Errorf("left: %s", got)
	}
	if got := c.pg.Value("SELECT string_agg(inhrelid::regclass::text, ',' ORDER BY inhrelid::regclass::text) FROM pg_inherits WHERE inhparent = 'outbox'::regclass"); got != "o_now,o_open,o_rest" {
		t.Errorf("partitions: %s", got)
	}
}

// An aggregate over no rows is NULL, not 0. While Kafka is down, nothing else shows how long an event has waited.
func TestPendingRowsAreCountedWhileKafkaIsDown(t *testing.T) {
	t.Parallel()
	c := newScenarioWithOwnKafka(t).set(yamlMap{"outbox": []yamlMap{{"table": "public.outbox", "after": "mark"}}, "admin": yamlMap{"listen": "127.0.0.1:0"}, "snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec(outboxSchema)
	c.kafka.Kill(0)
	c.launch()
	c.pg.Exec(strings.ReplaceAll(`INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload, created_at)
		SELECT gen_random_uuid(), 'a', g, 'NAME', '{}', now() - (ARRAY[600, 60, 0])[g] * interval '1 second' FROM generate_series(1, 3) g`, "NAME", c.name))
	const label = `table="public.outbox"`
	harness.WaitFor(t, "3 pending rows", harness.DefaultTimeout, func() (bool, error) {
		return c.metric("walrelay_outbox_pending_rows", label) == 3 &&
			c.metric("walrelay_outbox_oldest_pending_seconds", label) > 0, nil
	})
	if got := c.metric("walrelay_outbox_oldest_pending_seconds", label); got < 600 || got > 700 {
		t.Errorf("the oldest waits for %v s, want 600 and a little", got)
	}
	// The lag does not show it: it is small or not known yet.
	if got := c.metric("walrelay_lag_bytes"); got > 1<<20 {
		t.Errorf("the lag is %v bytes", got)
	}
	c.kafka.Restart(0)
	c.waitStreaming()
	harness.WaitFor(t, "no pending rows", harness.DefaultTimeout, func() (bool, error) {
		return c.metric("walrelay_outbox_pending_rows", label) == 0 && c.pg.Value("SELECT count(*) FROM outbox WHERE published_at IS NULL") == "0", nil
	})
	harness.WaitFor(t, "the oldest age to be 0", longTimeout, func() (bool, error) {
		return c.metric("walrelay_outbox_oldest_pending_seconds", label) == 0, nil
	})
}
