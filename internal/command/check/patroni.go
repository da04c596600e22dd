package check

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// checkPatroni warns if Patroni manages the server. Every role sees the names of its connections: "Patroni heartbeat",
// or in older releases "Patroni". Its configuration is not in PostgreSQL, so the warning cannot end.
func (d *database) checkPatroni(ctx context.Context) error {
	var managed bool
	err := postgres.QueryRow(ctx, d.conn,
		`SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_activity WHERE application_name ~ '^Patroni( |$)')`).Scan(&managed)
	if err != nil {
		return fmt.Errorf("look for Patroni: %w", err)
	}
	if managed {
		d.adaptToPatroni()
		f := d.add("patroni-drops-slots", Warning,
			"Patroni manages this server, and drops the slots that it does not know when PostgreSQL "+
				"or Patroni restarts")
		// The anchor slot is named even if replay is off, because a reload can turn it on.
		f.Remedy = fmt.Sprintf("unless patronictl show-config lists both slots, add them with patronictl edit-config "+
			"(docs/how-to/high-availability.md#patroni):\nignore_slots:\n  - {name: %q}\n  - {name: %q}",
			d.o.Slot, replication.AnchorName(d.o.Slot))
		f.oneLine = fmt.Sprintf("have patronictl edit-config list %s and %s under ignore_slots "+
			"(docs/how-to/high-availability.md#patroni); "+
			"walrelay cannot see that, so then accept this risk", d.o.Slot, replication.AnchorName(d.o.Slot))
	}
	return nil
}

// adaptToPatroni replaces ALTER SYSTEM for wal_level, max_replication_slots and max_wal_senders, which are the settings
// that need a restart. Patroni passes them on the server's command line, so ALTER SYSTEM succeeds without an effect.
func (d *database) adaptToPatroni() {
	for i := range d.found {
		if f := &d.found[i]; f.change.Setting != "" && f.Restart {
			f.Fix, f.Remedy = "", fmt.Sprintf("patronictl edit-config --pg %s=%s", f.change.Setting, f.change.Value)
		}
	}
}
