package recovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/recovery/resend"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/snapshot"
)

// notRestored is the incident for what the new topics lack, and the WAL cannot give them.
const notRestored problem.ID = "kafka-not-restored"

// kafkaReport describes s.topics.
func (s *session) kafkaReport() Report {
	t, topic := s.topics, s.o.Checkpoint.Topic
	r := Report{
		Connector: s.o.Router.Name, Cause: Cause(t.cause), Way: AcceptKafka, From: s.Live.Position.LSN.String(),
		Steps: append(s.eventSteps(), s.tableSteps()...), Losses: []string{}, Running: t.running,
	}
	r.Happened = map[gapstate.KafkaLoss]string{
		gapstate.CheckpointCopied: fmt.Sprintf("the checkpoint in topic %s is a copy, as on a mirror; the cluster that it "+
			"comes from must get no more deliveries, and the mirroring must have stopped", topic),
		gapstate.CheckpointMissing: fmt.Sprintf("there is no checkpoint in topic %s, so it was deleted, or this is a new "+
			"cluster; a mistake in kafka.brokers (%s) looks the same", topic, strings.Join(s.o.Kafka.Brokers, ", ")),
		gapstate.TopicsDeleted: "event topics were deleted: " + wording.List(t.suspects, shownTables),
	}[t.cause]
	if !t.isNew && s.facts.State.Resending != "" {
		r.Happened = "an earlier recover --accept-kafka was interrupted"
	}
	if t.events != nil {
		r.Absent = t.events.Absent
	}
	for _, w := range t.warnings {
		loss := w.Text + "; " + w.Remedy
		if w.Command != "" {
			loss += ": " + w.Command
		}
		r.Losses = append(r.Losses, loss)
	}
	return r
}

// eventSteps says which events are sent, and which are not.
func (s *session) eventSteps() (lines []string) {
	events := s.topics.events
	if events == nil {
		return nil
	}
	var total int64
	var counts []string
	for _, topic := range slices.Sorted(maps.Keys(events.Absent)) {
		total += events.Absent[topic]
		counts = append(counts, fmt.Sprintf("%s (%d)", topic, events.Absent[topic]))
	}
	order := "before any newer event"
	if s.topics.cause == gapstate.TopicsDeleted || events.Late {
		order = "after those that the new topics have already. Consumers that have read them from the former topics get them again"
	}
	if total > 0 {
		lines = append(lines, fmt.Sprintf("%d events that the WAL has and the topics lack are sent to %s, in commit order, %s.",
			total, wording.List(counts, shownTables), order))
	} else {
		lines = append(lines, "No event is sent again.")
	}
	for _, why := range slices.Sorted(maps.Keys(events.Withheld)) {
		lines = append(lines, fmt.Sprintf("%d events are not sent, because they %s.", events.Withheld[why], why))
	}
	return append(lines, fmt.Sprintf("Events from before %s are neither checked nor sent, because the WAL no longer has them.",
		s.checkedFrom()))
}

// checkedFrom describes where the retained WAL begins.
func (s *session) checkedFrom() string {
	if a := s.Live.Anchor; a.LSN == s.Oldest && !a.At.IsZero() {
		return fmt.Sprintf("%s (LSN %s)", formatTime(a.At), s.Oldest)
	}
	return "LSN " + s.Oldest.String()
}

// tableSteps says what happens besides the events.
func (s *session) tableSteps() (lines []string) {
	t := s.topics
	if !t.isNew {
		return nil
	}
	lines = append(lines, fmt.Sprintf("The connector continues at %s.", s.position().LSN))
	if p := t.progress; p.Repeated > 0 {
		lines = append(lines, fmt.Sprintf("%d changes of tables are sent twice, with the same positions. The topic of %s "+
			"lacks an earlier change, which no read would replace.", p.Repeated, p.Lagging))
	}
	if len(t.tables) > 0 {
		deletes := ", and deletes for those that are gone"
		if policy.KeepsRows(s.o.Router.Skip) {
			deletes = ", but no deletes, because source.skip has delete or truncate"
		}
		lines = append(lines, "The next start sends the current rows of these tables"+deletes+": "+
			listOf(t.tables)+". One without a key may be compared first, and gets only a warning if it cannot be truncated.")
	}
	if t.cause != gapstate.CheckpointMissing {
		return lines
	}
	if len(t.outboxes) > 0 {
		lines = append(lines, "The existing rows of these outboxes are not read: "+listOf(t.outboxes)+".")
	}
	return append(lines, "Only the checkpoint knew what was renamed. If a hidden column, a filtered table or an excluded "+
		"one has another name than in the file, answer no and correct the file, or its data is sent.")
}

func listOf(tables []snapshot.Published) string {
	var names []string
	for _, t := range tables {
		names = append(names, t.String())
	}
	return wording.List(names, shownTables)
}

// kafkaWarnings returns what the topics may lack after the recovery: one incident for each outbox, and one for the rest.
func (s *session) kafkaWarnings() (list []gapstate.Incident) {
	t := s.topics
	lacks := s.lackingEvents()
	for _, table := range t.outboxes {
		name, texts := table.String(), slices.Concat(lacks, s.lackingHistory(table))
		if len(texts) > 0 {
			list = append(list, gapstate.Incident{
				ID: notRestored, Table: name, Text: "events of outbox " + name + " may be missing: " + strings.Join(texts, "; "),
				Remedy:  "if consumers need them, and the outbox still has their rows, send those that the topics lack",
				Command: advise.ReplayOutbox(name, "", true),
			})
		}
	}
	var texts []string
	hasMessages := len(s.o.Messages) > 0
	if t.cause == gapstate.TopicsDeleted { // only those of outboxes go to event topics
		hasMessages = len(s.o.Comparison.Messages) > 0
	}
	if lacks = slices.Concat(lacks, s.lackingHistory(snapshot.Published{})); len(lacks) > 0 && hasMessages {
		texts = append(texts, "logical messages may be missing: "+strings.Join(lacks, "; "))
	}
	isRead := func(table snapshot.Published) bool { return s.o.Snapshot.ReadsTable(table.Schema, table.Name) }
	if unread := slices.DeleteFunc(slices.Clone(t.tables), isRead); len(unread) > 0 && s.Live.IsZero() {
		texts = append(texts, "the topics of these tables may lack earlier changes, and their snapshots are off: "+listOf(unread))
	}
	if len(texts) > 0 {
		list = append(list, gapstate.Incident{
			ID: notRestored, Text: strings.Join(texts, "; "), Remedy: "check whether the consumers have read them",
		})
	}
	return list
}

// lackingEvents describes the events in or after the retained WAL that may be missing, and are not sent.
func (s *session) lackingEvents() (texts []string) {
	t := s.topics
	if t.events == nil {
		return nil
	}
	for _, why := range []resend.Reason{resend.Unroutable, resend.Emptied, resend.Unmirrored} {
		if n := t.events.Withheld[why]; n > 0 {
			texts = append(texts, fmt.Sprintf("%d events %s", n, why))
		}
	}
	switch {
	case !t.isNew:
	case !works(s.facts.Anchor):
		texts = append(texts, "without an anchor slot, nothing shows whether the topics have the delivered events")
	case t.cause == gapstate.CheckpointCopied && s.Oldest > s.Live.Position.LSN:
		texts = append(texts, "the copied checkpoint is older than the WAL, which begins at "+s.checkedFrom())
	}
	return texts
}

// lackingHistory describes the events of an outbox that precede the retained WAL, if they may be missing.
func (s *session) lackingHistory(outbox snapshot.Published) (texts []string) {
	t := s.topics
	isRepeat := !t.isNew && s.facts.State.Resending != "" // the first attempt has stored its warnings
	if t.events == nil || isRepeat {
		return nil
	}
	isUnread := slices.ContainsFunc(t.unread, func(u snapshot.Published) bool { return u.OID == outbox.OID })
	if isUnread && t.cause == gapstate.CheckpointCopied && s.o.Snapshot.ReadsOutbox(outbox.String()) {
		texts = append(texts, "the read of its existing rows was not finished, and is given up")
	}
	gone := t.events.Gone
	if t.cause == gapstate.TopicsDeleted {
		gone = t.suspects
	}
	allInWAL := slices.Contains(s.facts.State.BeganEmpty, outbox.OID) && s.Live.Members[outbox.String()].Began.LSN >= s.Oldest
	switch {
	case allInWAL:
	case len(gone) > 0:
		texts = append(texts, fmt.Sprintf("these topics may lack events from before %s, where the WAL begins: %s",
			s.checkedFrom(), wording.List(gone, shownTables)))
	case t.cause == gapstate.CheckpointMissing && !t.events.HasRecords:
		texts = append(texts, "the WAL shows none of their topics, and begins at "+s.checkedFrom())
	}
	return texts
}
