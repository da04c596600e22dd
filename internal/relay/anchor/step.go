package anchor

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// step moves the anchor slot to a point, and frees the WAL before it. DESIGN.md explains why it confirms first.
func (k *Keeper) step(ctx context.Context, to point) error {
	err := k.confirm(ctx, to.lsn)
	if err == nil {
		k.oldest = to
		k.SetPosition(checkpoint.Anchor{LSN: to.lsn, At: to.at})
	} else if !k.logged.noWalsender && ctx.Err() == nil {
		k.log.Warn().Err(err).Str("slot", k.name).Msg("cannot use a walsender to move the anchor slot, " +
			"so the server reads more WAL; check that max_wal_senders leaves one free")
	}
	k.logged.noWalsender = err != nil
	if err := replication.AdvanceSlot(ctx, k.conn, k.name, to.lsn); err != nil {
		return err
	}
	k.oldest = to
	return nil
}

// walsenderConfig is for a replication connection to the server that streams.
func (k *Keeper) walsenderConfig() (*pgconn.Config, error) {
	cfg, err := replication.WalsenderConfig(k.o.DSN, k.o.AppName, k.o.ConnOptions...)
	if err == nil {
		replication.PinServer(cfg, k.conn)
	}
	return cfg, err
}

// confirm sets the anchor slot's confirmed LSN. The start of a stream, a status update and the stream's end are sent
// in one write, so the walsender stops before it has decoded anything.
func (k *Keeper) confirm(ctx context.Context, lsn checkpoint.LSN) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	cfg, err := k.walsenderConfig()
	if err != nil {
		return err
	}
	conn, err := replication.ConnectReplication(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }() // the outcome is known by then
	update := []byte{'r'}
	for range 3 { // written, flushed, applied
		update = binary.BigEndian.AppendUint64(update, uint64(lsn))
	}
	update = append(update, make([]byte, 8+1)...) // no time, and no request for a reply
	out := conn.Frontend()
	out.Send(&pgproto3.Query{String: fmt.Sprintf(
		"START_REPLICATION SLOT %s LOGICAL %s (proto_version '1', publication_names 'unused')",
		pgx.Identifier{k.name}.Sanitize(), lsn)})
	out.Send(&pgproto3.CopyData{Data: update})
	out.Send(&pgproto3.CopyDone{})
	for err = out.Flush(); err == nil; {
		var msg pgproto3.BackendMessage
		msg, err = conn.ReceiveMessage(ctx)
		switch msg := msg.(type) {
		case *pgproto3.ErrorResponse:
			err = pgconn.ErrorResponseToPgError(msg)
		case *pgproto3.ReadyForQuery: // the slot is released
			return nil
		}
	}
	return fmt.Errorf("confirm %s for slot %s: %w", lsn, k.name, err)
}
