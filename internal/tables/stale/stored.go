package stale

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// The values in this file are identifiers in checkpoints, although many read like sentences. Never change one: reword
// messages in wording.go and remedy.go. A new value needs only a word.

// Cause is what has led to a mark. For Due, ReadWaits and DeletesWait it is the cause of a repair, such as
// tablestate.CauseGap.
type Cause string

// The causes of a Due mark that may be unfounded.
const (
	// InDoubt means that every record may still be right.
	InDoubt Cause = "doubt"
	// Unaccounted means that the topic has records from before the table's first proof. It waits for the first read.
	Unaccounted Cause = "unaccounted"
)

// The causes of Partition and RemovalDoubt. PartAttached is about rows that the topic lacks.
const (
	PartAttached   Cause = "attached"
	PartDetached   Cause = "detached"
	PartDropped    Cause = "dropped"
	PartReattached Cause = "detached and attached again"
	PartTruncated  Cause = "truncated"
	PartUnclear    Cause = "truncated, or rewritten"
	PartVanished   Cause = "detached or dropped"
)

// The causes of a ReadWaits mark that holds back a comparison, and no read of the whole table.
const (
	LargeTable Cause = "large-table"
	ManyRows   Cause = "many-rows" // more than its estimate says
	Failed     Cause = "failed"
)

// The causes of Approved.
const (
	ForWork    Cause = "work"
	ForDeletes Cause = "deletes" // also those that the gate has held back
)

// The causes of Child.
const (
	ChildMissed   Cause = "missed"   // the topic may lack its changes
	ChildDeparted Cause = "departed" // the topic still has its rows
)

// Subject is what a mark is about. Decisions depend only on the constants below, and on the Window of a gap. Any other
// subject is merely shown, such as the names of partitions.
type Subject string

// The subjects of Due and Doubt that package replication defines.
const (
	WhyReplaced       = Subject(replication.DifferenceTable)
	WhyLeft           = Subject(replication.DifferenceLeft)
	WhyRepublished    = Subject(replication.DifferencePublished)
	WhyNewKey         = Subject(replication.DifferenceKey)
	WhyWrittenRenamed = Subject(replication.DifferenceRenamed)
	WhyRewritten      = Subject(replication.DifferenceRewritten)
	WhyUnlogged       = Subject(replication.DifferenceUnlogged)
	WhyColumnReused   = Subject(replication.DifferenceColumn)
	WhyEnumRenamed    = Subject(replication.DifferenceEnum)
	WhySharedKey      = Subject(replication.DifferenceSharedKey)
)

// The other subjects of Due and Doubt.
const (
	WhyNewType         Subject = "a column has a type whose values are written differently"
	WhyKeyAltered      Subject = "its key was altered, or dropped and added again"
	WhyNewName         Subject = "it was renamed, and its new topic lacks the earlier rows"
	WhyReadRenamed     Subject = "it was read while it had another name"
	WhySweptRenamed    Subject = "its sweep did not find it under its name"
	WhyRenamedInRepair Subject = "it was renamed during its repair"
	WhyRenamedWarned   Subject = "it had a warning when it was renamed"
	WhyAlias           Subject = "its topic has changes under another name"
	WhyNameTaken       Subject = "another table has taken the name in its records"
	WhyNameForgotten   Subject = "a table that was dropped long ago may have had its name"
	WhyColumnWithheld  Subject = "rows were sent without a column that may have been a hidden one"
	WhyUnpolledColumn  Subject = "a column may have taken the name of a short-lived column"
	WhyKeyBytes        Subject = "its keys changed"
	WhyNewTopic        Subject = "its topic has changed, and the new one lacks its earlier rows"
	WhyCopiedTopic     Subject = "its topic was replaced by one that has records"
	WhyCountedCut      Subject = "a large transaction was continued by the number of its delivered changes"
	WhyEarlyRecords    Subject = "it was written to before a catalog poll had seen it"
	WhyEarlyRowsGone   Subject = "rows that were sent before its first read are gone without a delete"
	WhyEarlyUnequal    Subject = "it was not found equal to its topic after its first read"
	WhyEarlyWholeRead  Subject = "it cannot be read by key, and rows were sent before its first read"
)

// The subjects of Doubt after a lost slot. With WhyRecovered, an operator has approved the comparison.
const (
	WhySlotLost  Subject = "slot-lost"
	WhyRecovered Subject = "recovered"
)

// WhyKeysLost is a subject of Due or Doubt. See tablestate.LostKeys.
const WhyKeysLost Subject = "unlisted"

// WhyLookupsMissed is a subject of Due or Doubt, for rows that lack large values and are not read one by one.
const WhyLookupsMissed Subject = "lookups"

// The subjects for a change of what records contain. They belong to OldRecords, Due or Doubt.
const (
	WhyValueLacking   Subject = "value"
	WhyValueAdded     Subject = "added" // as WhyValueLacking, if that holds for every row
	WhyColumnRules    Subject = "columns"
	WhyColumnExcluded Subject = "excluded"
	WhyFormat         Subject = "format"
	WhyKeySettings    Subject = "keys"
	WhyCompacted      Subject = "compacted"
)

// LacksValue reports whether s is about an added or renamed column.
func (s Subject) LacksValue() bool { return s == WhyValueLacking || s == WhyValueAdded }

// The subjects of Events. Any other gap is identified by its LSN; see GapAt.
const (
	GapAside  Subject = "aside"   // the outbox was set aside until it was first published
	GapFirst  Subject = "first"   // its first events may be in neither the stream nor the backlog
	GapRows   Subject = "as rows" // its existing rows are not read, because some may have their events
	GapSchema Subject = "schema"  // its schema had another name
	GapCut    Subject = "cut"     // see WhyCountedCut
)

var namedGaps = []Subject{GapAside, GapFirst, GapRows, GapSchema, GapCut}

// Remedy is what an operator can do about a mark. Whoever sets the mark chooses it, because it depends on the
// configuration and the table at that time. remedy.go has the words.
type Remedy string

// The remedies that end with snapshot --replace, unless verify can repair the table.
const (
	Replace             Remedy = "replace"
	ReplaceOrAccept     Remedy = "replace-or-accept"
	ReplaceIfUnread     Remedy = "replace-if-unread"
	ReplaceIfTruncated  Remedy = "replace-if-truncated"
	ReplaceWithTruncate Remedy = "replace-with-truncate"
	ReplaceWithSchema   Remedy = "replace-with-schema"
	ReplaceOrNewTopic   Remedy = "replace-or-new-topic"
)

// The remedies that send a table's rows again.
const (
	Resend            Remedy = "resend"
	Refill            Remedy = "refill"
	WholeRows         Remedy = "whole-rows"
	WholeRowsOrAccept Remedy = "whole-rows-or-accept"
	WholeRowsUnlisted Remedy = "whole-rows-unlisted" // the mark does not end with its last listed row
)

// The remedies for a topic that cannot be repaired.
const (
	NewTopic          Remedy = "new-topic"
	NewTopicOrReplace Remedy = "new-topic-or-replace"
	OwnTopic          Remedy = "own-topic"
	SharedTopic       Remedy = "shared-topic"
	Accept            Remedy = "accept"
	RemoveRows        Remedy = "remove-rows"
	RebuildConsumers  Remedy = "rebuild-consumers"
	FixConsumers      Remedy = "fix-consumers"
)

// The remedies for work that waits for an operator.
const (
	ApproveRead    Remedy = "approve-read"
	ApproveDeletes Remedy = "approve-deletes"
	ApproveWhole   Remedy = "approve-whole"
	RetryOrApprove Remedy = "retry-or-approve"
	Resume         Remedy = "resume"
)

// The remedies for the events of an outbox.
const (
	ListEvents        Remedy = "list-events"
	ListDoubled       Remedy = "list-doubled"
	SendSkipped       Remedy = "send-skipped"
	SendSkippedOrLate Remedy = "send-skipped-or-late" // with checkpoint.StaleMark.Command
	SendOrChoose      Remedy = "send-or-choose"
	SendAfterCut      Remedy = "send-after-cut"
	SendAttached      Remedy = "send-attached"
	SendMarked        Remedy = "send-marked"
	AskApplication    Remedy = "ask-application"
)

// lostCommits begins the subject of a Lost mark for events that never happened. It is stored.
const lostCommits = "commits "

// LostCommitsAt returns the mark of an outbox whose topics have events of commits that the server has lost. lsn is
// where the connector continues.
func LostCommitsAt(lsn checkpoint.LSN) Mark {
	return Mark{Kind: Lost, Subject: Subject(lostCommits + lsn.String()), Remedy: FixConsumers}
}
