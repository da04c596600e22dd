package survey

import (
	"context"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/base/problem"
)

// Due reports whether another survey may differ from v, the last one, although the catalog is unchanged. It does not
// query the database.
func (s *Surveyor) Due(ctx context.Context, v *Result) bool {
	before := s.topicWarnings
	s.topicWarnings = append(setupWarnings("shared-topic-truncates", s.sharedTopicWarnings(v)), s.truncateWarnings(v)...)
	// A mistake may be a missing function, or a conflict with another connector.
	retried := func(a SetAside) bool { return a.passing || a.mistake }
	sameText := func(a, b problem.Problem) bool { return a.Text == b.Text }
	return !slices.EqualFunc(before, s.topicWarnings, sameText) || slices.ContainsFunc(v.SetAside, retried) ||
		len(v.unfinished) > 0 || // a lock or an insert does not change the catalog
		s.writers.isDue(time.Now()) || s.followed != s.lineage.Secrets().Followed() ||
		len(s.checkInKafka(ctx, v, slices.DeleteFunc(slices.Clone(v.Selected), s.isOutbox))) > 0
}
