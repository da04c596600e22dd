package replication

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
)

// ErrOtherServer means that two connections with the same DSN reached different servers, as during a failover.
// What one server reports about slots, WAL and tables does not hold for the other.
var ErrOtherServer = errors.New("the database's address now leads to a different server, or the server has restarted")

// PinServer makes connections with cfg fail with ErrOtherServer unless they reach the same server as conn.
// cfg must come from WalsenderConfig.
func PinServer(cfg *pgconn.Config, conn *Conn) {
	identify, pinned := cfg.AfterConnect, conn.PgConn().Conn()
	cfg.AfterConnect = func(ctx context.Context, c *pgconn.PgConn) error {
		if err := identify(ctx, c); err != nil {
			return err
		}
		if !sameServer(pinned, c.Conn()) {
			return ErrOtherServer
		}
		return nil
	}
}
