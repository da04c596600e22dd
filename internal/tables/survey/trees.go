package survey

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lineage"
)

// Lineage returns the partition trees as of the last survey. It is safe for concurrent use.
func (s *Surveyor) Lineage() *lineage.Tracker { return s.lineage }

// selectTables fills in v.Selected. An exclusion also holds under a later name, and for former partitions.
func (s *Surveyor) selectTables(ctx context.Context, v *Result) error {
	if !v.in.Streaming {
		s.lineage.Restore(v.in.history())
	}
	s.lineage.Hide(v.Columns.BoundFrom(v.in.Checkpoint.Position.LSN))
	if err := s.lineage.Refresh(ctx, v.in.Conn); err != nil {
		return err
	}
	v.withheld = map[uint32]bool{}
	for _, t := range v.all {
		switch {
		case !s.selects(t.Schema, t.Name):
		case s.isOutbox(t) || s.lineage.Selects(t.OID, t.Schema, t.Name) || s.isUndecided(v, t):
			v.Selected = append(v.Selected, t)
		default:
			v.withheld[t.OID] = true
		}
	}
	return nil
}

// eligible returns a new list of all tables, except those that inherit an exclusion.
func (v *Result) eligible() []replication.Table {
	return slices.DeleteFunc(slices.Clone(v.all), func(t replication.Table) bool { return v.withheld[t.OID] })
}

// child is a partition or an inheritance child.
type child struct {
	Top          uint32 // the partition's root, or the child's parent
	Schema, Name string
	Partition    bool
	Foreign      bool
}

func (c child) String() string { return c.Schema + "." + c.Name }

// treeWarnings names the rows that are not sent although their table is captured, and the reverse.
func (s *Surveyor) treeWarnings(ctx context.Context, v *Result) (warnings []problem.Problem, err error) {
	all, err := postgres.Relist(ctx, v.in.Conn, pgx.RowToStructByPos[child], `
SELECT CASE WHEN c.relispartition THEN coalesce(pg_catalog.pg_partition_root(c.oid)::oid, 0) ELSE i.inhparent END,
       n.nspname::text, c.relname::text, c.relispartition, c.relkind = 'f'
  FROM pg_catalog.pg_inherits i JOIN pg_catalog.pg_class c ON c.oid = i.inhrelid
  JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.relkind IN ('r', 'p', 'f') AND c.relpersistence <> 't'`)
	if err != nil {
		return nil, fmt.Errorf("list child tables: %w", err)
	}
	slices.SortFunc(all, func(a, b child) int {
		return cmp.Or(cmp.Compare(a.Schema, b.Schema), cmp.Compare(a.Name, b.Name))
	})
	children := map[uint32][]child{}
	for _, c := range all {
		children[c.Top] = append(children[c.Top], c)
	}
	leaves := s.lineage.ByLeaf()
	for _, t := range v.Selected {
		selected, byLeaf := leaves[t.OID]
		warnings = append(warnings, s.childWarnings(t, children[t.OID], byLeaf)...)
		if byLeaf && selected == 0 {
			warnings = append(warnings, warnAbout("table-published-as-partitions", t.String(),
				"%s sends nothing: its rows are published under the names of its "+
					"partitions, and source.tables excludes them all; remove the exclusion, or exclude the table too", t))
		}
	}
	compressed, err := s.compressionWarnings(ctx, v)
	return slices.Concat(warnings, problem.Notes(s.withheldWarnings()...), s.inheritanceWarnings(v), compressed), err
}

func (s *Surveyor) childWarnings(t replication.Table, children []child, byLeaf bool) (warnings []problem.Problem) {
	var foreign, outside, excluded []string
	for _, c := range children {
		switch {
		case c.Foreign && c.Partition, c.Foreign && !s.excludes(c, false):
			foreign = append(foreign, c.String())
		case c.Partition && !byLeaf && s.excludes(c, true): // of an outbox; see checkExcludedPartitions
			excluded = append(excluded, c.String())
		case !c.Partition && !s.isOutbox(t) && !s.selects(c.Schema, c.Name) && !s.excludes(c, false):
			outside = append(outside, c.String())
		}
	}
	if len(foreign) > 0 {
		warnings = append(warnings, noteAbout("foreign-partitions", t.String(),
			"%s has rows in foreign tables, whose changes are not captured: %s; "+
				"capture them on their own server, or move their rows into local tables", t, listTables(foreign)))
	}
	if len(outside) > 0 {
		warnings = append(warnings, warnAbout("children-not-selected", t.String(),
			"%s has inheritance children that source.tables does not select, so "+
				"their rows are not captured: %s; set source.children: follow, or select or exclude them by name",
			t, listTables(outside)))
	}
	if len(excluded) > 0 {
		warnings = append(warnings, warnAbout("partition-exclusion-ignored", t.String(),
			"%s is captured with all its partitions, although source.tables "+
				"excludes %s; to leave out their rows, use a row filter", t, listTables(excluded)))
	}
	return warnings
}

// excludes reports whether source.tables excludes a table. With exact, patterns do not count.
func (s *Surveyor) excludes(c child, exact bool) bool {
	return slices.ContainsFunc(s.o.Entries, func(e Entry) bool {
		counts := !exact || e.Exact != ""
		return e.Path == EntryTables && e.Excludes && counts && e.Match(c.Schema, c.Name)
	})
}

// withheldWarnings names the former partitions that stay excluded although a pattern matches them.
func (s *Surveyor) withheldWarnings() (warnings []string) {
	withheld := s.lineage.Withheld()
	for _, root := range slices.Sorted(maps.Keys(withheld)) {
		kind := ""
		if glob.Any(s.o.Publications.Outbox, root) {
			kind = "outbox "
		}
		warnings = append(warnings, fmt.Sprintf("former partitions of %s%s are excluded with it: %s; "+
			"to capture one, add its exact name to source.tables; to end this warning, exclude them too",
			kind, root, listTables(withheld[root])))
	}
	return warnings
}

// listTables lists the first few names.
func listTables(names []string) string { return wording.List(names, 5) }
