package relay

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/bindings"
)

// outboxMappings holds the mappings of the latest session.
type outboxMappings struct {
	book atomic.Pointer[bindings.Mappings] // the count of pending rows reads it too
	from *checkpoint.Bindings
	conn *replication.Conn // identifies the session
}

func (m *outboxMappings) latest() *bindings.Mappings { return m.book.Load().Copy() }

// mappings returns the outbox mappings of the checkpoint that the session has read last.
func (s *session) mappings() *bindings.Mappings {
	m, stored := &s.memory.mappings, s.facts.Checkpoint.Bindings
	if m.book.Load() == nil || m.conn != s.conn || m.from != stored {
		m.conn, m.from = s.conn, stored
		m.book.Store(bindings.NewMappings(stored))
	}
	return m.book.Load()
}

// mapOutboxes gives each outbox table its mapping, even if it has no event before its next migration. It also renames
// the columns by which the checkpoint identifies delivered rows. Otherwise a backlog would begin again.
func (s *session) mapOutboxes(ctx context.Context) error {
	if len(s.outboxes) == 0 {
		return nil
	}
	oids := slices.Collect(maps.Keys(s.outboxes))
	defer postgres.ReadTogether(s.conn, oids).End()
	described, err := replication.Describe(ctx, s.conn, oids)
	if err != nil {
		return err
	}
	trial, err := s.trialRouters()()
	if err != nil {
		return err
	}
	cp := &s.facts.Checkpoint // the loop's checkpoint shares its maps
	for _, oid := range slices.Sorted(maps.Keys(described)) {
		// The survey reports an entry that does not fit.
		if _, err := trial.OutboxUses(described[oid]); err != nil && s.conn.IsClosed() {
			return err
		}
		if p, ok := cp.Tables[oid]; ok {
			p.Key = s.mappings().CurrentNames(oid, p.Key)
			cp.Tables[oid] = p
		}
		if cp.After != nil && len(cp.After.Tables[oid].Key) > 0 {
			unmarked := cp.After.Tables[oid]
			unmarked.Key = s.mappings().CurrentNames(oid, unmarked.Key)
			cp.After.Tables[oid] = unmarked
		}
	}
	return nil
}

// waitForMark makes a connector whose events wait stay up if an outbox has lost its mark. err has ended the session.
func (s *session) waitForMark(err error) error {
	if !s.o.EventsWait || s.facts.Checkpoint.IsZero() || !errors.Is(err, outbox.ErrNoMark) {
		return err
	}
	return connector.WaitFor(survey.ErrHeld, err)
}
