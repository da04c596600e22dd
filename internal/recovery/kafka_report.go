package recovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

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
	switch topics := wording.List(counts, shownTables); {
	case events.Older > 0:
		lines = append(lines, fmt.Sprintf("%d events are sent to %s: first %d older rows that the retention of their topics "+
			"would still hold, and then %d events that the WAL has, in commit order. They are sent %s.",
			total, topics, events.Older, total-events.Older, order))
	case total > 0:
		lines = append(lines, fmt.Sprintf("%d events that the WAL has and the topics lack are sent to %s, in commit order, %s.",
			total, topics, order))
	default:
		lines = append(lines, "No event is sent again.")
	}
	for _, why := range slices.Sorted(maps.Keys(events.Withheld)) {
		lines = append(lines, fmt.Sprintf("%d events are not sent, because they %s.", events.Withheld[why], why))
	}
	if s.topics.running && len(events.Unused) > 0 {
		lines = append(lines, "To give "+wording.List(events.Unused, shownTables)+" the older rows too, and in order, "+
			"answer no, stop the connector, and repeat the command.")
	}
	if events.Empty > 0 {
		lines = append(lines, fmt.Sprintf("%d of the sent events have an empty payload, and their rows are deleted. If the "+
			"application has filled that payload after the insert, the WAL does not have it.", events.Empty))
	}
	for _, refusal := range events.Unread {
		lines = append(lines, fmt.Sprintf("The rows of an outbox cannot be read: %v", refusal))
	}
	subject := "Events"
	if events.Older > 0 {
		subject = "Other events"
	}
	return append(lines, fmt.Sprintf("%s from before %s are neither checked nor sent, because the WAL no longer has them.",
		subject, s.checkedFrom()))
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
		lines = append(lines, "The next start sends the current rows of these tables: "+listOf(t.tables)+
			". One without a key may be compared first, and gets only a warning if it cannot be truncated.")
		lines = append(lines, s.deleteSteps()...)
	}
	if t.cause != gapstate.CheckpointMissing {
		return lines
	}
	if len(t.outboxes) > 0 {
		lines = append(lines, "The next start sends no existing rows of these outboxes: "+listOf(t.outboxes)+".")
	}
	return append(lines, "Only the checkpoint knew what was renamed. If a hidden column, a filtered table or an excluded "+
		"one has another name than in the file, answer no and correct the file, or its data is sent.")
}

// deleteSteps says which deletes reach the consumers of the tables. A read deletes only the keys that its topic has.
func (s *session) deleteSteps() (lines []string) {
	t := s.topics
	if slices.Contains(s.o.Router.Skip, replication.OpDelete) {
		return []string{"It sends no deletes, because source.skip has delete."}
	}
	if len(t.bare) < len(t.tables) && tablestate.KeepsRows(s.o.Router.Skip) {
		lines = append(lines, "It sends no deletes for the rows that are gone already, because source.skip has truncate.")
	} else if len(t.bare) < len(t.tables) {
		lines = append(lines, "It deletes the keys that a topic has and its table lacks.")
	}
	from := "LSN " + s.position().LSN.String()
	if t.rewinds {
		to := "the start of the retained WAL"
		if t.rewindTo.LSN > s.Oldest {
			to = "the last change of a column or table that was dropped or renamed since, and may have been hidden"
		}
		lines = append(lines, fmt.Sprintf("The connector goes back to %s. It sends the later changes again. "+
			"Slot %s is replaced by a copy of the anchor slot.", to, s.o.Slot))
		from = fmt.Sprintf("%s (%s)", formatTime(t.rewindTime), from)
	}
	var keyed, keyless []snapshot.Published
	for _, table := range t.bare {
		if s.hasKey(table) {
			keyed = append(keyed, table)
		} else {
			keyless = append(keyless, table)
		}
	}
	if len(keyed) > 0 {
		lines = append(lines, fmt.Sprintf("The topics of these tables have no records, and get only the deletes from %s on: %s. "+
			"A consumer that was further behind keeps deleted rows, and must rebuild its copy.", from, listOf(keyed)))
	}
	if len(keyless) > 0 {
		lines = append(lines, "These tables have no key, so their rows are sent again without earlier deletes, and every "+
			"consumer must rebuild its copy: "+listOf(keyless)+".")
	}
	return lines
}

func listOf(tables []snapshot.Published) string {
	var names []string
	for _, t := range tables {
		names = append(names, t.String())
	}
	return wording.List(names, shownTables)
}
