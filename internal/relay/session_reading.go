package relay

import (
	"errors"

	"github.com/walrelay/walrelay/internal/connector/catchup"
	"github.com/walrelay/walrelay/internal/observe/phase"
	"github.com/walrelay/walrelay/replication"
)

// errStreamAgain ends a session that was started without streaming, once it has passed the reason for that.
var errStreamAgain = errors.New("large transactions can be streamed again")

// chooseReading sets the faster ways in which the stream may read. Neither changes its events.
func (s *session) chooseReading(o *replication.StreamOptions) {
	m := s.memory
	if m.streamedFailed { // that transaction has ended by now
		m.streamedFailed, m.wholeUntil = false, s.system.FlushLSN
	}
	if s.facts.Slot.ConfirmedFlush >= m.wholeUntil {
		m.wholeUntil, o.SpoolLimit = 0, s.o.SpoolLimit
	}
	tables, status := s.tables, s.status
	o.Backlog = s.catchUp.Backlog(catchup.Source{
		Stream: s.stream, Slot: o.Slot, Publications: o.Publications, Tables: len(s.plan.All) + len(s.plan.Insert),
		Config: s.o.WalsenderConfig, Server: s.conn,
		// A pass ends the session, and with it the read of a table without a key.
		Wanted: func() bool {
			read := tables.Snapshot()
			return status.current(nil).Phase == phase.Streaming && (read == nil || read.Done+read.Paused == read.Total)
		},
	})
}
