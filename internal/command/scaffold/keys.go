package scaffold

import (
	"context"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// readPartitionsKey gives a table without a key the primary key that all its partitions have.
func (t *Table) readPartitionsKey(ctx context.Context, conn *replication.Conn, rel *replication.Relation) error {
	key, err := lookup.PartitionsKey(ctx, conn, rel)
	for _, i := range key {
		t.Key, t.keyOfPartitions = append(t.Key, rel.Columns[i].Name), true
	}
	return err
}

// keysYAML returns source.keys for the chosen tables whose key only their partitions have.
func (d Draft) keysYAML() string {
	// A pattern would replace the primary key of any other table that it covers.
	needsKey := func(t *Table) bool { return t.keyOfPartitions && d.captures(t) }
	groups := d.groupOnly(needsKey, func(t *Table) string { return sequence(t.Key) })
	if len(groups) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("  keys:  # the primary key of each partition; a value must not occur in two partitions\n")
	for _, g := range groups {
		b.WriteString("    " + quoting.YAMLKey(g.key()) + ": " + sequence(g.tables[0].Key) + "\n")
	}
	return b.String()
}
