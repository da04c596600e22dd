package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
)

const (
	// AddressTicks is the number of catalog polls between two connections of WatchAddress: 30 seconds by default.
	AddressTicks = 6
	// shutdownGrace lets the last deliveries finish. Unlike a smart shutdown, a fast one ends the session by itself.
	shutdownGrace = 3 * time.Second
)

// SameServer reports whether two connections reach the same server, or whether that is unknown.
func SameServer(a, b *Conn) bool { return sameServer(a.PgConn().Conn(), b.PgConn().Conn()) }

// MustLeave reports whether an error means that every connection to the server in use must be closed.
func MustLeave(err error) bool { return errors.Is(err, ErrOtherServer) || IsShutdown(err) }

// WatchAddress connects at an interval, because open connections notice neither that a name leads to another server,
// nor a smart shutdown, which waits for them. It returns an error for either, or nil when ctx ends. isKnown reports
// whether a new connection has reached the server that is in use.
//
// Any other failure to connect is no reason to give up the connections that work.
func WatchAddress(ctx context.Context, open Connector, isKnown func(*Conn) bool, interval time.Duration) error {
	for connect.Sleep(ctx, interval) == nil {
		conn, err := open(ctx)
		if IsShutdown(err) && connect.Sleep(ctx, shutdownGrace) == nil {
			return fmt.Errorf("the server refuses new connections; closing all others, so that it can stop: %w", err)
		}
		if err != nil {
			continue
		}
		known := isKnown(conn)
		closeQuietly(ctx, conn.PgConn())
		if !known {
			return ErrOtherServer
		}
	}
	return nil
}
