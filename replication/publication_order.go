package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Order is the creation order of a publication and a slot. Decoding looks a publication up in the catalog as of
// each change. So a slot cannot use a publication that is newer than the WAL it still has to read.
type Order int

// The orders. Streaming with OrderUnknown is safe: if the publication is too new, the server reports it before
// anything is lost. See PublicationTooNew and NoticeTooNew.
const (
	OrderUnknown Order = iota
	OrderPublicationFirst
	OrderSlotFirst
)

// probeTimeout limits the probe, which decodes the slot's first source transaction. If that takes longer, the order
// stays unknown.
const probeTimeout = "5s"

// ReadOrder determines the creation order from the ages of the catalog row and the slot. If they prove nothing, it
// peeks at the slot's first transaction, unless the slot is in use. It changes nothing.
func ReadOrder(ctx context.Context, connect Connector, publication, slot string) (Order, error) {
	tooNew := false
	conn, err := connect(ctx, WithNotice(func(n *pgconn.Notice) { tooNew = tooNew || NoticeTooNew(n) }))
	if err != nil {
		return OrderUnknown, err
	}
	defer closeQuietly(ctx, conn)
	older, err := ProvablyOlder(ctx, conn, publication, slot)
	if err != nil {
		return OrderUnknown, err
	}
	if older {
		return OrderPublicationFirst, nil
	}
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "SET LOCAL statement_timeout = '"+probeTimeout+"'"); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, `SELECT count(*) FROM pg_catalog.pg_logical_slot_peek_binary_changes($1, NULL, 1,
  'proto_version', '1', 'publication_names', $2)`, slot, quoteNames([]string{publication}))
		return err
	})
	switch {
	case tooNew || PublicationTooNew(err):
		return OrderSlotFirst, nil
	case err == nil, HasCode(err, CodeQueryCanceled), HasCode(err, CodeObjectInUse), HasCode(err, CodeObjectNotReady):
		// One good transaction proves nothing about later ones.
		return OrderUnknown, ctx.Err()
	}
	return OrderUnknown, fmt.Errorf("probe slot %s: %w", slot, err)
}

// PublicationTooNew reports whether decoding failed because a publication did not exist when the change was written
// (PostgreSQL 14 to 17). The failure is permanent, so callers return RefuseNewPublication instead of retrying.
func PublicationTooNew(err error) bool {
	var pgErr *pgconn.PgError
	return errors.Is(err, ErrPublicationTooNew) ||
		errors.As(err, &pgErr) && pgErr.Code == CodeUndefinedObject && pgErr.Routine == "get_publication_oid"
}

// NoticeTooNew detects the same on PostgreSQL 18 and later, which only warns and skips the change. The warning
// arrives on the stream's connection before any data after the gap. The stream must then stop, confirm nothing more
// and end with RefuseNewPublication (DESIGN, invariant 6).
func NoticeTooNew(n *pgconn.Notice) bool {
	return n != nil && n.Code == CodeObjectNotReady && n.Routine == "LoadPublications"
}

// RefuseNewPublication is the *checkpoint.Refusal for a slot whose WAL is older than
// a publication; err may be nil.
func RefuseNewPublication(publication, slot string, confirmed checkpoint.LSN, err error) error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("slot %q (confirmed %s) is older than publication %q, "+
			"and a slot cannot be used with a publication created after it",
			slot, confirmed, publication),
		Risk: fmt.Sprintf("changes committed between %s and a new slot are not streamed; a snapshot reads the rows",
			confirmed),
		Err: err,
	},
		"if source.publication was changed, set it back",
		"otherwise "+problem.Run("walrelay slot drop -c FILE")+", then start again, or, if that is refused because of the "+
			"checkpoint, "+advise.Recover(false),
		"publications are created first, then the slot")
}

// ProvablyOlder reports whether the publication is older than everything that the slot still decodes. That is so if
// its catalog row was written before the slot's catalog_xmin, because every snapshot of the slot sees such
// transactions. False only means unproven: the row may have been altered since, or another transaction was running
// when the slot was created.
func ProvablyOlder(ctx context.Context, conn *pgx.Conn, publication, slot string) (bool, error) {
	var older bool
	// age() is largest for the frozen xid 2. A negative age means more than two billion transactions ago, because
	// no xid is in the future.
	err := postgres.QueryRow(ctx, conn, `
SELECT pg_catalog.age(p.xmin) > pg_catalog.age(s.catalog_xmin) OR pg_catalog.age(p.xmin) < 0
  FROM pg_catalog.pg_publication p, pg_catalog.pg_replication_slots s
 WHERE p.pubname = $1 AND s.slot_name = $2 AND s.catalog_xmin IS NOT NULL`, publication, slot).Scan(&older)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("compare ages of publication %s and slot %s: %w", publication, slot, err)
	}
	return older, nil
}
