package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// movingOutbox is partitioned by a column that the application updates.
const movingOutbox = `CREATE TABLE outbox (id uuid DEFAULT gen_random_uuid(), event_type text, aggregate_id text, payload jsonb,
	  created_at timestamptz NOT NULL DEFAULT now(), relayed bool NOT NULL DEFAULT false) PARTITION BY LIST (relayed);
	CREATE TABLE outbox_new PARTITION OF outbox FOR VALUES IN (false);
	CREATE TABLE outbox_old PARTITION OF outbox FOR VALUES IN (true)`

// eventKeys returns the keys of the events, sorted.
func (b *snapshotFixture) eventKeys(p *harness.Proc, topic string) string {
	b.t.Helper()
	var keys []string
	for _, r := range b.deliveredLog(p).Records {
		if r.Topic == topic {
			keys = append(keys, string(r.Key))
		}
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

// An update of the partition key is a delete and an insert in the WAL, and no event.
func TestOutboxRowsThatMoveToAnotherPartition(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, movingOutbox)
	b.set("outbox", []yamlMap{{"table": "public.outbox", "topic": "{prefix}.events", "snapshot": "all"}})
	topic := b.name + ".events"
	event := func(key string) string {
		return "INSERT INTO outbox (event_type, aggregate_id, payload) VALUES ('t', '" + key + "', '{}'); "
	}
	p := b.start()
	b.expectRefusal(p, "outbox table public.outbox is partitioned by relayed")
	fix := regexp.MustCompile(`ALTER TABLE .* ADD PRIMARY KEY \([^)]*\)`).FindString(p.Stderr())
	if fix == "" {
		t.Fatalf("no statement that helps in: %s", p.Stderr())
	}
	b.pg.Exec(fix)
	b.pg.Exec(event("a"))
	p = b.stream()
	b.waitTable(p, "public.outbox", allRows)
	b.pg.Exec(event("b"))
	b.pg.Exec("UPDATE outbox SET relayed = true")
	b.exec(b.session(), "BEGIN; "+event("c")+"UPDATE outbox SET relayed = true WHERE NOT relayed; "+event("d")+"COMMIT")
	b.waitCaughtUp(p)
	b.stop(p)
	b.pg.Exec("UPDATE outbox SET relayed = NOT relayed")
	b.pg.Exec("WITH gone AS (DELETE FROM outbox WHERE aggregate_id = 'a' RETURNING *) INSERT INTO outbox SELECT * FROM gone")
	b.pg.Exec(event("e"))
	b.pg.Exec("DELETE FROM outbox") // the publication must not make this fail
	p = b.stream()
	if got := b.eventKeys(p, topic); got != "a b c d e" {
		t.Errorf("events %q, want each once", got)
	}
}

// A maintenance job takes rows out of the default partition, whose primary key does not have the event's id.
func TestOutboxRowsThatLeaveTheDefaultPartition(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE outbox (n bigserial, id uuid DEFAULT gen_random_uuid(), event_type text, aggregate_id text, payload jsonb,
		  created_at date NOT NULL DEFAULT '2026-03-05', PRIMARY KEY (n, created_at)) PARTITION BY RANGE (created_at);
		CREATE TABLE outbox_default PARTITION OF outbox DEFAULT`)
	b.set("outbox", []yamlMap{{"table": "public.outbox", "topic": "{prefix}.events"}})
	p := b.stream()
	b.pg.Exec("INSERT INTO outbox (event_type, aggregate_id, payload) SELECT 't', g, '{}' FROM generate_series(1, 5) g")
	b.exec(b.session(), `BEGIN; CREATE TEMP TABLE moving AS SELECT * FROM outbox; DELETE FROM outbox_default;
		CREATE TABLE outbox_march PARTITION OF outbox FOR VALUES FROM ('2026-03-01') TO ('2026-04-01'); INSERT INTO outbox SELECT * FROM moving; COMMIT`)
	if got := b.eventKeys(p, b.name+".events"); got != "1 2 3 4 5" {
		t.Errorf("events %q, want each once", got)
	}

	// The deletes of a detached partition are not published, so only the operator knows that the row has moved.
	b.pg.Exec("INSERT INTO outbox (event_type, aggregate_id, payload, created_at) VALUES ('t', 6, '{}', '2026-04-05')")
	// A walsender of PostgreSQL 14 that has sent a row of the partition may go on publishing it. A new one does not.
	b.waitCaughtUp(p)
	b.stop(p)
	b.pg.Exec(`ALTER TABLE outbox DETACH PARTITION outbox_default;
		CREATE TABLE outbox_april PARTITION OF outbox FOR VALUES FROM ('2026-04-01') TO ('2026-05-01');
		WITH gone AS (DELETE FROM outbox_default RETURNING *) INSERT INTO outbox TABLE gone;
		ALTER TABLE outbox ATTACH PARTITION outbox_default DEFAULT`)
	p = b.stream()
	answerCopies(t, p)
	if got := b.eventKeys(p, b.name+".events"); got != "1 2 3 4 5 6" {
		t.Fatalf("events %q, want each once", got)
	}
	if r, code, said := b.verify(p, "--table", "public.outbox"); len(r.Tables) != 1 || r.Tables[0].Doubled != 0 {
		t.Errorf("verify has the exit code %d, and finds a duplicate: %s", code, said)
	}
	wantLine(t, p.WaitLog(snapshotTimeout, harness.Text(logmsg.OutboxReattached)), harness.Text("sent twice"))
}
