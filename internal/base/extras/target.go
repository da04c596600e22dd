package extras

// Target is one version of a table, and the topic of its records.
type Target struct {
	Topic string
	Table string // schema.table
	OID   uint32
	Key   []string // the columns of the records' keys, in the table's order
}

// Placer chooses a table's partition-by, given the configured one.
type Placer interface {
	// Place is for records that are about to be written.
	Place(t Target, configured Table) Table
	// Translate is for a check of the configuration. It only gives renamed columns their current names.
	Translate(t Target, configured Table) Table
}
