package lineage

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/naming"
)

// Secrets implements source.secrets: withhold for the columns about which source.columns does not decide. Routers and
// surveys share it, so that a warning describes what the records have. It is safe for concurrent use.
//
//  1. A column is withheld from the first row or catalog poll that shows it with the name of a secret.
//  2. So is a column with a new name in a table that hides another; see new_columns.go.
//  3. It stays withheld under later names, also in partitions and children.
type Secrets struct {
	tables   *atomic.Pointer[forest]
	rules    *Rules
	version  *atomic.Uint64 // see Tracker.Version
	followed atomic.Uint64

	mu      sync.Mutex
	columns map[uint32]map[int16]checkpoint.SecretColumn // the withheld ones
	known   map[uint32]string                            // see checkpoint.Bindings.KnownColumns
	holders map[string]uint32                            // the table whose columns are known under each schema.table
	before  sentColumns
	// namesakes has the withheld columns that do not look like secrets, for the tables of later tenants.
	namesakes map[tenantColumn]bool
}

// sentColumns is what a checkpoint shows about the columns that were sent.
type sentColumns struct {
	hadSetting bool              // it was written with source.secrets: withhold
	captured   map[uint32]string // checkpoint.Member.Columns
	hidden     map[uint32]*hiddenTable
	secrets    map[uint32]map[int16]checkpoint.SecretColumn
}

// Secrets returns the columns that are withheld until the file names them. Bind stores them.
func (t *Tracker) Secrets() *Secrets { return &t.secrets }

func (s *Secrets) restore(cp checkpoint.Checkpoint, hidden map[uint32]*hiddenTable) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := cp.Bindings.Clone()
	s.columns = map[uint32]map[int16]checkpoint.SecretColumn{}
	for oid, columns := range b.Secrets {
		s.columns[oid] = maps.Clone(columns)
		maps.DeleteFunc(s.columns[oid], func(_ int16, c checkpoint.SecretColumn) bool { return c.Sent })
	}
	s.before = sentColumns{
		hadSetting: b.WithholdsSecrets, captured: map[uint32]string{}, hidden: hidden, secrets: b.Secrets,
	}
	for _, m := range cp.Members {
		if !m.Outbox && m.Left == nil {
			s.before.captured[m.OID] = m.Columns
		}
	}
	s.restoreKnown(cp.Members, b.KnownColumns)
}

// bind updates b. A dropped table is forgotten with its WAL.
func (s *Secrets) bind(b *checkpoint.Bindings) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	withhold, tables := s.rules.WithholdSecrets, s.tables.Load().tables
	kept, known := map[uint32]map[int16]checkpoint.SecretColumn{}, map[uint32]string{}
	for oid, columns := range s.columns {
		if _, exists := tables[oid]; withhold && exists && len(columns) > 0 {
			kept[oid] = maps.Clone(columns)
		}
	}
	for oid, names := range s.known {
		if _, exists := tables[oid]; withhold && exists && s.hides(oid) {
			known[oid] = names
		}
	}
	sameColumns := maps.EqualFunc(kept, b.Secrets, maps.Equal) && maps.Equal(known, b.KnownColumns)
	if b.WithholdsSecrets == withhold && sameColumns {
		return false
	}
	b.WithholdsSecrets, b.Secrets, b.KnownColumns = withhold, kept, known
	return true
}

// Withheld implements extras.Secrets.
func (s *Secrets) Withheld(table uint32) map[int16]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := map[int16]string{}
	for number, c := range s.columns[table] {
		names[number] = c.Name
	}
	return names
}

// Withholds implements extras.Secrets.
func (s *Secrets) Withholds(table uint32, column string, looksSecret bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	line := s.tables.Load().withParents(table)
	return looksSecret || hasSecret(s.columns, line, checkpoint.SecretColumn{Name: column}) || s.isNew(table, column)
}

// hasSecret reports whether one of the tables has c.
func hasSecret(all map[uint32]map[int16]checkpoint.SecretColumn, tables []uint32, c checkpoint.SecretColumn) bool {
	for _, oid := range tables {
		for _, other := range all[oid] {
			if other == c {
				return true
			}
		}
	}
	return false
}

// withParents returns a table, followed by those that it has its columns from.
func (f forest) withParents(oid uint32) []uint32 {
	line := append([]uint32{oid}, f.inheritsFrom(oid)...)
	for at := range f.ancestors(oid) {
		line = append(line, at)
	}
	return line
}

// WasSent reports whether a column that counts as a secret was sent in clear until the restored checkpoint.
func (s *Secrets) WasSent(table uint32, number int16, column string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, was := s.tables.Load(), s.before
	if stored, found := was.secrets[table][number]; found {
		return stored.Sent
	}
	line := f.withParents(table)
	if hasSecret(was.secrets, line, checkpoint.SecretColumn{Name: column}) {
		return false
	}
	if was.hadSetting && naming.IsSecretName(column) { // every release withholds those names
		return false
	}
	hid := func(oid uint32) bool {
		h := was.hidden[oid]
		if h == nil {
			return false
		}
		return slices.Contains(h.names, column) || h.leavesOut(column)
	}
	if slices.ContainsFunc(line, hid) {
		return false
	}
	hash := catalogsql.HashColumn(column)
	had := func(oid uint32) bool { return strings.Contains(was.captured[oid], hash) }
	if f.partitioned[table] { // its partitions may be published under their own names
		for oid := range was.captured {
			if had(oid) && slices.Contains(f.withParents(oid), table) {
				return true
			}
		}
	}
	return slices.ContainsFunc(line, had)
}

// Follow implements extras.Secrets.
func (s *Secrets) Follow(table uint32, number int16, column string) {
	if s.Withheld(table)[number] != column {
		s.set(table, number, checkpoint.SecretColumn{Name: column})
		s.followed.Add(1)
	}
}

// Followed changes when a row has shown a secret that no catalog poll has reported.
func (s *Secrets) Followed() uint64 { return s.followed.Load() }

// Observe notes an undecided column of the catalog, and reports whether it is withheld.
func (s *Secrets) Observe(table uint32, number int16, column string, looksSecret bool) (withheld bool) {
	withheld = s.Withheld(table)[number] != "" || s.Withholds(table, column, looksSecret)
	if withheld {
		s.set(table, number, checkpoint.SecretColumn{Name: column})
	}
	if withheld && !looksSecret {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.namesakes[s.tenantColumn(table, column)] = true
	}
	return withheld
}

// Forget is for a column about which source.columns decides.
func (s *Secrets) Forget(table uint32, number int16) { s.set(table, number, checkpoint.SecretColumn{}) }

func (s *Secrets) set(table uint32, number int16, c checkpoint.SecretColumn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.columns[table][number] == c:
		return
	case c.Name == "":
		delete(s.columns[table], number)
	case s.columns[table] == nil:
		s.columns[table] = map[int16]checkpoint.SecretColumn{number: c}
	default:
		s.columns[table][number] = c
	}
	s.version.Add(1)
}
