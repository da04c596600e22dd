package logmsg

// Messages about whether a table is read again.
const (
	TableInDoubt     = "DDL may have changed rows; comparing the table with its topic"
	TableUnchanged   = "the table equals its topic; it is not read again"
	RereadWaits      = "a re-read waits for approval, because the table is above snapshot.reread-limit"
	DifferenceSent   = "table repaired; only the rows that differed were sent"
	TableReadWhole   = "single records cannot repair the topic; sending the whole table"
	RepairUndecided  = "cannot tell whether the topic matches the table; the table is not sent again without approval"
	ComparisonFailed = "cannot compare the table with its topic"
	DeletesWait      = "the deletes of a repair wait for approval"
	RereadApproved   = "starting the re-read that waited for approval"
	StaleDismissed   = "warnings dismissed; the topic stays as it is"
)

// VerifyWaits is logged by verify.
const VerifyWaits = "waiting for the connector to read the table"

// OldRecords is logged if a topic keeps records that were written with other columns, masks or formats.
const OldRecords = "earlier records of the table do not match new ones"

// Messages about rows that have left a table with their partition.
const (
	PartitionInDoubt  = "partition may have lost rows without delete events; comparing the table with its topic"
	ChildMissed       = "changes of a table that may have been a child were not sent to the parent's topic"
	PartitionRowsKept = "partition has changed; the topic keeps any removed rows, as set in source.dropped-partitions"
)

// Messages of the audit.
const (
	AuditDifferences = "the audit found differences between a table and its topic"
	AuditRepaired    = "the audit repaired a topic"
)
