package logmsg

// Messages about rows that have left a table with their partition.
const (
	PartitionInDoubt  = "partition may have lost rows without delete events; comparing the table with its topic"
	PartitionRowsKept = "partition has changed; the topic keeps any removed rows, as set in source.dropped-partitions"
)
