package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/audit"
)

// changeOutbox delivers two events with each of the entries in turn, and leaves the connector running with the last.
func changeOutbox(t *testing.T, entries ...map[string]any) (*snapshotFixture, *harness.Proc) {
	t.Helper()
	b := newSnapshotFixture(t, `CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id text NOT NULL,
  event_type text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now())`)
	var p *harness.Proc
	for i, entry := range entries {
		if p != nil {
			b.stop(p)
		}
		entry["table"] = "public.outbox"
		b.set("outbox", []map[string]any{entry})
		b.set("audit", map[string]any{"enabled": i == len(entries)-1, "budget": "50%", "interval": "0"})
		p = b.stream()
		b.pg.Exec(fmt.Sprintf(
			"INSERT INTO outbox (aggregate_id, event_type, payload) VALUES ('a%d', 'paid', '{}'), ('b', 'sent', '{}')", i))
		b.waitCaughtUp(p)
	}
	return b, p
}

//test:extended
func TestEventsInAFormerTopicAreNotSentAgain(t *testing.T) {
	t.Parallel()
	for name, topics := range map[string][]string{
		"another name":   {"{prefix}.type.{event_type}", "{prefix}.events"},
		"the same start": {"{prefix}.{event_type}", "{prefix}.{aggregate_id}"},
		"and back":       {"{prefix}.type.{event_type}", "{prefix}.events", "{prefix}.type.{event_type}"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var entries []map[string]any
			for _, topic := range topics {
				entries = append(entries, map[string]any{"topic": topic})
			}
			b, p := changeOutbox(t, entries...)
			now := time.Now()
			s := b.waitAudit(p, "public.outbox", "a result", func(s audit.TableStatus) bool {
				return s.Equal.After(now) || len(s.Differences) > 0
			})
			if len(s.Differences) > 0 {
				t.Errorf("the audit reports %v", s.Differences)
			}
			if _, code, said := b.verify(p, "--repair", "--table", "outbox"); code != 4 || !strings.Contains(said, "former topic") {
				t.Errorf("exit code %d: %s", code, said)
			}
			for _, r := range b.deliveredLog(p).Records {
				if r.Headers["repair"] != "" {
					t.Errorf("event %s was sent again, to %s", r.Headers["id"], r.Topic)
				}
			}
		})
	}
}

// An update gives a row another id, for which there is no event.
//
//test:extended
func TestASettingThatMovesNoEventExcusesNoMissingOne(t *testing.T) {
	t.Parallel()
	b, p := changeOutbox(t,
		map[string]any{"topic": "{prefix}.type.{event_type}"},
		map[string]any{"topic": "{prefix}.type.{event_type}", "null-payload": "null"})
	b.pg.Exec("UPDATE outbox SET id = -id WHERE aggregate_id = 'a0'")
	b.expectVerified(p, "--repair", "--table", "outbox")
	b.expectRepairs(b.name+".type.paid", "a0")
}
