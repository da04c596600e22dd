package extras

// FailedEvent is an event that cannot become a record of its topic.
type FailedEvent struct {
	Outbox string // schema.table, or the prefix of a logical message
	ID     string // empty if the event has none
	// Identity is the same whenever this event is routed, and differs for the other events of its outbox.
	Identity string
	// Commit is the commit LSN of a streamed event, or the one after which an existing row was read. It is 0 for polling.
	Commit   uint64
	Position string // the header of that name; empty for an existing row
	Table    uint32 // the OID, only for an existing row

	Topic  string // empty unless the event has a valid one
	Reason string // as in a dead letter
	Detail string // the cause, and the remedy
	// Why and Remedy are Detail in parts, if Command removes the cause. Remedy has it, marked by problem.Run.
	Why, Remedy, Command string
}

// Hold is why an event must not be sent for now, although its topic would accept it.
type Hold struct {
	Why    string
	Remedy string // ends with Command, marked by problem.Run
	// Command removes the cause. It may be empty.
	Command string
}

// OutboxRows describes one version of an outbox table, from the stream or from the catalog.
type OutboxRows struct {
	OID     uint32
	Table   string // schema.table, as its entry covers it
	Columns []string
	XID     uint64 // of the first streamed row, or 0
}

// Mapping finds the columns of OutboxRows by their numbers. An index is -1 if the rows lack the column, and known then
// reports whether other rows of the table have it.
type Mapping interface {
	// Recognised finds the column that had a name when the mapping was made.
	Recognised(name string) (index int, known bool)
	// Named finds the column that a name in the outbox entry means.
	Named(name string) (index int, known bool)
	// Numbers returns pg_attribute.attnum for each column, or 0 if it is not known.
	Numbers() []int16
	// Established reports whether the mapping is from an earlier time.
	Established() bool
	// Note adds a warning for the operator.
	Note(text string)
	// NoteNamesake records that events use a renamed column, whose former name another column has.
	NoteNamesake(used, other string)
	// Keep stores the mapping, with the answers of Named. Call it if the entry fits the rows.
	Keep()
}

// Secrets remembers the columns that are withheld until the file names them. Tables are OIDs, and numbers are attnums.
type Secrets interface {
	// Withheld returns the last known names of a table's withheld columns, by number.
	Withheld(table uint32) map[int16]string
	// Withholds decides about a column by its name. looksSecret is what its name and type suggest.
	Withholds(table uint32, column string, looksSecret bool) bool
	// Follow keeps a column withheld under all its later names.
	Follow(table uint32, number int16, column string)
}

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
