package lookup

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// maxLayouts is how many keys a table name remembers, for a stream or replay that is older than the catalog.
const maxLayouts = 4

// Keys finds the record keys of `types: debezium`.
//
// Their bytes depend on the order of an index and on column defaults. Only the catalog has those, and it may be newer
// than a change. So the first layout of each set of key columns is stored, in the checkpoint of its first record at
// the latest. Stream, snapshot, replay and verify all use the stored one.
type Keys struct {
	// Member returns a table's member. Store, if not nil, replaces the member's layouts.
	Member func(table string) checkpoint.Member
	Store  func(table string, layouts []checkpoint.KeyLayout)

	lookup     *Lookup
	configured map[string][]string
	hidden     map[string]router.ColumnOptions
	schemas    bool // keys include their schema
	chosen     map[planOf][]checkpoint.KeyColumn
}

// planOf identifies a plan of the router, which has one for a table's changes and one for its snapshot rows.
type planOf struct {
	oid  uint32
	read bool
}

// FollowKeys sets o.Key and o.Definitions. members is from the connector's checkpoint. It returns nil unless o has
// `types: debezium`.
func (l *Lookup) FollowKeys(o *router.Options, members map[string]checkpoint.Member) *Keys {
	if o.Debezium == nil {
		return nil
	}
	k := &Keys{lookup: l, configured: o.Keys, hidden: o.Columns, schemas: o.Debezium.Schemas}
	k.chosen = map[planOf][]checkpoint.KeyColumn{}
	k.Member, o.Key = func(table string) checkpoint.Member { return members[table] }, k.key
	o.Definitions = func(oid uint32) ([]checkpoint.KeyColumn, error) {
		ctx, cancel := context.WithTimeout(l.base, Timeout)
		defer cancel()
		definitions, err := replication.KeyDefinitions(ctx, l.conn, []uint32{oid})
		return definitions[oid].Columns, err
	}
	return k
}

// StoreCurrent stores the current layouts of tables, which may be altered before their next change is decoded.
// It returns the tables whose keys may have other bytes than in a release without layouts.
func (k *Keys) StoreCurrent(ctx context.Context, tables []snapshot.Table) (map[uint32]bool, error) {
	var oids []uint32
	for _, t := range tables {
		if !t.Outbox {
			oids = append(oids, t.OID)
		}
	}
	definitions, err := replication.KeyDefinitions(ctx, k.lookup.conn, oids)
	if err != nil {
		return nil, err
	}
	differs := map[uint32]bool{}
	relations, err := replication.Describe(ctx, k.lookup.conn, oids)
	for oid, rel := range relations {
		differs[oid] = k.changesBytes(rel, k.choose(rel, definitions[oid]))
	}
	return differs, err
}

func (k *Keys) changesBytes(rel *replication.Relation, key []checkpoint.KeyColumn) bool {
	if slices.ContainsFunc(key, func(c checkpoint.KeyColumn) bool { return !hasOneSpelling(c.Type) }) {
		return true
	}
	if k.schemas && slices.ContainsFunc(key, func(c checkpoint.KeyColumn) bool { return c.Default != "" }) {
		return true
	}
	same := func(c checkpoint.KeyColumn, i int) bool { return c.Name == rel.Columns[i].Name }
	return len(glob.Value(k.configured, rel.Schema+"."+rel.Name)) == 0 && !slices.EqualFunc(key, rel.Key(), same)
}

// hasOneSpelling reports whether all releases write each value of a type alike. They differ in emoji, control
// characters, floats, NaN and infinities. The table cannot rule those out, because its topic also has deleted rows.
func hasOneSpelling(typeOID uint32) bool {
	switch typeOID {
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.OIDOID, pgtype.BoolOID, pgtype.UUIDOID, pgtype.ByteaOID:
		return true
	}
	return false
}

func (k *Keys) key(c *replication.Change) ([]checkpoint.KeyColumn, error) {
	oid := c.Relation.OID
	if c.Txn != nil {
		if _, err := k.lookup.WaitForDDL(oid, c.Txn.XID); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(k.lookup.base, Timeout)
	defer cancel()
	definitions, err := replication.KeyDefinitions(ctx, k.lookup.conn, []uint32{oid})
	if err != nil {
		return nil, err
	}
	key := k.choose(c.Relation, definitions[oid])
	k.chosen[planOf{oid, c.Txn == nil}] = key
	return key, nil
}

// Chosen returns the key columns of a change or a row that the router has just routed.
func (k *Keys) Chosen(c *replication.Change) []string {
	return layoutNames(checkpoint.KeyLayout{Columns: k.chosen[planOf{c.Relation.OID, c.Txn == nil}]})
}

// choose returns the key of one version of a table, and stores it if it is new. now is zero for a dropped table.
func (k *Keys) choose(rel *replication.Relation, now replication.KeyDefinition) []checkpoint.KeyColumn {
	table := rel.Schema + "." + rel.Name
	member, hidden, names := k.Member(table), k.hidden[table], glob.Value(k.configured, table)
	if len(names) == 0 {
		names = keyNames(rel, now, member, hidden)
	}
	if len(names) == 0 || !hasColumns(rel, names) {
		return nil
	}
	for _, l := range member.Layouts {
		retyped := func(c checkpoint.KeyColumn) bool { return column(rel, c.Name).TypeOID != c.Type }
		if l.OID == rel.OID && sameSet(layoutNames(l), names) && !slices.ContainsFunc(l.Columns, retyped) {
			return l.Columns
		}
	}
	layout := checkpoint.KeyLayout{OID: rel.OID}
	for _, name := range names {
		c := checkpoint.KeyColumn{Name: name}
		if i := slices.IndexFunc(now.Columns, func(c checkpoint.KeyColumn) bool { return c.Name == name }); i >= 0 {
			c = now.Columns[i]
		}
		if c.Type = column(rel, name).TypeOID; hidden.Hides(name) {
			c.Default = "" // invariant 9
		}
		layout.Columns = append(layout.Columns, c)
	}
	if k.Store != nil {
		k.Store(table, append([]checkpoint.KeyLayout{layout},
			member.Layouts[:min(len(member.Layouts), maxLayouts-1)]...))
	}
	return layout.Columns
}

// keyNames returns the key columns of a table that has no entry in source.keys.
func keyNames(
	rel *replication.Relation, now replication.KeyDefinition, member checkpoint.Member, hidden router.ColumnOptions,
) (names []string) {
	names = KeyNames(rel)
	ownIsPrimary := names != nil && rel.Identity != replication.IdentityIndex // Debezium takes that too
	usable := func(key []string) bool {
		return !ownIsPrimary && replaces(key, names) && hasColumns(rel, key) && !slices.ContainsFunc(key, hidden.Hides)
	}
	implied := now.Implied
	if member.OID == rel.OID && member.Entries != nil && hasColumns(rel, member.Implied) {
		implied = member.Implied // unlike the catalog, it changes only after the stream has passed the DDL
	}
	if usable(implied) {
		return implied
	}
	if now.Columns == nil || !hasColumns(rel, slices.Concat(now.Key, now.Implied)) { // dropped or altered since
		for _, l := range member.Layouts {
			if key := layoutNames(l); l.OID == rel.OID && usable(key) {
				return key
			}
		}
	}
	if sameSet(names, now.Key) {
		return now.Key
	}
	return names
}

// column returns the named column, or the zero value.
func column(rel *replication.Relation, name string) replication.Column {
	if i := slices.IndexFunc(rel.Columns, func(c replication.Column) bool { return c.Name == name }); i >= 0 {
		return rel.Columns[i]
	}
	return replication.Column{}
}

func hasColumns(rel *replication.Relation, names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return column(rel, name).Name == "" })
}

func layoutNames(l checkpoint.KeyLayout) (names []string) {
	for _, c := range l.Columns {
		names = append(names, c.Name)
	}
	return names
}

func subset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(name string) bool { return !slices.Contains(all, name) })
}

func sameSet(a, b []string) bool { return subset(a, b) && subset(b, a) }
