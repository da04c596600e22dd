package logmsg

// Messages about rows that have left a table with their partition.
const (
	PartitionInDoubt  = "partition may have lost rows without delete events; comparing the table with its topic"
	ChildMissed       = "changes of a table that may have been a child were not sent to the parent's topic"
	PartitionRowsKept = "partition has changed; the topic keeps any removed rows, as set in source.dropped-partitions"
)
