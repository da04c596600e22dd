package scaffold

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

const warehouseFormat = `format:  # flat rows with __lsn and __deleted; see docs/consumers.md#keep-a-copy-in-a-warehouse
  version: true
  types: debezium
  debezium:
    decimal-handling: string  # for ClickHouse; for Iceberg, replace this line with schemas-enable: true
    time-precision: isostring
  envelope: false
  deletes: rewrite
  tombstones: false
  add-fields: [lsn, snapshot, context.archived]
`

// warehouse holds what only the file for a warehouse says about tables.
type warehouse struct {
	keyless []string // the patterns that it excludes
	large   []string // the tables that can have large values, and on which FULL changes no key and breaks no write
}

// inspectForWarehouse excludes the tables without a key. If the user has named one, check reports it.
func (d *Draft) inspectForWarehouse(ctx context.Context, conn *replication.Conn) error {
	if d.job != ForWarehouse {
		return nil
	}
	var oids []uint32
	for _, t := range d.tables {
		oids = append(oids, t.oid)
	}
	keyless, err := survey.WithoutKey(ctx, conn, oids)
	if err != nil {
		return err
	}
	large, err := survey.OmitsLargeValues(ctx, conn)
	if err != nil {
		return err
	}
	trial, err := survey.ReadIdentityTrial(ctx, conn, oids, "")
	if err != nil {
		return err
	}
	for _, t := range d.tables {
		switch {
		case !d.captures(t), t.keyOfPartitions:
		case slices.Contains(keyless, t.oid) && !config.Globs(d.Tables).Explicit(t.Schema, t.Name):
			d.warehouse.keyless = append(d.warehouse.keyless, survey.TablePattern(t.String()))
		case large[t.oid] && t.Key != nil && t.identity == replication.IdentityDefault && trial.NotFull(t.oid) == "":
			d.warehouse.large = append(d.warehouse.large, t.String())
		}
	}
	d.exclude(d.warehouse.keyless, "tables without a key, because "+survey.WarehouseNeedsKey)
	return nil
}

// warehouseYAML returns the lines under source that only a warehouse has.
func (d Draft) warehouseYAML() (text string) {
	if d.job != ForWarehouse {
		return ""
	}
	if len(d.warehouse.keyless) > 0 {
		text = "  # These tables are excluded, because " + survey.WarehouseNeedsKey + ":\n" +
			"  # " + quoting.Terminal(wording.List(d.warehouse.keyless, 8)) + "\n"
	}
	text += "  context-prefix: walrelay.context  # labels a job's deletes; see docs/consumers.md#keep-archived-rows\n"
	if !d.production.uncompacted || len(d.warehouse.large) == 0 {
		return text
	}
	text += "  # Without topics.compact-after, a failed lookup leaves a placeholder for a large value in the warehouse.\n" +
		"  # full prevents that. It alters the table, writes each old row to the WAL, and sends deleted rows whole.\n" +
		"  # replica-identity:\n"
	for _, table := range d.warehouse.large {
		text += "  #   " + quoting.YAMLKey(table) + ": full\n"
	}
	return text
}
