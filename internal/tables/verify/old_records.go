package verify

import (
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/snapshot"
)

// columnsPending reports whether the connector has yet to notice a change of columns, which it may then repair.
func (v *run) columnsPending(ctx context.Context, cp checkpoint.Checkpoint, tables []snapshot.Table) (bool, error) {
	names := map[uint32]string{}
	for _, t := range tables {
		if t.Outbox {
			continue
		}
		stored, err := content.Parse(cp.Members[t.String()].Content)
		if err != nil {
			return false, err
		}
		if stored.OID == t.OID {
			names[t.OID] = stored.Names
		}
	}
	if len(names) == 0 {
		return false, nil
	}
	layouts, err := content.ReadLayouts(ctx, v.conn, slices.Sorted(maps.Keys(names)))
	for oid, layout := range layouts {
		if layout.Names() != names[oid] {
			return true, nil
		}
	}
	return false, err
}
