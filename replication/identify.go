package replication

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walrelay/walrelay/checkpoint"
)

// exitTimeout limits the wait for a walsender to exit.
const exitTimeout = time.Second

// ReadSource is like ReadDatabase, but always returns the system identifier and the timeline. It asks a replication
// connection for them, which it opens with cfg (see WalsenderConfig). If the role has no right to one, or no walsender
// is free, the values of ReadDatabase will do. If they are missing too, the result has all others beside the error.
func ReadSource(ctx context.Context, conn *pgx.Conn, cfg *pgconn.Config) (Database, error) {
	db, err := ReadDatabase(ctx, conn)
	if err != nil {
		return db, err
	}
	system, err := identify(ctx, conn, cfg)
	if err == nil {
		db.SystemID, db.Timeline = system.SystemID, system.Timeline
	} else if db.SystemID == "" || db.Timeline == 0 {
		return db, err
	}
	return db, nil
}

// identify runs IDENTIFY_SYSTEM on the server of conn.
func identify(ctx context.Context, conn *pgx.Conn, cfg *pgconn.Config) (System, error) {
	side, err := Open(ctx, cfg)
	if err != nil {
		return System{}, err
	}
	defer releaseWalsender(side)
	if !side.SameServer(conn) {
		return System{}, fmt.Errorf("identify system: the address now leads to another server: %w", net.ErrClosed)
	}
	return side.Identify(ctx)
}

// releaseWalsender closes a stream that was never started. It waits until the server has closed its side, because the
// caller may need the same walsender next.
func releaseWalsender(s *Stream) {
	defer s.Abort()
	socket := s.conn.Conn()
	if socket.SetDeadline(time.Now().Add(exitTimeout)) != nil {
		return
	}
	s.conn.Frontend().Send(&pgproto3.Terminate{})
	if s.conn.Frontend().Flush() == nil {
		_, _ = io.Copy(io.Discard, socket) // an error ends the wait as well
	}
}

// ReadHistory reads the history of the server's timeline for CheckTimeline. It returns nil if the server is on the
// checkpoint's timeline or on the first one.
func ReadHistory(
	ctx context.Context, cfg *pgconn.Config, cp checkpoint.Source, timeline int32,
) ([]TimelineSwitch, error) {
	if timeline == cp.Timeline || timeline <= 1 {
		return nil, nil
	}
	side, err := Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	defer side.Abort()
	return side.History(ctx, timeline)
}
