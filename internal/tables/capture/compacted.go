package capture

import (
	"context"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// A topic that becomes compacted lacks the rows that retention has removed. It will also lose its truncates, which have
// no key, and the large values that updates have left out. content/DESIGN.md has the states.

// listStarts finds out where the topics begin that may have become compacted. It must precede the first update.
func (r *oldRecords) listStarts(ctx context.Context) {
	var topics []string
	for _, t := range r.schedule.Published {
		if r.topicState(t) == content.Compacted && r.mayHaveExpired(t, content.CleanupOf(r.members.Member(t.String()))) {
			topics = append(topics, r.o.Topic(t.Schema, t.Name).Name)
		}
	}
	if len(topics) == 0 {
		return
	}
	ctx, cancel := queryContext(ctx)
	defer cancel()
	var err error
	if r.starts, _, err = r.o.Sweep.Topics.List(ctx, topics...); err != nil {
		r.o.Logger.Warn().Err(err).Msg("cannot tell whether retention has shortened compacted topics")
	}
}

// topicState returns content.Expiring or content.Compacted, or "" if the session has not looked the topic up.
func (r *oldRecords) topicState(t snapshot.Table) content.CleanupState {
	if r.o.KeepsKeys == nil {
		return ""
	}
	switch keeps, known := r.o.KeepsKeys(r.o.Topic(t.Schema, t.Name).Name); {
	case !known:
		return ""
	case keeps:
		return content.Compacted
	}
	return content.Expiring
}

// mayHaveExpired reports whether an earlier session may have written a table's records to a topic with retention.
func (r *oldRecords) mayHaveExpired(t snapshot.Table, was content.Cleanup) bool {
	cp, topic := r.o.Planner.Checkpoint, r.o.Topic(t.Schema, t.Name)
	member, stored := cp.Members[t.String()]
	if cp.Partitions[topic.Name] == 0 || isOtherTopic(member.Topic, topic) {
		return false
	}
	unknown := stored && was.State == ""
	return unknown || was.State == content.Expiring
}

// nextCleanup returns the Cleanup to store for a table, and marks the table if its topic has become compacted.
func (r *oldRecords) nextCleanup(t snapshot.Table, was content.Cleanup) content.Cleanup {
	start, listed := r.starts[r.o.Topic(t.Schema, t.Name).Name]
	switch state := r.topicState(t); {
	case state == "", state == content.Compacted && was.Late():
		return was
	case state == content.Expiring, !r.mayHaveExpired(t, was):
		return content.Cleanup{State: state}
	case r.repairs.Describe(t).Key == nil: // its read would empty the consumers' copies
		return was
	case was.State == content.Expiring:
	case !r.settings.WholeRows, !listed: // an upgrade starts no work without evidence; a later start decides
		return was
	case fold.Span(nil, start) == 0 && !r.leavesSet1():
		return content.Cleanup{State: state}
	}
	need := tablestate.Need{Cause: tablestate.CauseCompacted, Why: stale.WhyCompacted}
	if r.members.Member(t.String()).Repair != nil { // the new repair replaces one that may be about missed deletes
		need.Cause = tablestate.CauseTopic
	}
	r.members.MarkDue(t, need)
	return content.Cleanup{State: content.Filling, From: start}
}

// compactedInSet1 reports whether a table leaves set 1 with a topic that has all rows, but maybe not their large values.
func (r *oldRecords) compactedInSet1(t snapshot.Table, was content.Cleanup) bool {
	hasAllRows := was.State == content.Compacted || was.State == content.Filled
	return hasAllRows && r.settings.WholeRows && r.leavesSet1() && r.schedule.Wanted(t) && !t.Whole
}

// leavesSet1 reports whether the checkpoint was written with set 1, the defaults of a file of 0.11.0 or earlier without
// "defaults: 2". Nothing else in format 1.11 shows the set.
func (r *oldRecords) leavesSet1() bool {
	b := r.o.Planner.Checkpoint.Bindings
	withheld := b != nil && b.WithholdsSecrets
	return r.settings.WithholdSecrets && !withheld
}
