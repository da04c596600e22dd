package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/recovery/unsent"
)

// storedIDs is how many events of lost commits a warning names. The checkpoint stores it, and the plan has them all.
const storedIDs = 100

// listUndone finds the events of the lost commits, and gives their outboxes a warning. noFinder is why there is no Finder.
func (s *session) listUndone(ctx context.Context, noFinder error) error {
	g := s.gap
	others, isComplete, err := s.findOtherUndone(ctx, noFinder)
	if err != nil {
		return err
	}
	for _, found := range g.outboxes {
		if found.hasLeft && found.search != nil { // its member may not outlast the recovery, so it gets no warning
			others = append(others, found.search.Undone()...)
		}
	}
	g.undoneEvents = others
	for _, found := range g.outboxes {
		if found.hasLeft {
			continue
		}
		var own []unsent.UndoneEvent
		if found.search != nil {
			own = found.search.Undone()
		}
		// Nothing shows from which outbox the other events have come.
		g.undoneEvents, found.undone = append(g.undoneEvents, own...), s.undoneWarning(slices.Concat(own, others), isComplete)
	}
	if !slices.ContainsFunc(g.outboxes, func(o *outboxGap) bool { return o.undone != "" }) {
		g.general = append(g.general, cmp.Or(s.undoneWarning(others, isComplete), s.lostCommits()))
	}
	slices.SortFunc(g.undoneEvents, func(a, b unsent.UndoneEvent) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	g.undoneEvents = slices.Compact(g.undoneEvents) // outboxes may share a topic
	return nil
}

// findOtherUndone reads the event topics that no row leads to, as with after: delete, or for logical messages.
func (s *session) findOtherUndone(ctx context.Context, noFinder error) (events []unsent.UndoneEvent, isComplete bool, _ error) {
	if s.decision.Fork == 0 || noFinder != nil {
		return nil, false, nil
	}
	isComplete = true
	for _, topic := range slices.Sorted(slices.Values(gapstate.EventTopics(s.Live, s.o.Router))) {
		if slices.ContainsFunc(s.gap.outboxes, func(o *outboxGap) bool { return o.search != nil && o.search.HasRead(topic) }) {
			continue
		}
		found, err := s.gap.searches.Undone(ctx, topic)
		if err != nil && !kafka.TopicDenied(err) {
			return nil, false, err
		}
		events, isComplete = append(events, found...), isComplete && err == nil
	}
	return events, isComplete, nil
}

// undoneWarning returns "" if the lost commits are known to have no event.
func (s *session) undoneWarning(events []unsent.UndoneEvent, isComplete bool) (text string) {
	var ids []string
	for _, e := range events {
		ids = append(ids, e.ID)
	}
	if len(ids) > 0 {
		text = fmt.Sprintf("; the topics keep %d of their events, which never happened, so consumers must undo them: %s",
			len(ids), wording.List(ids, storedIDs))
	}
	if !isComplete {
		text += "; not all of their events can be listed, so consumers must undo those that the database does not confirm"
	}
	if text == "" {
		return ""
	}
	return s.lostCommits() + text
}

// undoneLines lists the events of lost commits.
func undoneLines(events []unsent.UndoneEvent) (lines []string) {
	if len(events) == 0 {
		return nil
	}
	for _, e := range events {
		lines = append(lines, fmt.Sprintf("%s in topic %s, partition %d, offset %d", e.ID, e.Topic, e.Partition, e.Offset))
	}
	return append([]string{"Events that never happened, and that consumers must undo:"}, prefixed("  ", lines)...)
}
