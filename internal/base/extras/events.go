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
