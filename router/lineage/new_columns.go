package lineage

import (
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// A migration may copy a hidden column's values to a new column:
//
//	ALTER TABLE users ADD national_id text; UPDATE users SET national_id = ssn; ALTER TABLE users DROP ssn
//
// So a table that hides a column withholds every name that is not known. Known are the names that it had when it began
// to hide, and those that the file has named since. All names of a new table are its first, except those that are
// withheld in a table of its name in another schema: a new tenant gets the schema as the migrations have left it.
//
// Member.Columns serves only until a survey has stored the known names. It has the withheld names too, and may get one
// before the checkpoint has that column as withheld.

// tenantColumn names a column without its schema.
type tenantColumn struct{ table, column string }

func (s *Secrets) tenantColumn(table uint32, column string) tenantColumn {
	return tenantColumn{s.tables.Load().tables[table].Name, column}
}

func (s *Secrets) restoreKnown(members map[string]checkpoint.Member, stored map[uint32]string) {
	s.known, s.holders, s.namesakes = map[uint32]string{}, map[string]uint32{}, map[tenantColumn]bool{}
	for name, m := range members {
		s.holders[name] = m.OID
		if m.Columns != "" {
			s.known[m.OID] = withHashes(s.known[m.OID], hashesIn(m))
		}
	}
	maps.Copy(s.known, stored)
}

// hashesIn returns the hashes of the names that a member's columns have had.
func hashesIn(m checkpoint.Member) []string {
	hashes, size := slices.Sorted(maps.Keys(m.UnpolledColumns)), len(catalogsql.HashColumn(""))
	hashes = slices.DeleteFunc(hashes, func(item string) bool { return len(item) != size })
	for hash := range slices.Chunk([]byte(strings.ReplaceAll(m.Columns, ",", "")), size) {
		hashes = append(hashes, string(hash))
	}
	return hashes
}

// withHashes adds hashes to an item of Secrets.known.
func withHashes(known string, hashes []string) string {
	all := slices.Concat(strings.Fields(known), hashes)
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}

// MayWithhold reports whether a table may have a withheld column that does not look like a secret.
func (s *Secrets) MayWithhold(table uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hides(table) {
		return true
	}
	return len(s.known) > 0 && s.knownIn(table) == "" // it may be a new tenant's
}

// hides reports whether a table has an excluded, masked or withheld column, or replaces a table that has.
func (s *Secrets) hides(table uint32) bool {
	f := s.tables.Load()
	return slices.ContainsFunc(append(f.withParents(table), s.holders[f.tables[table].String()]), func(oid uint32) bool {
		if h := f.bound[oid]; h != nil && len(h.names) > 0 {
			return true
		}
		return len(s.columns[oid]) > 0 || slices.Contains(s.rules.Hiding, f.tables[oid].String())
	})
}

// knownIn returns the names that are known in a table, in those that it is a partition of, and in one that it
// replaces. It is empty for a table that no survey has seen, because all of its columns are its first.
func (s *Secrets) knownIn(table uint32) string {
	f := s.tables.Load()
	known := s.known[table]
	if holder := s.holders[f.tables[table].String()]; holder != table {
		known += " " + s.known[holder]
	}
	for at := range f.ancestors(table) {
		known += " " + s.known[at]
	}
	return strings.TrimSpace(known)
}

func (s *Secrets) isNew(table uint32, column string) bool {
	known := s.knownIn(table)
	if known == "" {
		return s.namesakes[s.tenantColumn(table, column)]
	}
	return !strings.Contains(known, catalogsql.HashColumn(glob.OriginalColumn(column))) && s.hides(table)
}

// Know ends a survey. columns has the names that are not withheld, for each selected table. Those of a table that
// hides nothing are not stored. They serve if it gets a secret before the next start.
func (s *Secrets) Know(columns map[uint32][]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, next := s.tables.Load(), map[uint32]string{}
	for oid, known := range s.known {
		if s.hides(oid) && !f.attached[oid] { // the root knows the columns of its partitions
			next[oid] = known
		}
	}
	for oid, names := range columns {
		hashes := make([]string, len(names))
		for i, name := range names {
			hashes[i] = catalogsql.HashColumn(name)
		}
		next[oid] = withHashes(s.knownIn(oid), hashes)
	}
	for oid := range columns {
		if t := f.tables[oid]; t.Name != "" {
			s.holders[t.String()] = oid
		}
	}
	if !maps.Equal(next, s.known) {
		s.known = next
		s.version.Add(1)
	}
}
