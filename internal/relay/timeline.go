package relay

import (
	"context"
	"errors"

	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// errPromoted ends a session that opened its stream on a standby, and then finds a primary. It would have no
// timelineProbe, and so store positions of the new timeline under the old one.
var errPromoted = errors.New("the server was promoted while the stream started; reconnecting")

// identifySource reads the server's identity and timeline history on the connection that will stream.
func (s *session) identifySource(ctx context.Context) (err error) {
	if !s.stream.SameServer(s.conn) {
		return replication.ErrOtherServer
	}
	if s.system, err = s.stream.Identify(ctx); err != nil {
		return err
	}
	s.facts.History = nil
	if s.system.Timeline > 1 {
		s.facts.History, s.historyErr = s.stream.History(ctx, s.system.Timeline)
	}
	return nil
}

// adoptTimeline applies the result of identifySource. It moves the position back to the start of the server's timeline
// if that loses nothing that was delivered.
func (s *session) adoptTimeline() error {
	f := &s.facts
	if !f.Database.InRecovery && f.Database.Timeline > s.system.Timeline {
		return errPromoted
	}
	f.Database.SystemID, f.Database.Timeline = s.system.SystemID, s.system.Timeline
	if f.Checkpoint.IsZero() || f.Checkpoint.Source.Timeline == s.system.Timeline {
		return nil
	}
	if s.historyErr != nil {
		return s.historyErr
	}
	if fork := replication.ForkedBefore(f.Checkpoint, f.History); fork != 0 {
		s.log.Info().Stringer("position", f.Checkpoint.Position.LSN).Stringer("lsn", fork).
			Int32("timeline", s.system.Timeline).
			Msg("the server was promoted and lost WAL, but no delivered transaction; " +
				"streaming from the start of its timeline")
		f.Checkpoint.Position.LSN = fork
	}
	for _, change := range f.History {
		if change.Timeline == f.Checkpoint.Source.Timeline { // a poll can be ahead of the position
			tablestate.ForgetHorizonsAfter(&f.Checkpoint, change.At)
		}
	}
	return nil
}

// sameServer returns a connector that accepts only the server of stream. If it reaches another one, it ends the
// session.
func sameServer(open replication.Connector, stream *replication.Stream, in inbox) replication.Connector {
	return func(ctx context.Context, opts ...replication.ConnOption) (*replication.Conn, error) {
		conn, err := open(ctx, opts...)
		if err != nil || stream.SameServer(conn) {
			return conn, err
		}
		_ = conn.Close(ctx) // unused so far
		in.reportLost(replication.ErrOtherServer)
		return nil, replication.ErrOtherServer
	}
}

// timelineProbe reads a standby's timeline before each delivery. A promotion of the standby, or of its upstream server,
// does not interrupt the stream. A primary needs no probe: its timeline cannot change during a connection.
type timelineProbe struct {
	open   func(context.Context) (*replication.Stream, error)
	stream *replication.Stream // the one that holds the slot
	side   *replication.Stream // never started; nil until needed
}

func (t *timelineProbe) current(ctx context.Context) (int32, error) {
	if t.side == nil {
		side, err := t.open(ctx)
		if err != nil {
			return 0, err
		}
		t.side = side
		if !t.stream.SameServerAs(side) {
			return 0, replication.ErrOtherServer
		}
	}
	system, err := t.side.Identify(ctx)
	return system.Timeline, err
}

func (t *timelineProbe) close() {
	if t.side != nil {
		t.side.Abort()
	}
}
