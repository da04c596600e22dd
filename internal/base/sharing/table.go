package sharing

// Header names the connector and the table of a record, as HeaderValue writes them. A tombstone and a row without an
// envelope have nothing else that does.
const Header = "source-table"

// HeaderValue returns the value of Header. A connector's name has no dot.
func HeaderValue(connector, schema, table string) string {
	return connector + "." + schema + "." + table
}

// Table is how a table uses its topic. The zero value is for a table without a route under topics.shared: refuse.
type Table struct {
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
	Root Root

	onlyFamily bool // Shared is set only because of Root
}

// HasHeader reports whether the table's records have Header.
func (t Table) HasHeader() bool { return t.Routed || t.Shared }

// Func returns how a table uses its topic.
type Func func(schema, table string) Table

// Of calls f, which may be nil.
func (f Func) Of(schema, table string) Table {
	if f == nil {
		return Table{}
	}
	return f(schema, table)
}

// KeyForm returns a text that changes whenever t changes the bytes of a key. typed means that those include the key's
// schema, or the schema's id.
func (t Table) KeyForm(typed bool) string {
	switch {
	case t.Field != "":
		return t.Field + "=" + t.Source
	case typed && t.Namespace != "":
		return t.Namespace
	}
	return ""
}
