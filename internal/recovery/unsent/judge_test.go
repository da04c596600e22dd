package unsent

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/outbox/absent"
)

func TestARowIsSentOnlyIfItsEventCannotHaveBeenRemoved(t *testing.T) {
	last := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC) // the last delivered commit
	now := last.Add(10 * time.Minute)
	at := func(d time.Duration, flags rowFlags) row { return row{created: last.Add(d), flags: flags | unmarked} }
	with := func(r row, m match) row { r.match, r.written = m, last; return r }
	since := func(first, complete time.Time, keeps time.Duration) topic {
		return topic{Retention: absent.Retention{First: first, Complete: complete, Keeps: keeps}}
	}
	unknownID := since(last.Add(-day), last.Add(-day), 0)
	unknownID.Uncut = true
	young := since(last.Add(-time.Second), last.Add(-time.Second), 7*day)
	young.Uncut = true
	whole := topic{Retention: unknownID.Retention, whole: true}
	aged := since(last.Add(-7*day), last.Add(-6*day), 7*day)
	emptied, recreated := since(now, now, 7*day), since(now, now, 0)
	partly, purged := since(aged.First, now, 7*day), since(last.Add(-5*time.Minute), now, 7*day)
	compacted := topic{Retention: absent.Retention{Compacted: true}}
	follows := func(r row) row { r.follows = true; return r }
	exact, skips := history{exactHorizon: true}, history{skippedUntil: last.Add(-time.Minute)}
	for name, tt := range map[string]struct {
		history history
		row     row
		topic   topic
		want    verdict
	}{
		"in the topic":                      {exact, with(at(time.Minute, 0), equal), aged, delivered},
		"in the gap":                        {history{}, at(time.Minute, 0), recreated, send},
		"right after the last delivery":     {history{}, at(time.Millisecond, 0), emptied, send},
		"the same, but the topic is new":    {history{}, at(time.Millisecond, 0), recreated, unjudged},
		"open at the last delivery":         {history{}, at(-time.Minute, 0), aged, send},
		"the same, with an idle partition":  {history{}, at(-time.Minute, 0), partly, send},
		"the same, in a purged topic":       {history{}, at(-time.Minute, 0), purged, unjudged},
		"marked before the first start":     {history{began: last.Add(-time.Minute)}, row{created: last.Add(-2 * time.Minute)}, whole, settled},
		"the same, and rewritten":           {history{began: whole.First, exactHorizon: true}, row{created: last.Add(-2 * day), precedes: true}, whole, settled},
		"backdated, with a higher number":   {history{}, follows(at(-90*day, 0)), aged, unjudged},
		"the same, and pending":             {history{allMarked: true, mayBeRestored: true}, follows(at(-90*day, pending)), aged, send},
		"old, with the time of a migration": {exact, at(time.Minute, oldXmin), aged, settled},
		"no time, and after the last event": {history{hasLastSent: true}, follows(row{flags: unmarked}), aged, send},
		"the same, but that event is gone":  {history{}, follows(row{flags: unmarked}), aged, unjudged},
		"kept, and rewritten":               {history{allMarked: true, hasKept: true}, at(-90*day, pending), aged, unjudged},
		"committed during the last poll":    {exact, at(0, oldXmin), aged, send},
		"backdated":                         {history{}, at(-90*day, 0), whole, send},
		"backdated or updated":              {exact, at(-90*day, 0), aged, unjudged},
		"dated in the future":               {history{}, at(90*day, 0), aged, unjudged},
		"expired":                           {history{}, at(-90*day, 0), aged, settled},
		"expired in one partition":          {history{}, at(-13*day/2, 0), aged, settled},
		"deleted by hand":                   {history{}, at(-time.Minute, 0), emptied, settled},
		"in a deleted topic":                {history{}, at(-time.Minute, 0), recreated, settled},
		"older than the first record":       {history{}, at(-2*day, 0), unknownID, settled},
		"open since before that record":     {history{}, at(-time.Minute, 0), young, unjudged},
		"compacted":                         {exact, at(-time.Minute, 0), compacted, unjudged},
		"sent to a former topic":            {history{entriesSince: whole.First}, at(-2*day, 0), whole, settled},
		"skipped":                           {skips, at(-2*time.Minute, 0), whole, settled},
		"skipped, and pending":              {skips, at(-2*time.Minute, pending), whole, settled},
		"a dead letter":                     {history{}, at(time.Minute, lettered), whole, settled},
		"scrubbed after its delivery":       {history{}, with(at(-time.Hour, 0), similar), whole, settled},
		"with a lost event's id":            {history{}, with(at(time.Minute, 0), similar), aged, send},
		"like a lost event":                 {history{mayBeRestored: true}, with(at(time.Minute, 0), equal), aged, unjudged},
		"marked by another sender":          {history{skipsMarked: true}, row{created: last.Add(time.Minute)}, whole, unjudged},
		"in an unknown zone":                {history{slack: absent.MaxZoneOffset}, at(-8*time.Hour, 0), aged, send},
		"the same, with an empty topic":     {history{slack: absent.MaxZoneOffset}, at(8*time.Hour, 0), emptied, unjudged},
		"no time":                           {history{}, row{flags: unmarked}, whole, send},
		"no time, and retention":            {exact, row{flags: unmarked}, aged, unjudged},
		"no time, and an old xmin":          {exact, row{flags: unmarked | oldXmin}, aged, settled},
		"no time, and no update":            {history{exactHorizon: true, youth: absent.Proved}, row{flags: unmarked}, aged, send},
		"no time, and a young xmin":         {exact, row{flags: unmarked, youngXmin: true}, aged, likely},
		"the same, and scrubbed":            {exact, row{flags: unmarked, youngXmin: true, match: similar}, aged, unjudged},
		"the same, and marked":              {history{skipsMarked: true}, row{youngXmin: true}, aged, settled},
		"no time, and a higher number":      {skips, row{flags: unmarked, follows: true}, whole, send},
		"pending":                           {history{allMarked: true}, row{flags: unmarked | pending}, emptied, send},
		"pending, but marks have failed":    {history{}, row{flags: unmarked | pending}, aged, unjudged},
		"pending in an old backup":          {history{allMarked: true, mayBeRestored: true}, at(-9*day, pending), aged, unjudged},
		"in an unread backlog":              {history{}, at(-90*day, owed|oldXmin), aged, send},
		"in a backlog that began long ago":  {history{readBegan: last.Add(-9 * day)}, at(-90*day, owed|oldXmin), aged, unjudged},
	} {
		h := tt.history
		h.now, h.passed, h.lastSent, h.horizonAt = now, last, last, last
		if got := h.judge(tt.row, tt.topic); got != tt.want {
			names := []string{"delivered", "settled", "send", "likely", "unjudged"}
			t.Errorf("%s: %s, want %s", name, names[got], names[tt.want])
		}
	}
}

func TestTheZoneOfATimeIsLearnedOnlyFromAPromptDelivery(t *testing.T) {
	written := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	for ahead, want := range map[time.Duration]history{
		5*time.Hour + 30*time.Minute - time.Second: {offset: 5*time.Hour + 30*time.Minute},
		-7 * time.Minute: {slack: absent.MaxZoneOffset},
		-48 * time.Hour:  {slack: absent.MaxZoneOffset},
	} {
		h := history{slack: absent.MaxZoneOffset}
		if h.learnZone(written.Add(ahead), written); h != want {
			t.Errorf("%s ahead: offset %s and slack %s", ahead, h.offset, h.slack)
		}
	}
}
