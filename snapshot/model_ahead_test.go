package snapshot_test

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// This file does for the backlog of an outbox what internal/relay/loop_ahead.go and
// internal/tables/capture/beginnings.go do.

// backlogMerger is the part of a Merger that they use.
type backlogMerger interface {
	Overtakes(*replication.Change) bool
	HoldStream(uint32)
	HoldsStream() bool
	FinishAfter(uint32, checkpoint.LSN)
	NeedsLookAhead() bool
	InsertAhead(*replication.Change)
	ReachedAhead(checkpoint.LSN)
	Dirty() bool
}

// lookAhead is how far a session has read the stream without delivering it.
type lookAhead struct {
	skipped bool // a transaction was read, so the session can deliver no more
	next    int  // the transaction in the WAL
	seq     int  // the next of its changes
}

// beginBacklog follows Add for an unfinished outbox.
func (s *sim) beginBacklog(t *modelTable, p checkpoint.TableProgress) {
	if p.State == checkpoint.TableReading {
		s.m.FinishAfter(t.oid, s.w.flushed)
		if len(p.Ranges) == 0 {
			delete(s.backlogFirst, t.oid)
		}
	}
	if s.backlogFirst[t.oid] {
		s.m.HoldStream(t.oid)
	}
}

// yieldToBacklog reports whether x must wait for a backlog. It ends the session if x has an event that would overtake
// one that is read beside the stream.
func (s *sim) yieldToBacklog(x *modelTxn) bool {
	p := s.durable.position
	if x.end <= p.lsn || x.commit == p.cut {
		return false
	}
	if s.m.HoldsStream() { // only this transaction shows that everything was resent
		s.reached = max(s.reached, p.lsn)
		s.m.Reached(s.reached)
		s.printf("postponed")
		return true
	}
	for seq, c := range x.changes {
		if wire, _ := c.wire(x, seq); s.m.Overtakes(wire) {
			s.printf("the backlog of %s goes first", c.table.name)
			s.backlogFirst[c.table.oid] = true
			s.restart()
			return true
		}
	}
	return false
}

// lookAhead reads up to n messages of the paused stream, or with -1 all that the Merger needs.
func (s *sim) lookAhead(n int) error {
	if s.open != nil || !s.m.HoldsStream() || !s.m.NeedsLookAhead() {
		return errNotNow
	}
	if paused, _ := s.m.Paused(s.now); !paused {
		return errNotNow
	}
	a := &s.ahead
	a.next = max(a.next, s.sent)
	for ; n != 0 && s.m.NeedsLookAhead(); n-- {
		rest := s.w.wal[a.next:]
		if len(rest) == 0 || rest[0].end > s.w.flushed { // a keepalive
			s.reachAhead(s.w.flushed)
			break
		}
		switch x := rest[0]; {
		case len(x.changes) == 0: // an empty one is not sent
			a.next++
		case a.seq == len(x.changes):
			a.next, a.seq = a.next+1, 0
			s.reachAhead(x.end)
		default:
			s.changeAhead(x, a.seq)
			a.skipped, a.seq = true, a.seq+1
		}
	}
	return nil
}

func (s *sim) reachAhead(lsn checkpoint.LSN) {
	s.printf("ahead: reached %s", lsn)
	s.m.ReachedAhead(lsn)
}

func (s *sim) changeAhead(x *modelTxn, seq int) {
	c := x.changes[seq]
	wire, text := c.wire(x, seq)
	s.printf("ahead: %s", c.record(wire))
	if c.op == replication.OpCreate {
		s.m.InsertAhead(wire)
	}
	for i := range text { // it is the stream's memory, and free
		text[i] = 'X'
	}
}

// endLookAhead ends a session that has skipped changes, once no backlog is left and the progress is in a batch.
func (s *sim) endLookAhead() error {
	if paused, _ := s.m.Paused(s.now); paused && s.m.HoldsStream() || s.m.Dirty() {
		s.printf("paused")
		return nil
	}
	s.restart()
	return nil
}

// restart delivers everything consumed so far, and begins the next session.
func (s *sim) restart() {
	s.seal()
	for s.deliverBatch() {
	}
	s.printf("the session ends")
	s.session()
}
