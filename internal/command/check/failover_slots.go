package check

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/replication"
)

// checkFailoverSlots warns if the anchor slot would keep pg_failover_slots from copying other slots.
func (d *database) checkFailoverSlots(ctx context.Context) error {
	if !d.o.Anchor.Enabled() || d.facts.Database.InRecovery {
		return nil
	}
	copied, err := anchor.ReadFailoverSlots(ctx, d.conn)
	if err != nil || !copied.HasAnchor(d.o.Slot) {
		return err
	}
	var plugins map[string]string // by slot
	err = postgres.QueryRow(ctx, d.conn, `SELECT json_object_agg(slot_name, plugin) FROM pg_catalog.pg_replication_slots
 WHERE slot_type = 'logical' AND NOT temporary`).Scan(&plugins)
	if err != nil {
		return fmt.Errorf("list the slots: %w", err)
	}
	names := []string{d.o.Slot}
	for name, plugin := range plugins {
		main, hasSuffix := strings.CutSuffix(name, replication.AnchorSuffix)
		mainExists := main == d.o.Slot || plugins[main] != ""
		if isAnchor := hasSuffix && mainExists; !isAnchor && copied.Has(name, plugin) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	// This is no Fix, and adapt leaves it alone: only a person knows which slots are yet to come.
	d.add("anchor-blocks-failover-slots", Warning, "%s (the anchor slot is %s)",
		anchor.BlocksFailoverSlots, replication.AnchorName(d.o.Slot)).SetRemedy(
		"turn replay off with replay.retain-wal: 0, and reload or restart the connector",
		"or, on the primary and each standby, list the slots to copy, and add those that are created later: "+
			problem.Run(anchor.FailoverSlotsSetting+" = '"+strings.Join(slices.Compact(names), ",")+"'"))
	return nil
}
