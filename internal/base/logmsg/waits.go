package logmsg

// Messages that repeat while the connector waits.
const (
	StartWaits   = "still not streaming"
	PollWaits    = "still no poll has finished"
	StandbyWaits = "delivery waits for a synchronous standby"
	SourceWarns  = "PostgreSQL keeps warning on the replication stream, and may be holding it back"
)
