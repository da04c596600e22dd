package problem

// Code is the kind of a problem. Scripts rely on its value.
type Code string

// The codes.
const (
	Credentials       Code = "credentials-rejected"
	Denied            Code = "right-missing"
	DiskFull          Code = "disk-full"
	SourceUnreachable Code = "postgresql-unreachable"
	KafkaUnreachable  Code = "kafka-unreachable"
	Refused           Code = "refused" // a checkpoint.Refusal, which has its own remedy
	Waiting           Code = "waiting"
	ReadWaits         Code = "snapshot-waits"
	Slot              Code = "slot"
	CatalogBloat      Code = "catalog-bloat"
	EventWaits        Code = "event-waits"
	Undelivered       Code = "events-undelivered"
	OutboxMarks       Code = "outbox-marks"
	SetAside          Code = "set-aside"
	Stale             Code = "topic-stale"
	Differs           Code = "audit-differs"
	NotCompared       Code = "audit-failed"
	HiddenRenamed     Code = "hidden-column-renamed"
	Undecided         Code = "column-undecided" // or a whole table
	OpenTransaction   Code = "open-transaction"
	Reload            Code = "reload"
	Setup             Code = "setup" // of the configuration, the tables or the topics
	Other             Code = "other"
)

// Advice is the next step for the operator.
type Advice struct {
	Remedy  string `json:"remedy,omitempty"`
	Command string `json:"command,omitempty"` // SQL, or a command line in which FILE is the configuration
	Runbook string `json:"runbook,omitempty"` // an anchor in docs/runbook.md
}

const checkFix = "walrelay check -c FILE --fix"

// Advice returns what holds for all problems with the code. The errors of servers and drivers name no remedy.
func (c Code) Advice() Advice { return advice[c] }

var advice = map[Code]Advice{
	Credentials: {Runbook: "the-credentials-are-rejected", Remedy: "Was the password rotated? Write the new one to " +
		"its file; walrelay reads it at the next attempt. A password in a variable needs a restart."},
	Denied: {Runbook: "a-right-is-missing", Command: checkFix,
		Remedy: "Grant the missing right. This command prints the statement."},
	DiskFull: {Runbook: "postgresql-is-unreachable",
		Remedy: "Free or add space on the database's disk. Never delete files in pg_wal."},
	SourceUnreachable: {Runbook: "postgresql-is-unreachable", Remedy: "Check that PostgreSQL runs, and read the end " +
		"of its log: a full disk stops it. After a failover, source.dsn must lead to the new primary."},
	KafkaUnreachable: {Runbook: "kafka-is-unreachable",
		Remedy: "Check that all brokers run and are reachable. walrelay continues by itself."},
	OpenTransaction: {Runbook: "a-transaction-stays-open"},
	CatalogBloat:    {Runbook: "the-system-catalogs-are-bloated"},
	HiddenRenamed: {Runbook: "a-hidden-column-was-renamed",
		Remedy: "Write the new name under source.columns, then send SIGHUP or restart."},
	Waiting:     {Runbook: "walrelaynotstreaming"},
	Undecided:   {Runbook: "a-column-or-table-awaits-a-decision"},
	ReadWaits:   {Runbook: "the-snapshot-waits"},
	Slot:        {Runbook: "walrelayretainedwal"},
	EventWaits:  {Runbook: "walrelayeventwaits"},
	Undelivered: {Runbook: "walrelayeventsundelivered"},
	OutboxMarks: {Runbook: "walrelayoutboxpending"},
	SetAside:    {Runbook: "walrelaytablessetaside"},
	Stale:       {Runbook: "walrelaytopicsstale"},
	Differs:     {Runbook: "walrelayauditdifferences"},
	NotCompared: {Runbook: "walrelayauditbehind"},
	Reload:      {Runbook: "walrelayreloadrejected"},
}
