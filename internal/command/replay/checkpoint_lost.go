package replay

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A restored server gives out the OIDs of the lost history again. A new table with such an OID would be taken for the
// lost one under a new name. It would count as read, and its repair would delete the other table's keys.

// ForgetLostOIDs returns cp without the OIDs that it may have learned after lsn, unless their tables still have one of
// their names. tables holds the server's OIDs by schema.table. The table that has such a name is read again.
func ForgetLostOIDs(cp checkpoint.Checkpoint, lsn checkpoint.LSN, tables map[string]uint32) checkpoint.Checkpoint {
	names := map[uint32][]string{}
	for _, name := range slices.Sorted(maps.Keys(cp.Members)) {
		if m := cp.Members[name]; !m.Outbox { // its marks and its gaps go by OID
			names[m.OID] = append(names[m.OID], name)
		}
	}
	cp.Members, cp.Tables, cp.Trees = maps.Clone(cp.Members), maps.Clone(cp.Tables), maps.Clone(cp.Trees)
	for oid, list := range names {
		confirmed := slices.ContainsFunc(list, func(name string) bool { return tables[name] == oid })
		recent := slices.ContainsFunc(list, func(name string) bool { return mayBeNewer(cp.Members[name], lsn) })
		if oid == 0 || confirmed || !recent {
			continue
		}
		delete(cp.Tables, oid)
		delete(cp.Trees, oid)
		for _, name := range list {
			m := cp.Members[name]
			m.OID, m.Wrote, m.Left = 0, nil, &checkpoint.CatalogPoll{LSN: lsn}
			cp.Members[name] = m
		}
	}
	return cp
}

// mayBeNewer reports whether a member may have got its OID after lsn.
func mayBeNewer(m checkpoint.Member, lsn checkpoint.LSN) bool {
	if m.Left != nil {
		return m.Left.LSN >= lsn
	}
	return m.Entries == nil || m.Since > lsn
}

// forgetLostOIDs is for a move backwards, which is how a restore is accepted.
func (s *session) forgetLostOIDs(ctx context.Context, cp *checkpoint.Checkpoint) error {
	tables, err := replication.Named(ctx, s.conn, slices.Collect(maps.Keys(cp.Members)))
	if err != nil {
		return fmt.Errorf("look up the checkpoint's tables: %w", err)
	}
	*cp = ForgetLostOIDs(*cp, cp.Position.LSN, tables)
	return nil
}
