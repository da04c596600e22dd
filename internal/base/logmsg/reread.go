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
