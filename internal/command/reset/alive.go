package reset

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
)

// refuseAlive refuses to reset a connector that runs without holding a slot here: it waits, polls, or uses another
// cluster. Only Kafka can tell for certain, which takes longer than the pause between two of the connector's attempts.
func (s *search) refuseAlive(ctx context.Context, f Found) error {
	var sessions int
	err := s.conn.QueryRow(ctx, `
SELECT count(*) FROM pg_catalog.pg_stat_activity a
 WHERE datname = current_database() AND application_name = $1 AND pid <> pg_catalog.pg_backend_pid()
   AND ($2 OR pid IN (SELECT pid FROM pg_catalog.pg_locks WHERE locktype = 'advisory'))`,
		s.o.AppName, s.o.Start != nil).Scan(&sessions)
	if err != nil {
		return fmt.Errorf("look for the connector's sessions: %w", err)
	}
	// A copy of the disk has the cluster's identity, and may have the slot, but at an older position.
	ranHere := f.Source == (checkpoint.Source{}) && s.claims.Slots[s.o.Slot].ConfirmedFlush >= s.cp.Position.LSN
	mayBeAlive := sessions > 0 || !ranHere
	alive := false
	switch {
	case s.o.Start == nil && sessions > 0: // it polls, and holds the locks of ownership.Sender
		alive = true
	case s.exists && mayBeAlive:
		alive, err = s.store.Probe(ctx, s.o.Producer.TransactionalID, kafka.ProbeTime())
	}
	if err != nil {
		return fmt.Errorf("nothing was removed: find out whether the connector is running: %w", err)
	}
	if !alive {
		return nil
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("nothing was removed: connector %s is running, on this or another cluster", s.o.Router.Name),
		Risk: "it would lose its position",
		Remedy: "if this file is for a copy of its database, give the file other brokers, or another name and other " +
			"event topics; otherwise stop the connector, then run this command again",
	}
}
