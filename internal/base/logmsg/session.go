package logmsg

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
