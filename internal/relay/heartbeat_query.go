package relay

import (
	"context"
	"errors"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// heartbeatTimeout limits one run of source.heartbeat-query, which may hold locks that the application needs.
const heartbeatTimeout = 10 * time.Second

// heartbeatQuery runs source.heartbeat-query on its own connection. The stream neither needs it nor waits for it.
type heartbeatQuery struct {
	sql      string
	interval time.Duration
	open     replication.Connector
	log      zerolog.Logger

	conn *replication.Conn
}

func (h *heartbeatQuery) run(ctx context.Context) {
	if h.sql == "" {
		return
	}
	defer h.close(ctx)
	tick := time.NewTicker(h.interval)
	defer tick.Stop()
	var outage connect.Outage
	for {
		if err := h.execute(ctx); err != nil {
			h.close(ctx)
			if ctx.Err() == nil && outage.Fail(time.Now(), replication.CodeOf(err)) {
				h.log.Warn().Err(err).Msg(logmsg.HeartbeatQueryFailed)
			}
		} else if _, ended := outage.End(); ended {
			h.log.Info().Msg("source.heartbeat-query works again")
		}
		if _, ok := postgres.Idle(ctx, h.conn, h.close, tick.C); !ok {
			return
		}
	}
}

func (h *heartbeatQuery) execute(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*heartbeatTimeout)
	defer cancel()
	if h.conn == nil {
		if h.conn, err = h.open(ctx); err != nil {
			return err
		}
		const limit = "SELECT pg_catalog.set_config('statement_timeout', $1, false)"
		if _, err := h.conn.Exec(ctx, limit, heartbeatTimeout.String()); err != nil {
			return err
		}
	}
	// The simple protocol allows several statements, as Debezium does. Close discards their rows.
	pg := h.conn.PgConn()
	if err := pg.Exec(ctx, h.sql).Close(); err != nil {
		return err
	}
	if pg.TxStatus() != 'I' {
		return errors.New("it left a transaction open, which is rolled back; end it with COMMIT")
	}
	return nil
}

func (h *heartbeatQuery) close(ctx context.Context) {
	if h.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := h.conn.Close(ctx); err != nil {
		h.log.Debug().Err(err).Msg("heartbeat connection closed")
	}
	h.conn = nil
}
