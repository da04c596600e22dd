package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// holdFirstFence blocks a first start when it fences. The first producer id is for the record of the slot's creation.
func holdFirstFence(n int) kafkaAction {
	if n == 1 {
		return faultPass
	}
	return faultHold
}

// Such rows have neither a published mark nor an identity. Rows written after the slot exists belong to the stream,
// however early the tables are checked.
func TestRowsWrittenAfterSlotCreationAreNotBacklog(t *testing.T) {
	t.Parallel()
	for name, columns := range map[string]string{
		"no mark": "event_id text PRIMARY KEY, event_type text, payload json",
		"no key":  "event_id text, event_type text, payload json, published_at timestamptz",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, w := newKafkaGateFixture(t, "CREATE TABLE outbox ("+columns+")")
			topic := "early." + b.name
			b.set("snapshot.mode", "initial")
			b.set("outbox", []any{map[string]any{"table": "public.outbox", "topic": topic}})
			w.on(faultKeyInitPID, holdFirstFence)
			p := b.start()
			harness.WaitFor(t, "the fence to be held", longTimeout, func() (bool, error) { return w.heldNow() > 0, nil })
			b.pg.Exec(`INSERT INTO outbox VALUES ('e1', 't', '{"n":1}'), ('e2', 't', '{"n":2}')`)
			w.release()
			waitStreaming(p)
			b.pg.Exec(`INSERT INTO outbox VALUES ('e3', 't', '{"n":3}')`)
			var got []string
			for _, r := range b.kafka.WaitCommitted(t, topic, 3) {
				got = append(got, string(r.Value))
			}
			slices.Sort(got)
			if want := []string{`{"n":1}`, `{"n":2}`, `{"n":3}`}; !slices.Equal(got, want) {
				t.Errorf("%v, want %v", got, want)
			}
			b.stop(p)
			if n := len(b.kafka.Committed(t, topic)); n != 3 {
				t.Errorf("%d records at the end", n)
			}
		})
	}
}

// A first start that ends before its first delivery has still created the slot. Whichever instance continues sends
// the existing rows before the slot's changes.
//
//test:extended
func TestAFirstStartThatIsKilledKeepsTheOrderOfTheBacklog(t *testing.T) {
	t.Parallel()
	const aggregates, old, all = 5, 60, 100
	insert := fmt.Sprintf(`INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload)
		SELECT gen_random_uuid(), 'a' || a, s, 't', to_jsonb(s) FROM generate_series(%%d, %%d) s, generate_series(1, %d) a ORDER BY s, a`, aggregates)
	for name, step := range map[string]testhook.Step{"before the fence": 0, "first checkpoint begun": testhook.Begun, "first checkpoint committed": testhook.Committed} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, w := newKafkaGateFixture(t, outboxSchema+"; "+fmt.Sprintf(insert, 1, old))
			topic := "first." + b.name
			b.set("snapshot.mode", "initial")
			b.set("batch.max-records", 20)
			b.set("outbox", []any{map[string]any{"table": "public.outbox", "topic": topic}})
			w.on(faultKeyInitPID, holdFirstFence)
			spec := ""
			if step > 0 {
				spec = testhook.KillSpec(step, 1)
			}
			p := b.startInstance([]string{testhook.KillEnv + "=" + spec})
			harness.WaitFor(t, "the fence to be held", longTimeout, func() (bool, error) { return w.heldNow() > 0, nil })
			b.pg.Exec(fmt.Sprintf(insert, old+1, all))
			if step == 0 {
				p.Kill()
				w.discard()
			} else {
				w.release()
			}
			p.Wait(longTimeout)
			p = b.stream()
			seen := map[string]int{}
			for _, r := range b.kafka.WaitCommitted(t, topic, aggregates*all) {
				key, seq := string(r.Key), string(r.Value)
				if seen[key]++; seq != fmt.Sprint(seen[key]) {
					t.Fatalf("event %s of %s comes where %d should", seq, key, seen[key])
				}
			}
			b.stop(p)
			if n := len(b.kafka.Committed(t, topic)); n != aggregates*all {
				t.Errorf("%d events, want %d", n, aggregates*all)
			}
		})
	}
}

// A row that moves to another partition is an insert in the WAL, and would be a second event.
func TestAnOutboxPartitionedByItsMarkIsRefused(t *testing.T) {
	t.Parallel()
	for _, after := range []string{"keep", "mark"} {
		b := newFixture(t, `CREATE TABLE outbox (id bigserial, event_id uuid, event_type text, payload json, status text DEFAULT 'pending') PARTITION BY LIST (status);
			CREATE TABLE outbox_new PARTITION OF outbox FOR VALUES IN ('pending'); CREATE TABLE outbox_done PARTITION OF outbox DEFAULT`)
		b.set("outbox", []any{map[string]any{"table": "public.outbox", "after": after}})
		p := b.start()
		if code := p.Wait(longTimeout); code != 4 {
			t.Errorf("after %s: exit code %d, want 4", after, code)
		}
		if said := p.Stderr(); !strings.Contains(said, "partitioned by status") || !strings.Contains(said, "published_at timestamptz") {
			t.Errorf("after %s: it says %s", after, said)
		}
	}
}

// Rows written to a new outbox table before walrelay publishes it are not in any stream.
func TestARecreatedOutboxTableIsReadAtOnce(t *testing.T) {
	t.Parallel()
	b := newFixture(t, outboxSchema)
	topic := "anew." + b.name
	insert := func(n int) string {
		return fmt.Sprintf(`INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload) VALUES (gen_random_uuid(), 'a', %d, 't', '%d')`, n, n)
	}
	b.set("snapshot.mode", "initial")
	b.set("outbox", []any{map[string]any{"table": "public.outbox", "topic": topic, "snapshot": "all"}}) // its rows are new
	p := b.stream()
	b.pg.Exec(insert(1))
	b.kafka.WaitCommitted(t, topic, 1)
	b.pg.Exec("BEGIN; DROP TABLE outbox; " + outboxSchema + "; " + insert(2) + "; COMMIT")
	b.kafka.WaitCommitted(t, topic, 2)
	b.pg.Exec(insert(3))
	b.kafka.WaitCommitted(t, topic, 3)
	b.stop(p)
	var got []string
	for _, r := range b.kafka.Committed(t, topic) {
		got = append(got, string(r.Value))
	}
	if want := []string{"1", "2", "3"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// newBacklogScenario creates an outbox with these columns and 20 events for each of 10 aggregates, in one
// transaction. n is an event's index in its aggregate.
func newBacklogScenario(t *testing.T, columns string, entry yamlMap) *scenario {
	t.Helper()
	c := newOutboxScenario(t, "public.outbox", "CREATE TABLE outbox (event_id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregate_id text, event_type text DEFAULT 't', payload json, n int, "+columns+")")
	whole := yamlMap{"table": "public.outbox", "topic": c.name + ".events", "snapshot": "all"}
	mergeYAML(whole, entry)
	return c.set(yamlMap{"snapshot": yamlMap{"mode": "initial", "chunk-rows": 7}, "batch": yamlMap{"max-records": 20}, "outbox": []yamlMap{whole}})
}

const backlogRows = `INSERT INTO outbox (aggregate_id, n, payload%s) SELECT 'a' || a, s, to_jsonb(s)%s FROM generate_series(1, 20) s, generate_series(1, 10) a ORDER BY s, a`

// expectInOrder expects each aggregate's 20 events once, in order.
func (c *scenario) expectInOrder() {
	c.t.Helper()
	seen := map[string]int{}
	records := c.kafka.Committed(c.t, c.name+".events")
	for _, r := range records {
		key := string(r.Key)
		if seen[key]++; string(r.Value) != fmt.Sprint(seen[key]) {
			c.t.Errorf("event %s of %s comes where %d should", r.Value, key, seen[key])
		}
	}
	if len(records) != 200 {
		c.t.Errorf("%d events, want 200", len(records))
	}
}

// Rows of one transaction share now(), and a uuid implies no order. Their number in the aggregate does, if present.
func TestTheBacklogKeepsTheOrderOfItsNumbers(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		columns, number string
		entry           yamlMap
	}{
		"beside a time":    {"created_at timestamptz NOT NULL DEFAULT now(), aggregate_seq int NOT NULL", "aggregate_seq", nil},
		"without a time":   {"created_at timestamptz, version bigint NOT NULL", "version", nil},
		"by another name":  {"created_at timestamptz NOT NULL DEFAULT now(), place smallint NOT NULL", "place", yamlMap{"columns": yamlMap{"seq": "place"}}},
		"in the whole log": {"created_at timestamptz NOT NULL DEFAULT now(), sequence_num bigserial", "", nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := newBacklogScenario(t, tt.columns, tt.entry)
			if tt.number == "" {
				c.pg.Exec(fmt.Sprintf(backlogRows, "", ""))
			} else {
				c.pg.Exec(fmt.Sprintf(backlogRows, ", "+tt.number, ", s"))
			}
			c.catchUp()
			c.expectInOrder()
			if said := c.proc.Stderr(); strings.Contains(said, logmsg.BacklogOrderHint) {
				t.Errorf("it says that the order is not known: %s", said)
			}
		})
	}
}

// If the order of existing rows cannot be determined, that is logged.
//
//test:extended
func TestAnUnorderedBacklogIsLogged(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ columns, text string }{
		"nothing":          {"version int", logmsg.BacklogByKey},
		"a time":           {"created_at timestamptz NOT NULL DEFAULT now(), aggregate_seq int", logmsg.BacklogByTime},
		"nothing to order": {"version int", ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newBacklogScenario(t, tt.columns, nil)
			if tt.text != "" {
				c.pg.Exec(fmt.Sprintf(backlogRows, "", ""))
			}
			c.catchUp()
			said := c.proc.Stderr()
			if !strings.Contains(said, tt.text) || strings.Count(said, logmsg.BacklogOrderHint) != min(len(tt.text), 1) {
				t.Errorf("want %q, once: %s", tt.text, said)
			}
			if tt.text == logmsg.BacklogByKey {
				c.waitIncident("outbox-rows-out-of-order")
			}
		})
	}
}

// The update gives every row a new transaction id, whether it was sent or not.
func TestABacklogWithOnlyAUUIDGoesByTransactionIDsAndResumes(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, "note text", nil)
	for n := 1; n <= 20; n++ {
		c.pg.Exec(fmt.Sprintf("INSERT INTO outbox (aggregate_id, payload) SELECT 'a' || a, '%d' FROM generate_series(1, 10) a", n))
	}
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.FirstProduced, 4))
	c.waitKilled()
	if n := len(c.kafka.Committed(t, c.name+".events")); n == 0 || n == 200 {
		t.Fatalf("%d events before the restart, want some", n)
	}
	c.pg.Exec("CLUSTER outbox USING outbox_pkey; UPDATE outbox SET note = 'changed'")
	c.catchUp()
	c.expectInOrder()
}

// A read keeps its original order if the table is altered. A different order would send delivered events again.
func TestABacklogResumesInItsOriginalOrder(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, "aggregate_seq int", nil)
	c.pg.Exec(fmt.Sprintf(backlogRows, ", aggregate_seq", ", s"))
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.FirstProduced, 3))
	c.waitKilled()
	if n := len(c.kafka.Committed(t, c.name+".events")); n == 0 || n == 200 {
		t.Fatalf("%d events before the restart, want some", n)
	}
	c.pg.Exec("ALTER TABLE outbox ALTER COLUMN aggregate_seq SET NOT NULL")
	c.catchUp()
	ids := map[string]int{}
	for _, r := range c.kafka.Committed(t, c.name+".events") {
		ids[string(r.Headers[0].Value)]++
	}
	total := 0
	for id, n := range ids {
		if total += n; n != 1 {
			t.Errorf("event %s is there %d times", id, n)
		}
	}
	if total != 200 {
		t.Errorf("%d events, want 200", total)
	}
}
