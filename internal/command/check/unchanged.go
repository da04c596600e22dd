package check

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// checkSkipUnchanged warns about the entries of source.skip-unchanged that have no effect. Updates are sent then, so
// nothing is at risk.
func (d *database) checkSkipUnchanged(ctx context.Context) error {
	o := d.o.Survey.Router
	for _, name := range slices.Sorted(maps.Keys(o.SkipUnchanged)) {
		if !glob.IsPattern(name) &&
			!slices.ContainsFunc(d.preview.Tables, func(t replication.Table) bool { return t.String() == name }) {
			d.addAbout("skip-unchanged-table-unknown", name, Warning,
				"source.skip-unchanged names %s, which is not a captured table", name)
		}
	}
	for _, t := range d.preview.Tables {
		name := t.String()
		if _, listed := glob.Lookup(o.SkipUnchanged, name); !listed || d.o.isOutbox(name) {
			continue
		}
		relations, err := replication.Describe(ctx, d.conn, []uint32{t.OID})
		if err != nil {
			return fmt.Errorf("check source.skip-unchanged: %w", err)
		}
		rel := relations[t.OID]
		if rel == nil {
			continue // dropped concurrently
		}
		d.checkIgnored(name, rel, slices.DeleteFunc(slices.Clone(o.SkipUnchanged[name]), glob.IsPattern))
		if !t.Updatable && d.preview.SQL[name] != nil {
			continue // the fix of the table sets FULL
		}
		if why := d.preview.Trial.NotFull(t.OID); why != "" {
			d.addAbout("skip-unchanged-obstructed", name, Warning,
				"source.skip-unchanged cannot get the old rows of %s: %s", name, why).
				Remedy = "remove that obstacle, or the table from source.skip-unchanged"
			continue
		}
		var leaves []replication.LeafIdentity
		if t.Partitioned {
			if leaves, err = replication.LeafIdentities(ctx, d.conn, []uint32{t.OID}); err != nil {
				return fmt.Errorf("check source.skip-unchanged: %w", err)
			}
		}
		d.checkOldRows(name, rel, leaves)
	}
	return nil
}

// checkOldRows warns unless a table and all its partitions have REPLICA IDENTITY FULL.
func (s *section) checkOldRows(name string, rel *replication.Relation, leaves []replication.LeafIdentity) {
	var partitions, statements []string
	alter := func(schema, table string) {
		statements = append(statements, "ALTER TABLE "+quoting.SQLName(schema, table)+" REPLICA IDENTITY FULL")
	}
	if rel.Identity != replication.IdentityFull {
		alter(rel.Schema, rel.Name)
	}
	for _, l := range leaves {
		if l.Identity != replication.IdentityFull {
			partitions = append(partitions, l.Schema+"."+l.Name)
			alter(l.Schema, l.Name)
		}
	}
	switch remedy := strings.Join(statements, "; "); {
	case rel.Identity != replication.IdentityFull:
		s.addAbout("skip-unchanged-table-not-full", name, Warning,
			"source.skip-unchanged skips no update of %s, because its old rows are not sent",
			name).Remedy = remedy
	case len(partitions) > 0:
		s.addAbout("skip-unchanged-partitions-not-full", name, Warning,
			"source.skip-unchanged skips no update in these partitions of %s, because their "+
				"old rows are not sent: %s", name, list(partitions)).Remedy = remedy
	}
}

func (s *section) checkIgnored(name string, rel *replication.Relation, ignore []string) {
	for _, column := range ignore {
		if !slices.ContainsFunc(rel.Columns, func(c replication.Column) bool { return c.Name == column }) {
			s.addAbout("skip-unchanged-column-unknown", name, Warning,
				"source.skip-unchanged ignores column %s, which %s does not have", column, name)
		}
	}
}
