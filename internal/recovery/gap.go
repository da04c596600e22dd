package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/detect/membership"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/verify"
	"github.com/walrelay/walrelay/replication"
)

// outboxesAtRisk lists the outbox tables that may have events in skipped WAL, in spite of the evidence.
func (s *session) outboxesAtRisk(e evidence, foreign bool) []string {
	return slices.DeleteFunc(advise.Outboxes(s.Live), func(table string) bool {
		if foreign && slices.Contains(e.unpublished, table) { // it begins as a new outbox
			return true
		}
		return e.report != nil && slices.ContainsFunc(e.report.Tables, func(t verify.TableReport) bool {
			// The application may delete each row at once.
			showsGaps := t.Rows > 0 || s.o.After.Of(table) == outbox.Delete
			return t.Table == table && showsGaps && t.HasEveryEvent()
		})
	})
}

// markGap stores a warning for each outbox in m.atRisk. verify finds the missing events by its window.
func (s *session) markGap(ctx context.Context, cp *checkpoint.Checkpoint, m movement) error {
	if len(m.atRisk) == 0 {
		return nil
	}
	var now time.Time
	if err := s.Conn.QueryRow(ctx, "SELECT pg_catalog.now()").Scan(&now); err != nil {
		return fmt.Errorf("read the server's time: %w", err)
	}
	tables, err := replication.NumberedColumns(ctx, s.Conn, m.atRisk, nil)
	if err != nil {
		return err
	}
	here := newAdoption(nil, tables).tables
	cp.Members = maps.Clone(cp.Members)
	for _, table := range m.atRisk {
		member, window := s.Live.Members[table], membership.SkippedWindow(s.Live, table, now)
		if m.foreign { // only times mean the same on this server
			member = checkpoint.Member{OID: here[table].OID, Outbox: true, Began: checkpoint.CatalogPoll{At: member.Began.At}}
			window.Horizon = 0
		}
		if member.OID != 0 {
			cp.Members[table] = membership.WithSkippedEvents(table, member, m.to, window)
		}
	}
	return nil
}
