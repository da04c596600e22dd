// Package syncrep keeps a stream out of the way of PostgreSQL's synchronous replication.
//
// The walsender sends a commit once it is flushed, although it may still wait for a standby, and be lost in a
// failover. And if synchronous_standby_names matches a stream, as * does, the server takes the stream's confirmation for
// a standby's, in every database. So while that setting is not empty, a Gate holds each transaction until queries see
// it, and lets the stream confirm only behind the running transactions. The names do not matter, because they can
// change while commits wait. replication/DESIGN.md has the part of the stream.
package syncrep

import (
	"context"
	"math"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// A held transaction is checked again after half of its wait so far, within these limits.
	minRecheck, maxRecheck = time.Millisecond, 100 * time.Millisecond
	// failureGrace is how long a stream without standbys continues after a failed query. A shutdown ends the
	// connection for queries first, and then waits for the last deliveries.
	failureGrace = 5 * time.Second
	// promptDelay follows a confirmation, and is more than the server usually needs to save the slot. See prompt.
	promptDelay = 100 * time.Millisecond
	// promptWindow is the default of wal_receiver_status_interval, after which a standby repeats its reply anyway.
	promptWindow = 10 * time.Second

	unlimited checkpoint.LSN = math.MaxUint64
)

// State is what one query shows.
type State struct {
	// Synchronous means that commits may wait for a standby. Matches means that the stream can count as one.
	Synchronous, Matches bool
	Visible              snapshot.MVCC
	// Bound is above the xid of every transaction that has begun to commit.
	Bound checkpoint.XID
}

// Server is the server that the stream comes from.
type Server interface {
	Read(context.Context) (State, error)
	// Commit commits an empty transaction, without waiting for a standby.
	Commit(context.Context) error
}

// Gate decides what a stream may deliver and confirm. It belongs to one goroutine. Call Poll before anything else.
type Gate struct {
	server   Server
	interval time.Duration

	state        State
	failingSince time.Time // of the polls; zero if the last one has succeeded
	pollAt       time.Time

	// No commit at or before safe waits for a standby. The same holds for next once the transactions below nextBound
	// have ended. nextBound is 0 if there is no such candidate.
	safe, next checkpoint.LSN
	nextBound  checkpoint.XID

	confirmed   checkpoint.LSN
	confirmedAt time.Time
	promptAt    time.Time // zero unless a confirmation awaits its first prompt

	heldSince, recheckAt time.Time
}

// NewGate returns a Gate that polls the server at an interval.
func NewGate(server Server, interval time.Duration) *Gate {
	return &Gate{server: server, interval: interval, state: State{Synchronous: true}}
}

// Synchronous reports whether commits may wait for a standby.
func (g *Gate) Synchronous() bool { return g.state.Synchronous }

// Limit returns the highest LSN that may be confirmed.
func (g *Gate) Limit() checkpoint.LSN {
	if !g.state.Synchronous {
		return unlimited
	}
	return g.safe
}

// Confirmed records that the stream has been told to confirm lsn.
func (g *Gate) Confirmed(lsn checkpoint.LSN, now time.Time) {
	if lsn <= g.confirmed {
		return
	}
	g.confirmed, g.confirmedAt = lsn, now
	if g.state.Matches && g.promptAt.IsZero() {
		g.promptAt = now.Add(promptDelay)
	}
}

// NextPoll returns when Poll has work.
func (g *Gate) NextPoll() time.Time {
	if !g.promptAt.IsZero() && g.promptAt.Before(g.pollAt) {
		return g.promptAt
	}
	return g.pollAt
}

// Poll queries the server if that is due. The server must have flushed the WAL up to received.
func (g *Gate) Poll(ctx context.Context, received checkpoint.LSN, now time.Time) error {
	if now.Before(g.NextPoll()) {
		return nil
	}
	isRegular := !now.Before(g.pollAt)
	if isRegular {
		g.pollAt = now.Add(g.interval)
	}
	g.promptAt = time.Time{}
	if err := g.read(ctx); err != nil {
		return g.tolerate(err, now)
	}
	g.failingSince = time.Time{}
	if isRegular { // otherwise each confirmation would lead to another
		g.advance(received)
	}
	return g.prompt(ctx, now)
}

// Finish moves Limit as far as it can go now, for the last confirmation of a stream.
func (g *Gate) Finish(ctx context.Context, received checkpoint.LSN) error {
	if !g.state.Synchronous || g.safe >= received {
		return nil
	}
	if err := g.read(ctx); err != nil {
		return err
	}
	g.advance(received)
	return nil
}

func (g *Gate) read(ctx context.Context) error {
	state, err := g.server.Read(ctx)
	if err == nil {
		g.state = state
	}
	return err
}

// tolerate returns the error of a poll, unless the stream may continue without it.
func (g *Gate) tolerate(err error, now time.Time) error {
	if g.failingSince.IsZero() {
		g.failingSince = now
	}
	if g.state.Synchronous || now.Sub(g.failingSince) >= failureGrace {
		return err
	}
	return nil
}

// advance applies a state that was read after the WAL up to received was flushed. The snapshot's Xmax would be no
// bound: the newest commit that waits is at or above it.
func (g *Gate) advance(received checkpoint.LSN) {
	xmin := g.state.Visible.Xmin
	if !g.state.Synchronous || xmin >= g.state.Bound {
		g.safe, g.nextBound = max(g.safe, received), 0
		return
	}
	if g.nextBound != 0 && xmin >= g.nextBound {
		g.safe, g.nextBound = max(g.safe, g.next), 0
	}
	if g.nextBound == 0 {
		g.next, g.nextBound = received, g.state.Bound
	}
}

// prompt makes the standbys reply again. While the server saves a confirmation, a stream that matches can outrank the
// real standby, whose reply then releases no commit. On a quiet server, that commit would wait for the next reply.
func (g *Gate) prompt(ctx context.Context, now time.Time) error {
	mayHaveOutranked := g.state.Matches && now.Sub(g.confirmedAt) < promptWindow
	if !mayHaveOutranked || g.state.Visible.Xmin >= g.state.Bound {
		return nil
	}
	return g.server.Commit(ctx)
}

// Hold returns when to ask again about a transaction that the stream has begun to send, or zero if it may be delivered.
// After an error it may not, however long it has waited.
func (g *Gate) Hold(ctx context.Context, xid checkpoint.XID, now time.Time) (until time.Time, err error) {
	if g.holds(xid) && !now.Before(g.recheckAt) {
		if g.heldSince.IsZero() {
			g.heldSince = now
		}
		g.recheckAt = now.Add(min(max(now.Sub(g.heldSince)/2, minRecheck), maxRecheck))
		err = g.read(ctx)
	}
	if !g.holds(xid) {
		g.heldSince, g.recheckAt = time.Time{}, time.Time{}
	}
	return g.recheckAt, err
}

func (g *Gate) holds(xid checkpoint.XID) bool {
	return g.state.Synchronous && !g.state.Visible.Sees(xid)
}
