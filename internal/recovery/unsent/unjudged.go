package unsent

import (
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
)

// shownRows is how many rows a message names.
const shownRows = 5

// unjudgedRows describes the rows that are not sent, although they may lack their events.
type unjudgedRows struct {
	keys       [][]string // of the first ones, unless those are hidden
	lowestLead int64      // none if one of them has no lead
	hasOldXmin bool
}

func (s *Search) addUnjudged(e entry) {
	u, primary := &s.unjudged, len(s.Table.Order.Primary)
	if s.Unjudged++; s.Unjudged == 1 || e.lead < u.lowestLead {
		u.lowestLead = e.lead
	}
	u.hasOldXmin = u.hasOldXmin || e.flags&oldXmin != 0
	if len(u.keys) < shownRows && primary > 0 && !s.hidesKey() {
		u.keys = append(u.keys, e.keyTexts()[:primary])
	}
}

// Examples returns the primary keys of the first rows that are unjudged, unless those are hidden.
func (s *Search) Examples() (keys []string) {
	for _, key := range s.unjudged.keys {
		keys = append(keys, quoting.Terminal(strings.Join(key, "/")))
	}
	return keys
}

// UnjudgedSQL returns the narrowest short condition for the rows that are unjudged, or "" if that is all rows. It may
// also match later rows, whose events are in their topics.
func (s *Search) UnjudgedSQL() string {
	u, order := s.unjudged, s.Table.Order
	if int64(len(u.keys)) == s.Unjudged {
		return postgres.AmongKeys(order.Primary, u.keys)
	}
	var conditions []string
	if u.lowestLead != none && !s.hidesKey() {
		conditions = append(conditions, gapstate.Rows{Lead: order.Lead, Time: s.leadIsTime(), From: u.lowestLead}.FromSQL())
	}
	if s.horizon != 0 && !u.hasOldXmin {
		conditions = append(conditions, outbox.SinceSQL("xmin", s.horizon))
	}
	return strings.Join(conditions, " AND ")
}
