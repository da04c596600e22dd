package verify

import (
	"context"
	"maps"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/detect/content"
)

// needsAllValues reports whether neither the default of an added column nor a former name stands in for a value.
func (v *run) needsAllValues() bool { return v.o.Router.RepairOldRecords }

// addedTexts returns the values that records may lack, as PostgreSQL's text by column name.
func (c *tablePass) addedTexts(ctx context.Context) (map[string]string, error) {
	texts := map[string]string{}
	if c.needsAllValues() {
		return texts, nil
	}
	inCatalog, err := c.Database.Defaults(ctx, c.rel.OID, !c.keyless && !c.audit.missed())
	if err != nil {
		return nil, err
	}
	stored, err := content.Parse(c.member.Content)
	maps.Copy(texts, inCatalog)
	maps.Copy(texts, stored.AddedValues(c.rel))
	return texts, err
}

// columnsPending reports whether the connector has yet to notice a change of columns, which it may then repair.
func (c *tablePass) columnsPending(ctx context.Context, m checkpoint.Member) (bool, error) {
	if !c.needsAllValues() || c.table.Outbox {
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

// mayBeDefault reports whether the value of most rows may be the one with which a column was added. Otherwise a USING
// clause has written it.
func (c *tablePass) mayBeDefault(k *sampledColumn) bool {
	stored, err := content.Parse(c.member.Content) // addedTexts has reported an error
	return err == nil && !stored.Contradicts(unquote(k.name), unquote(k.common))
}
