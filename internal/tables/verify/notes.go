package verify

import (
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/snapshot"
)

// notes adds explanations to the report.
func (c *tablePass) notes(r *TableReport) {
	note := func(text string, args ...any) { r.Notes = append(r.Notes, fmt.Sprintf(text, args...)) }
	if c.noSnapshot && !c.table.Outbox && r.Missing+r.Differing > 0 {
		note("no snapshot has read this table (snapshot.mode, snapshot.exclude): rows from before the connector's " +
			"first start are not in the topic; walrelay snapshot reads them")
	}
	switch {
	case r.unknown > 0:
		note("%d rows are equal, and %d are not known: retention has deleted records, so a new consumer lacks those "+
			"rows or some of their values", r.Equal, r.unknown)
	case c.deleted:
		note("the topic no longer begins at offset 0: retention has deleted records")
	}
	c.noteDecisions(r, note)
	if r.uncertain > 0 {
		note("%d of the differences come from transactions that committed during the comparison and whose records "+
			"have no xid: verify again under less write load", r.uncertain)
	}
	if r.changing > 0 {
		note("%d keys were written during every pass; they match one of their intermediate states", r.changing)
	}
	if r.defaulted > 0 {
		note("%d rows have columns that were added later and are in no record; they count as equal, because the "+
			"table has NULL there", r.defaulted)
	}
	if r.trimmed > 0 {
		note("%d rows have trimmed values, which are not in the topic and were not compared (format.oversize)", r.trimmed)
	}
	if r.unfit > 0 {
		note("%d rows have values that their schema cannot express, so consumers read null "+
			"(see docs/reference/formats.md#values-that-a-schema-cannot-express)", r.unfit)
	}
	if r.unsure > 0 {
		note("%d keys are in the topic but not in the table; they are not counted as differences, because their "+
			"records may belong to another table or connector", r.unsure)
	}
	if r.partial {
		note("columns carried over from an earlier key were not compared if that key is outside of the sample or " +
			"changed during the comparison")
	}
	if ignored := c.comparison.ignored; len(ignored) > 0 {
		note("these columns were not compared, because source.skip-unchanged ignores them: %s",
			strings.Join(ignored, ", "))
	}
	if r.skipped > 0 {
		note("%d rows differ in a way that source.skip can explain; they are not counted as differences", r.skipped)
	}
	if r.truncatable > 0 {
		note("%d rows are in the topic but not in the table; a truncate that source.skip leaves out may have removed "+
			"them, or their deletes are lost; --repair keeps them", r.truncatable)
	}
	if r.leftOut > 0 {
		note("%d rows are outside of snapshot.rows and have no record; they are not counted as differences", r.leftOut)
	}
	if r.gone > 0 {
		note("%d rows are in the topic and no longer in the table: only its inserts are published, so they may have "+
			"been deleted or updated", r.gone)
	}
	if c.table.Outbox {
		note("events whose rows are gone from the table are only checked for duplicates; " +
			"if rows choose their topic, only in the topics of the remaining rows")
	}
	if doubt := c.events.doubt; doubt != nil {
		note("%s, so every row must have an event; to resolve: %s", doubt, outbox.NameTheMark)
	}
	if n := r.unverified + r.history; n > 0 {
		note("%d rows have no event: they may have been published before the connector's first start "+
			"(outbox[].snapshot), or inserted already marked (outbox[].marked-inserts), or their events may have expired", n)
	}
	if n := r.deadLetters; n > 0 && !c.table.Outbox {
		note("%d rows cannot become records, and are dead letters (%s)", n, c.o.Router.DeadLetterTopic)
	}
}

// noteDecisions explains the differences that an operator has accepted, or can accept.
func (c *tablePass) noteDecisions(r *TableReport, note func(string, ...any)) {
	if r.split > 0 {
		note("%d keys are in two partitions, as after partitions were added; consumers may apply the older row last, "+
			"and compaction keeps it, even if it was erased; %s", r.split, advise.RefillGrownTopic)
	}
	if r.Doubled+r.Disordered > 0 {
		note("doubled and disordered records stay in the topic; once consumers have dealt with them, accept them " +
			"with walrelay verify --accept-duplicates")
	}
	if r.Accepted > 0 {
		note("%d doubled or disordered records were accepted, or a repair follows them; they are not counted as "+
			"differences; one is %s", r.Accepted, r.firstAccepted)
	}
	if r.Kept > 0 && r.keepsPartitions {
		note("%d rows are in the topic but not in the table, which source.dropped-partitions allows", r.Kept)
	} else if r.Kept > 0 {
		note("%d rows are in the topic but not in the table, as accepted with walrelay dismiss; they are "+
			"not counted as differences; remove them with: %s", r.Kept, snapshot.RepairCommand(c.table))
	}
	if r.keepsDeleted && r.Extra > 0 {
		note("the publication omits deletes, so the topic keeps deleted rows; --repair does not remove them")
	}
	if r.rewound > 0 {
		note("%d keys end with an older record from walrelay replay; consumers that do not go by position are back "+
			"in time until walrelay verify --repair", r.rewound)
	}
}
