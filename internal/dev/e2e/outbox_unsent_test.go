package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Events are built from streamed columns. If a required column is not streamed, startup reports it, and no event is
// sent with a different key.
func TestAnOutboxColumnThatIsNotStreamedIsRefused(t *testing.T) {
	t.Parallel()
	generated := func(columns ...string) string {
		sql := `CREATE TABLE ob (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), event_type text DEFAULT 't', n text, published_at timestamptz`
		if !slices.Contains(columns, "payload") {
			sql += ", payload text"
		}
		for _, column := range columns {
			sql += ", " + column + " text GENERATED ALWAYS AS ('x' || n) STORED"
		}
		return sql + ")"
	}
	used := func(column, use string) string {
		return fmt.Sprintf("column %q of outbox table public.ob is used (%s)", column, use)
	}
	const plain = `CREATE TABLE ob (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), event_type text DEFAULT 't', aggregate_id text, payload text, tenant text, unused text)`
	for _, tt := range []struct {
		name, table, publication string
		outbox                   yamlMap
		says                     []string // none: it is not refused
	}{
		// One refusal names every such column.
		{"the key, the payload and a route's", generated("aggregate_id", "payload", "r"), "", yamlMap{"route": yamlMap{"by": "r"}},
			[]string{`column "aggregate_id" of outbox table public.ob`, "plain column", used("payload", "payload"), used("r", "route")}},
		{"those of templates, a partition, headers and an envelope", generated("k", "t", "p", "h", "hs", "e"), "",
			yamlMap{"key": "{k}", "topic": "o.{t}", "partition": "p", "headers": []string{"h:kind"}, "headers-from": "hs", "format": "envelope", "envelope": []string{"e"}},
			[]string{used("k", "key"), used("t", "topic"), used("p", "partition"), used("h", "header kind"), used("hs", "headers-from"), used("e", "envelope")}},
		{"one that nothing needs", generated("k"), "", nil, nil},
		{"one that a column list lacks", plain, "TABLE ob (id, event_type, aggregate_id, tenant, unused)", nil, []string{`column "payload"`, "column list of publication p"}},
		{"a header's that a column list lacks", plain, "TABLE ob (id, event_type, aggregate_id, payload)", yamlMap{"headers": []string{"tenant"}}, []string{`column "tenant"`, "(header tenant)"}},
		{"a column list without what nothing needs", plain, "TABLE ob (id, event_type, aggregate_id, payload)", nil, nil},
		{"no column list", plain, "TABLE ob", yamlMap{"headers": []string{"tenant"}}, nil},
		{"a generated one of an existing publication", generated("aggregate_id"), "TABLE ob", nil, []string{`column "aggregate_id"`}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			b := newFixtureOn(t, harness.Postgres(t, harness.Major(17)), harness.Kafka(t))
			b.pg.Exec(tt.table)
			outbox := map[string]any{"table": "public.ob"}
			for key, value := range tt.outbox {
				outbox[key] = value
			}
			b.set("outbox", []map[string]any{outbox})
			b.set("source.tables", []string{})
			if tt.publication != "" {
				b.pg.Exec("CREATE PUBLICATION p FOR " + tt.publication + " WITH (publish = 'insert')")
				b.set("source.publication", "p")
				b.set("source.publication-mode", "existing")
			}
			if tt.says != nil {
				b.expectRefusal(b.start(), tt.says...)
				return
			}
			b.stop(b.stream())
		})
	}
}

// PostgreSQL 18 sends stored generated columns, if it is asked to.
func TestAGeneratedOutboxColumnIsUsedIfStreamed(t *testing.T) {
	t.Parallel()
	b := newFixtureOn(t, harness.Postgres(t, harness.Major(18)), harness.Kafka(t))
	topic := b.name + "-t"
	b.pg.Exec(`CREATE TABLE ob (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), event_type text, n int, payload text, aggregate_id text GENERATED ALWAYS AS ('agg' || n::text) STORED)`)
	b.set("outbox", []map[string]any{{"table": "public.ob", "topic": topic}})
	b.set("source.tables", []string{})
	p := b.stream()
	b.pg.Exec(`INSERT INTO ob (event_type, n, payload) VALUES ('x', 7, 'p')`)
	if r := b.kafka.WaitCommitted(t, topic, 1)[0]; string(r.Key) != "agg7" {
		t.Errorf("key %s", r.Key)
	}
	b.stop(p)
}
