package logmsg

// Messages of the connector: its start, its monitor, and the tracking of tables.
const (
	SnapshotPaused     = "snapshot is paused; continue it with walrelay snapshot -c FILE --resume"
	SnapshotCancelled  = "snapshot cancelled"
	RequestFailed      = "snapshot request failed and is cancelled; try its condition in psql, then repeat it"
	StartRetry         = "cannot start yet; retrying"
	SessionRestart     = "restarting from the checkpoint"
	SlotStandby        = "standing by: another instance holds the slot; taking over when it is released"
	SlotHeld           = "holding the slot"
	SlotAdopted        = "no checkpoint: adopted the slot, streaming from its confirmed position"
	SlotCreationWaits  = "slot creation is waiting for these transactions; " + endTransactionsHint
	SnapshotWaits      = "snapshot is waiting for these transactions; " + endTransactionsHint
	DeliveryStalled    = "waiting for Kafka to accept a batch"
	DeliveryResumed    = "Kafka accepts batches again"
	TopicDeleted       = "topic was deleted; recreating it"
	TopicChanged       = "topics.table, topics.routes or topics.prefix was changed; using the new topic"
	KeysChanged        = "topics.shared or the source in the keys was changed; using the new keys"
	PublicationHorizon = "publication can be used once the slot has reached this LSN"

	TableAdded          = "table added to the publication"
	TableRemoved        = "table removed from the publication"
	TableLocked         = "is locked by another session; it joins or leaves the publication later; see pg_locks"
	TableRead           = "table read"
	TableSetAside       = "table is set aside; it is not captured until the problem is fixed, other tables continue"
	TableStreamedOnly   = "streaming this table from now on; its existing rows are not sent (snapshot.mode: never)"
	TruncateNotSent     = "truncate not sent (format.debezium.truncates); the topic may keep stale rows"
	TableReread         = changesMissed + "; re-reading it after the running transactions end"
	TableSwept          = "table swept; its topic has deletes for the rows that are gone"
	SweepImpossible     = "cannot sweep the topic; sending a truncate with the table's first rows instead"
	TopicStale          = "cannot remove the rows that are gone; the topic may be stale"
	TableReconfigured   = "the settings of this table have changed; re-reading it after the running transactions end"
	TableRereadDisabled = changesMissed + "; the configuration disables the automatic re-read"

	OutboxTableRecognised = "outbox table recognised"
	OutboxTableNew        = "outbox table is new; restarting to read the rows written before it was published"
	OutboxEventsMissed    = "events of this outbox table may be missing: it was not published for a while"
	OutboxRecovery        = "outbox table was not published for a while; sending its unmarked rows from that time"
	OutboxReplaced        = "outbox table was replaced; rows that were copied before they were marked may be sent twice"
	OutboxReattached      = "partition of an outbox table was detached and attached again"
	BacklogByKey          = "existing outbox rows have no NOT NULL sequence or time column and may be sent in any order" +
		BacklogOrderHint
	BacklogFirst     = "pausing the stream until the pending rows of the outbox are sent"
	BacklogOvertaken = "events of a partly delivered transaction precede the pending rows of their outbox"
	BacklogIgnored   = "the existing rows of the outbox are not sent, because snapshot.mode: never overrides its entry"
	BacklogByTime    = "existing outbox rows are sent in time order, and in key order if times are equal" +
		BacklogOrderHint

	PartitionAttached = "partition with rows was attached; reading it after the running transactions end"
	PartitionRowsLost = "partition change removed rows without delete events; the topic still has these rows"

	endTransactionsHint = "commit or roll them back, or end them with pg_terminate_backend(pid)"
	changesMissed       = "the stream may have missed changes of this table"
	BacklogOrderHint    = "; events of one aggregate may be reordered; " +
		"add a NOT NULL integer column such as aggregate_seq to keep their order"
)

// Streaming is logged when a session begins to stream. Tests also wait for it in the logs of earlier releases.
const Streaming = "streaming"

// Messages of a session that streams.
const (
	HeartbeatQueryFailed   = "source.heartbeat-query failed; retrying at each interval"
	HoldEndsEarly          = "source.hold ends early, because the slot nears max_slot_wal_keep_size"
	SnapshotRequested      = "snapshot requested; it starts when the running transactions have ended"
	OutboxPartitionNotSent = "partition with rows was attached to an outbox table; " +
		"its rows are not sent because they may have been published before"
)

// Messages that repeat while the connector waits.
const (
	StartWaits   = "still not streaming"
	PollWaits    = "still no poll has finished"
	StandbyWaits = "delivery waits for a synchronous standby"
	SourceWarns  = "PostgreSQL keeps warning on the replication stream, and may be holding it back"
)
