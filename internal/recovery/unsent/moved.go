package unsent

import (
	"context"
	"slices"
)

// otherTopic is the index of each topic that no row leads to.
const otherTopic = -1

// readOtherTopics reads the topics that the rows can choose, but do not. An UPDATE of the column that
// chooses leaves a delivered event there.
func (s *Search) readOtherTopics(ctx context.Context) error {
	r := &s.records
	if len(r.topics) == 0 || r.possible != nil { // there is no row, or an earlier scan has read them
		return nil
	}
	for _, name := range s.possibleTopics {
		if i, isRead := r.index[name]; isRead {
			r.possible = append(r.possible, r.topics[i])
			continue
		}
		t := &topic{name: name}
		if err := s.readOrRefuse(ctx, t, otherTopic); err != nil {
			return err
		}
		r.possible = append(r.possible, t)
	}
	return nil
}

// mayHaveExpiredElsewhere reports whether a row may have been delivered to a topic that it chose before an UPDATE, and
// that has lost the event since.
func (s *Search) mayHaveExpiredElsewhere(r row) bool {
	mayHaveLost := func(t *topic) bool { return !t.Uncut && !s.history.isUnsent(r, *t) }
	return s.hasUpdates && !r.is(pending) && slices.ContainsFunc(s.records.possible, mayHaveLost)
}
