package survey

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// The reason and the remedy for a warehouse's table without a key.
const (
	WarehouseNeedsKey  = "a warehouse needs a key to apply updates and deletes"
	WarehouseKeyRemedy = "add a primary key, or name unique columns under source.keys"
)

// FeedsWarehouse reports whether records have the form of init --for warehouse. A sink then shows the newest record of
// each key as the row.
func FeedsWarehouse(o router.Options) bool {
	return o.Debezium != nil && o.Version && o.Unwrapped && o.RewriteDeletes && !o.Tombstones
}

// WithoutKey returns those tables whose records in a warehouse have no key, even after the script of check --fix.
func WithoutKey(ctx context.Context, conn *replication.Conn, tables []uint32) ([]uint32, error) {
	primary, err := replication.PrimaryKeys(ctx, conn)
	if err != nil {
		return nil, err
	}
	indexes, err := usableIndexes(ctx, conn, tables)
	if err != nil {
		return nil, err
	}
	hasKey := func(oid uint32) bool { return len(primary[oid]) > 0 || len(indexes[oid]) > 0 }
	return slices.DeleteFunc(slices.Clone(tables), hasKey), nil
}
