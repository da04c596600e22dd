package anchor

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

const (
	// FailoverSlotsSetting lists the slots that the extension pg_failover_slots copies to a standby.
	FailoverSlotsSetting = "pg_failover_slots.synchronize_slot_names"
	// BlocksFailoverSlots says what happens if that list includes an anchor slot.
	BlocksFailoverSlots = "pg_failover_slots waits for replay's anchor slot, so a failover can lose other slots"
)

// FailoverSlots is the value of FailoverSlotsSetting. It is empty without the extension.
type FailoverSlots string

// ReadFailoverSlots reads the setting. Only a privileged role sees shared_preload_libraries, but every role sees the
// extension's version, which exists only while it is loaded.
func ReadFailoverSlots(ctx context.Context, conn *replication.Conn) (FailoverSlots, error) {
	var list string
	err := postgres.QueryRow(ctx, conn, `SELECT coalesce((SELECT pg_catalog.current_setting($1, true)
 WHERE pg_catalog.current_setting('pg_failover_slots.version', true) <> ''), '')`, FailoverSlotsSetting).Scan(&list)
	if err != nil {
		return "", fmt.Errorf("look for pg_failover_slots: %w", err)
	}
	return FailoverSlots(list), nil
}

// HasAnchor reports whether the extension copies the anchor slot of a slot.
func (f FailoverSlots) HasAnchor(slot string) bool {
	return f.Has(replication.AnchorName(slot), "pgoutput")
}

// listItem matches an item of a list of identifiers.
var listItem = regexp.MustCompile(`"[^"]*"|[^\s,]+`)

// Has reports whether the extension copies a logical slot. An item is name:NAME, name_like:PATTERN, plugin:NAME, or a
// slot's name alone. Like any identifier, it is in lower case unless it is quoted, and has at most 63 bytes.
func (f FailoverSlots) Has(slot, plugin string) bool {
	return slices.ContainsFunc(listItem.FindAllString(string(f), -1), func(item string) bool {
		if item[0] != '"' {
			item = strings.ToLower(item)
		}
		key, value, hasKey := strings.Cut(fmt.Sprintf("%.63s", strings.Trim(item, `"`)), ":")
		switch {
		case !hasKey:
			return key == slot
		case key == "name_like":
			return like(slot, value)
		case key == "plugin":
			return value == plugin
		}
		return value == slot
	})
}

// like is SQL's LIKE for a slot's name, which has no percent sign and no backslash.
func like(name, pattern string) bool {
	// QuoteMeta doubles each backslash.
	wildcards := strings.NewReplacer(`\\_`, "_", `\\%`, "%", `\\\\`, `\\`, `\\`, "", "%", ".*", "_", ".")
	matches, err := regexp.MatchString("^"+wildcards.Replace(regexp.QuoteMeta(pattern))+"$", name)
	return err == nil && matches
}
