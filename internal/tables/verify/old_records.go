package verify

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/content"
)

// columnsPending reports whether the connector has yet to notice a change of columns, which it may then repair.
func (c *tablePass) columnsPending(ctx context.Context, m checkpoint.Member) (bool, error) {
	if c.table.Outbox {
		return false, nil
	}
	stored, err := content.Parse(m.Content)
	if err != nil || stored.OID != c.table.OID {
		return false, err
	}
	layouts, err := content.ReadLayouts(ctx, c.conn, []uint32{c.table.OID})
	layout, exists := layouts[c.table.OID]
	return exists && layout.Names() != stored.Names, err
}
