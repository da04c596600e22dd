package checkpoint

// OutboxMapping says which columns the events of some outbox tables come from. It is immutable.
type OutboxMapping struct {
	// Tables has the names under which the tables are outboxes, by OID. The tables of tenants share one mapping.
	Tables  map[uint32]string `json:"tables"`
	Columns []OutboxColumn    `json:"columns"`
}

// OutboxColumn is a current or former column of an outbox table.
type OutboxColumn struct {
	// Number is pg_attribute.attnum, or 0 for a column that only a replaced table had.
	Number int16 `json:"number,omitempty"`
	// Names has the first known name, and ends with the latest. It is empty if the column was dropped unseen.
	Names []string `json:"names,omitempty"`
	// Bound lists the names in the outbox entry that mean this column.
	Bound []string `json:"bound,omitempty"`
	// Late means that the column was added after the mapping was made.
	Late    bool `json:"late,omitempty"`
	Dropped bool `json:"dropped,omitempty"`
}
