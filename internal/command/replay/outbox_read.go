package replay

import (
	"context"
	"errors"

	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
)

// ReadRows passes the rows of an outbox to visit, as outbox replay --all would choose and order them. Each ends with the
// values of some SQL expressions. The connection of f becomes read-only.
func (o Options) ReadRows(
	ctx context.Context, f *undelivered.Finder, rows *undelivered.Rows, extras []string, visit func(replication.Tuple) error,
) error {
	r, err := openRows(ctx, &OutboxOptions{Options: o, Table: rows.Relation.Schema + "." + rows.Relation.Name}, f, rows)
	if err != nil {
		return err
	}
	r.extras = extras
	spool := newRowSpool()
	for err == nil && !r.done {
		err = r.readPage(ctx, func(values [][]byte) error { return spool.add(undelivered.AppendTuple(nil, values)) })
		if err == nil {
			err = spool.each(visit)
		}
		err = errors.Join(err, spool.clear())
	}
	return err
}
