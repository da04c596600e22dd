package extras

// This file describes what tells the records of tables and connectors apart if they have a topic in common.

// SharingHeader names the connector and the table of a record, as SharingHeaderValue writes them. A tombstone and a row
// without an envelope have nothing else that does.
const SharingHeader = "source-table"

// SharingHeaderValue returns the value of SharingHeader. A connector's name has no dot.
func SharingHeaderValue(connector, schema, table string) string {
	return connector + "." + schema + "." + table
}

// Sharing is how a table uses its topic. The zero value is for a table without a route under topics.shared: refuse.
type Sharing struct {
	// Routed means that an entry of topics.routes names the topic.
	Routed bool
	// Shared means that other tables and connectors may write keys with the same columns to the topic.
	Shared bool
	// Field, if not empty, is a member that follows the columns of each key. Source is its value.
	Field, Source string
	// Namespace, if not empty, replaces prefix.schema.table in the names of Debezium's schemas. Tables with the same
	// columns then have the same schema.
	Namespace string
	// Root is not zero for the tables that share the topic under source.children: follow.
	Root FamilyRoot

	onlyFamily bool // Shared is set only because of Root
}

// HasHeader reports whether the table's records have SharingHeader.
func (t Sharing) HasHeader() bool { return t.Routed || t.Shared }

// SharingFunc returns how a table uses its topic.
type SharingFunc func(schema, table string) Sharing

// Of calls f, which may be nil.
func (f SharingFunc) Of(schema, table string) Sharing {
	if f == nil {
		return Sharing{}
	}
	return f(schema, table)
}

// KeyForm returns a text that changes whenever t changes the bytes of a key. typed means that those include the key's
// schema, or the schema's id.
func (t Sharing) KeyForm(typed bool) string {
	switch {
	case t.Field != "":
		return t.Field + "=" + t.Source
	case typed && t.Namespace != "":
		return t.Namespace
	}
	return ""
}

// FamilyRoot is a table whose topic its INHERITS children use.
type FamilyRoot struct {
	OID          uint32
	Schema, Name string
}

// String returns schema.table, unquoted.
func (r FamilyRoot) String() string { return r.Schema + "." + r.Name }

// InFamily returns how a root or one of its children uses the topic. t is what the configuration says about the root.
func (t Sharing) InFamily(root FamilyRoot) Sharing {
	t.Root, t.onlyFamily, t.Shared = root, !t.Shared, true
	return t
}

// TowardOthers returns how the table uses its topic as far as tables outside its family are concerned.
func (t Sharing) TowardOthers() Sharing {
	t.Shared = t.Shared && !t.onlyFamily
	return t
}
