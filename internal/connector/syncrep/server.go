package syncrep

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	queryTimeout = 30 * time.Second
	// stopDelay lets a query finish after a stop. One that is cancelled closes the connection, which the stop may need.
	stopDelay = time.Second
)

// Database is a Server. Its queries need no rights.
type Database struct {
	Conn    *replication.Conn
	AppName string // of the stream
}

// Read implements Server.
func (d Database) Read(ctx context.Context) (State, error) {
	ctx, cancel := limited(ctx)
	defer cancel()
	c, err := replication.ReadCommits(ctx, d.Conn)
	if err != nil {
		return State{}, err
	}
	visible, err := snapshot.ParseMVCC(c.Snapshot)
	return State{Synchronous: c.Standbys != "", Matches: c.WaitFor(d.AppName), Visible: visible, Bound: c.Bound}, err
}

// Commit implements Server.
func (d Database) Commit(ctx context.Context) error {
	ctx, cancel := limited(ctx)
	defer cancel()
	_, err := replication.OpenHorizon(ctx, d.Conn)
	return err
}

// limited returns the context of one query.
func limited(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), queryTimeout)
	release := context.AfterFunc(parent, func() {
		_ = connect.Sleep(ctx, stopDelay) // ends early when the query has returned
		cancel()
	})
	return ctx, func() {
		release()
		cancel()
	}
}
