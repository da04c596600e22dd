package survey

import (
	"context"
	"slices"
	"time"
)

// Due reports whether another survey may differ from v, the last one, although the catalog is unchanged. It does not
// query the database.
func (s *Surveyor) Due(ctx context.Context, v *Result) bool {
	before := s.topicWarnings
	s.topicWarnings = append(Warnings(s.sharedTopicWarnings(v)...), s.truncateWarnings(v)...)
	// A mistake may be a missing function, or a conflict with another connector.
	retried := func(a SetAside) bool { return a.passing || a.mistake }
	return !slices.Equal(before, s.topicWarnings) || slices.ContainsFunc(v.SetAside, retried) ||
		s.writers.isDue(time.Now()) || s.followed != s.lineage.Secrets().Followed() ||
		len(s.checkInKafka(ctx, v, slices.DeleteFunc(slices.Clone(v.Selected), s.isOutbox))) > 0
}
