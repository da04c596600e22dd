package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
)

// A restored server gives out the OIDs of the lost history again. A new table with such an OID would be taken for the
// lost one under a new name. It would count as read, and its repair would delete the other table's keys.

// ForgetLostOIDs returns cp without the OIDs that it may have learned after lsn, unless their tables still have one of
// their names. tables holds the server's OIDs by schema.table. The table that has such a name is read again.
//
// If the OID has an unknown name and no table has any of the known ones, the restore may have undone a rename. The
// records under those names are stale whichever table it is. So they stay with the OID, and its repair covers them.
func ForgetLostOIDs(cp checkpoint.Checkpoint, lsn checkpoint.LSN, tables map[string]uint32) checkpoint.Checkpoint {
	names := map[uint32][]string{}
	for _, name := range slices.Sorted(maps.Keys(cp.Members)) {
		if m := cp.Members[name]; !m.Outbox { // its marks and its gaps go by OID
			names[m.OID] = append(names[m.OID], name)
		}
	}
	cp.Members, cp.Tables, cp.Trees = maps.Clone(cp.Members), maps.Clone(cp.Tables), maps.Clone(cp.Trees)
	exists := map[uint32]bool{}
	for _, oid := range tables {
		exists[oid] = true
	}
	for oid, list := range names {
		confirmed := slices.ContainsFunc(list, func(name string) bool { return tables[name] == oid })
		recent := slices.ContainsFunc(list, func(name string) bool { return mayBeNewer(cp.Members[name], lsn) })
		if oid == 0 || confirmed || !recent {
			continue
		}
		delete(cp.Tables, oid)
		delete(cp.Trees, oid)
		nameTaken := slices.ContainsFunc(list, func(name string) bool { return tables[name] != 0 })
		mayBeRenamed := exists[oid] && !nameTaken
		for _, name := range list {
			m := cp.Members[name]
			m.Wrote, m.Left = nil, &checkpoint.CatalogPoll{LSN: lsn}
			if !mayBeRenamed {
				m.OID = 0
			}
			cp.Members[name] = m
		}
	}
	return cp
}

// mayBeNewer reports whether a member may have got its OID after lsn.
func mayBeNewer(m checkpoint.Member, lsn checkpoint.LSN) bool {
	if checkpoint.HasLeft(m) {
		return m.Left.LSN >= lsn
	}
	return m.Entries == nil || m.Since > lsn
}

// forgetLostOIDs is for a move backwards, which is how a restore is accepted.
func (s *session) forgetLostOIDs(ctx context.Context, cp *checkpoint.Checkpoint, after checkpoint.LSN) error {
	rows := postgres.Query(ctx, s.Conn, `
SELECT n.nspname || '.' || c.relname, c.oid
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.relkind IN ('r', 'p')`)
	var name string
	var oid uint32
	tables := map[string]uint32{}
	_, err := pgx.ForEachRow(rows, []any{&name, &oid}, func() error {
		tables[name] = oid
		return nil
	})
	if err != nil {
		return fmt.Errorf("list the server's tables: %w", err)
	}
	*cp = ForgetLostOIDs(*cp, after, tables)
	return nil
}
