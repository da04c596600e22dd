package relay

import (
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// chooseReading sets the faster ways in which the stream may read. Neither changes its events.
func (s *session) chooseReading(o *replication.StreamOptions) {
	if s.restored {
		return // either can end the stream early, and the remedy would then repeat changes
	}
	if p := &s.memory.streamingPause; p.over(s.facts.Slot.RestartLSN, time.Now()) {
		p.active, o.SpoolLimit = false, s.o.SpoolLimit
	}
	tables, status, outboxes := s.tables, s.status, s.o.Snapshot.Outbox
	o.Backlog = s.catchUp.Backlog(pastwal.Source{
		Stream: s.stream, Slot: o.Slot, Publications: o.Publications, Tables: len(s.plan.All) + len(s.plan.Insert),
		Config: s.o.WalsenderConfig, Server: s.conn, Streams: o.SpoolLimit > 0,
		Wanted: func() bool {
			return status.current().Phase == connector.PhaseStreaming && readsAllowPass(tables.Snapshot(), outboxes)
		},
		ReadsWait: func() bool { // they are unknown during a start
			return status.current().Phase != connector.PhaseStreaming || hasUnfinished(tables.Snapshot())
		},
	})
}

// hasUnfinished reports whether a table is neither read nor paused.
func hasUnfinished(reads *snapshot.Status) bool {
	return reads != nil && reads.Done+reads.Paused != reads.Total
}

// readsAllowPass reports whether a catch-up pass, which ends the session, undoes no work of the snapshot. A table that
// has sent no row yet loses nothing: its rows wait for the backlog anyway. But an unread outbox table holds the slot
// back, so the next session would receive the backlog again.
func readsAllowPass(reads *snapshot.Status, outboxes map[string]string) bool {
	if !hasUnfinished(reads) {
		return true
	}
	for name, t := range reads.Tables {
		state := checkpoint.TableState(t.State)
		if state != checkpoint.TableWaiting && state != checkpoint.TablePending && state != checkpoint.TableReading {
			continue
		}
		if _, isOutbox := glob.Lookup(outboxes, name); isOutbox || t.Rows > 0 {
			return false
		}
	}
	return true
}
