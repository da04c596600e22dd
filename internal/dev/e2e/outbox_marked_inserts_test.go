package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// emitMarked inserts an event with an SQL value in its mark column.
func (s *eventShop) emitMarked(id int, mark string) {
	s.PG.Exec(fmt.Sprintf("INSERT INTO outbox (id, aggregate_type, published_at) VALUES (%d, 'good', %s)", id, mark))
}

func TestAMarkedInsertIsAnEventIfTheFileSaysSoOrItsMarkIsAPlaceholder(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		for i, placeholder := range []string{"'0001-01-01 00:00:00+00'", "'epoch'", "'-infinity'", "'9999-12-31'"} {
			s.emitMarked(1+i, placeholder)
		}
		s.command(0, "run --until-caught-up")
		s.config = strings.Replace(s.config, "after: mark", "after: mark, marked-inserts: send", 1)
		s.emitMarked(5, "now()")
		s.command(0, "run --until-caught-up")
		s.has("good", "1 2 3 4 5")
	})
}

//test:extended
func TestAMarkedInsertIsSkippedUnlessADefaultMayHaveMarkedIt(t *testing.T) {
	t.Parallel()
	for kind, c := range map[string]struct{ values, pending, marked string }{
		"timestamptz": {"", "NULL", "now()"},
		"boolean":     {", value: false", "true", "false"},
		"char(9)":     {", value: SENT, also: [VOID]", "'NEW'", "'VOID'"},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			eachEventSource(t, "backlog", func(s *eventShop) {
				const alter = "ALTER TABLE outbox ALTER published_at "
				s.SQL(alter + "TYPE " + kind + " USING NULL, ADD created_at timestamptz DEFAULT now()")
				s.SQL(alter + "SET DEFAULT " + c.pending)
				s.config = strings.Replace(s.config, "after: mark",
					"after: mark, marked-inserts: skip, published: {column: published_at"+c.values+"}", 1)
				s.command(0, "run --until-caught-up")
				from := s.PG.Value("SELECT pg_current_wal_lsn()::text")
				s.start()
				s.emitMarked(1, c.marked)
				s.emit(2, "good")
				s.has("good", "2")
				s.contains(s.get("/metrics"), "walrelay_outbox_skipped_inserts_total{")
				s.contains(s.running.Stderr(), "skipping outbox rows")
				s.command(0, "verify --repair --table public.outbox", "inserted already marked")
				s.Kafka.CreateTopic(s.t, s.Name+".again.good", 1)
				s.command(0, "replay --dry-run --topic-prefix "+s.Name+".again --from-lsn "+from,
					"skipping outbox rows", "would deliver 1 records")

				s.SQL(alter + "SET DEFAULT " + c.marked)
				s.emit(3, "good")
				s.has("good", "2 3")
				s.running.Kill()
				s.emit(4, "good")
				s.SQL(alter + "SET DEFAULT " + c.pending)
				s.emitMarked(5, c.marked)
				s.command(0, "run --until-caught-up", "a default may have set the mark")
				s.has("good", "2 3 4")
			})
		})
	}
}

func TestASkippedInsertIsAWarningUntilItIsDismissed(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		waitWarning := func(want bool) {
			harness.WaitFor(t, "the warning to come or go", longTimeout, func() (bool, error) {
				return strings.Contains(s.get("/status"), "skip has left out rows") == want, nil
			})
		}
		s.config = strings.Replace(s.config, "after: mark", "after: mark, marked-inserts: skip", 1)
		s.emitMarked(1, "'0001-01-01 00:00:00+00'") // Go's zero time
		s.command(0, "run --until-caught-up")
		s.config = strings.Replace(s.config, ", marked-inserts: skip", "", 1)
		s.start()
		s.PG.Exec("DELETE FROM outbox WHERE id = 1")
		s.emitMarked(1, "'0001-01-01 00:00:00+00'")
		s.has("good", "1")
		s.command(0, "verify --repair --table public.outbox")
		waitWarning(true)
		s.command(0, "dismiss marked-inserts-skipped --table public.outbox --yes")
		waitWarning(false)
	})
}
