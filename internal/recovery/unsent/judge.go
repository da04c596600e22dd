// Package unsent finds the rows of an outbox whose events a lost slot has left unsent. An event that its topic lacks
// may also have expired, or have been skipped on purpose. The DESIGN.md of package recovery has the rules.
package unsent

import (
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/outbox/absent"
)

const (
	clockMargin = absent.ClockMargin
	// longestTransaction is how long before its commit a row may have got its time.
	longestTransaction = time.Hour
)

// verdict is what becomes of a row.
type verdict uint8

const (
	delivered verdict = iota // its topic has the event
	settled                  // it precedes the gap, or has a dead letter
	send
	likely   // it is sent, although only its xmin shows that it is new
	unjudged // it is not sent, and the outbox gets a warning
)

// match is what a topic has under the id of a row's event. A later one in this list counts for more.
type match uint8

const (
	notFound match = iota
	similar        // other content
	equal
)

// rowFlags is what the server has found out about a row.
type rowFlags uint8

const (
	unmarked rowFlags = 1 << iota
	pending           // unmarked, although the connector marks or deletes it after its delivery
	owed              // an unfinished read was to send it
	oldXmin           // it was committed before the horizon
	timeless          // its time is NULL
	lettered          // it has a dead letter
	hasUUID           // as the id of its event
)

// row is the evidence about one row.
type row struct {
	flags   rowFlags
	created time.Time // zero if unknown
	// follows means that its row number is above that of the last delivered event, and precedes that it is below.
	follows, precedes bool
	// youngXmin means that its topic would still have its event, unless an update has renewed its xmin.
	youngXmin bool
	match     match
	written   time.Time // of the record that is equal
}

func (r row) is(f rowFlags) bool { return r.flags&f != 0 }

// topic is what a topic still has.
type topic struct {
	absent.Retention
	name   string
	number int  // of its topicLog
	whole  bool // it is uncut, and has never been deleted
	// hasUnmarked means that it reaches back to the first event whose row may lack its mark.
	hasUnmarked bool
}

// history is the evidence about an outbox as a whole.
type history struct {
	now time.Time
	// The stream has passed every commit before passed, and no row that was created after lastSent has been sent.
	passed, lastSent time.Time
	// horizonAt is the time of the horizon of oldXmin. exactHorizon means that the gap begins about then.
	horizonAt    time.Time
	exactHorizon bool
	youth        absent.Youth // what a later xmin shows
	// A row from before skippedUntil may have been left out on purpose. One from before entriesSince may have become
	// another event. Each is zero for none.
	skippedUntil, entriesSince time.Time
	began                      time.Time // the first read has left out the rows that were marked by then; zero if it has sent all
	readBegan                  time.Time // of the read that owes rows; zero if it has sent none

	skipsMarked    bool // a row with a mark may be no event, or another sender's
	allMarked      bool // the server has the mark of each delivered row
	hasKept        bool // rows from a time with after: keep look pending once their xmin is renewed
	hasLastSent    bool // the topics have an event of the last delivered transaction
	lettersExpired bool
	mayBeRestored  bool // the server may lack commits, and nothing shows which

	// A time without a zone is ahead of UTC by offset, give or take slack.
	offset, slack time.Duration
}

// judge decides about a row. It sends one only if its event is absent, and provably was not removed.
func (h history) judge(r row, t topic) verdict {
	if r.is(oldXmin) && h.createdAfter(r, latest(h.horizonAt, h.lastSent).Add(clockMargin)) { // so its time is false
		r.created = time.Time{}
	}
	if !r.is(unmarked) {
		h.skippedUntil = latest(h.skippedUntil, h.began)
	}
	switch {
	case r.match == equal && h.mayBeRestored && h.createdAfter(r, latest(r.written, h.lastSent).Add(clockMargin)):
		return unjudged // a new event with the id, key and payload of a lost one, or a clock that is ahead
	case r.match == equal:
		return delivered
	case r.is(lettered):
		return settled
	case r.match == similar && !h.createdAfter(r, h.lastSent): // UPDATE outbox SET payload = …, or a new format
		return h.withoutProof(r, t)
	}
	provable := h.isUnsent(r, t)
	switch marked := h.skipsMarked && !r.is(unmarked|owed); {
	case marked && provable:
		return unjudged
	case marked:
		return settled
	case provable:
		return send
	case r.youngXmin && r.match == notFound:
		return likely
	}
	return h.withoutProof(r, t)
}

// isUnsent reports whether the connector has to send a row whose event is absent.
func (h history) isUnsent(r row, t topic) bool {
	switch {
	case h.createdAfter(r, h.lastSent.Add(clockMargin)):
		return true
	case r.is(owed):
		return h.readBegan.IsZero() || t.whole || h.withinRetention(t, h.readBegan)
	case t.whole && r.is(unmarked) && h.hasSentAll():
		return true
	case r.is(pending) && h.markProves(r, t):
		return true
	case h.precedesHorizon(r), t.Compacted:
		return false
	case r.follows && h.hasLastSent && h.withinRetention(t, h.lastSent):
		return true
	case r.created.IsZero():
		return h.isUnsentWithoutTime(r, t)
	case h.createdAfter(r, h.lastSent) && h.withinRetention(t, h.lastSent):
		return true
	}
	// What is left was created before the last delivery, and may have been committed after it.
	if !h.exactHorizon && h.isOld(r) {
		return false
	}
	return h.createdAfter(r, latest(h.skippedUntil, h.entriesSince, h.completeFrom(t)))
}

// completeFrom is like safeFrom, but may reach further back for a topic with an idle partition, which loses all its
// records. Older ones in the other partitions show that nobody has purged the topic.
func (h history) completeFrom(t topic) time.Time {
	safeFrom, oldestOpen := h.safeFrom(t), h.passed.Add(-longestTransaction)
	if safeFrom.After(oldestOpen) && t.First.Before(oldestOpen) && h.withinRetention(t, oldestOpen) {
		return oldestOpen
	}
	return safeFrom
}

// isOld reports whether the time of a row is long before the gap. The application may have backdated it.
func (h history) isOld(r row) bool { return h.createdBefore(r, h.passed.Add(-longestTransaction)) }

// mayBeSkipped reports whether a row may have been left out on purpose.
func (h history) mayBeSkipped(r row) bool {
	return !h.skippedUntil.IsZero() && !h.createdAfter(r, h.skippedUntil) && !r.follows
}

func (h history) isUnsentWithoutTime(r row, t topic) bool {
	if r.follows && t.Uncut {
		return true
	}
	return h.exactHorizon && h.youth == absent.Proved && h.withinRetention(t, h.horizonAt)
}

// hasSentAll reports whether each unmarked row before the gap has become the event that it would become today.
func (h history) hasSentAll() bool {
	return h.skippedUntil.IsZero() && h.entriesSince.IsZero() && !h.lettersExpired
}

// markProves reports whether the lack of its mark shows that a row is unsent.
func (h history) markProves(r row, t topic) bool {
	switch {
	case h.mayBeSkipped(r):
		return false
	case t.Uncut:
		return true
	case h.precedesHorizon(r): // an earlier failover may have lost its mark
		return false
	case r.follows:
	case h.mayBeRestored && h.isOld(r): // so may an old backup
		return false
	case h.hasKept: // then its time must show it
		return false
	}
	return h.allMarked || t.hasUnmarked
}

// withoutProof decides about a row that is not sent. Only one that precedes the gap needs no warning.
func (h history) withoutProof(r row, t topic) verdict {
	switch {
	case r.is(owed):
		return unjudged
	case r.is(oldXmin) && !h.createdAfter(r, h.passed):
		return settled
	case r.precedes && h.isOld(r):
		return settled
	case h.exactHorizon, !h.createdBefore(r, h.passed.Add(-clockMargin)):
		return unjudged
	case r.match == similar:
		return settled
	case r.follows, r.is(pending) && !h.mayBeSkipped(r): // its time may be that of the event, and not of the row
		return unjudged
	case t.Compacted:
		return settled
	case h.createdBefore(r, latest(h.skippedUntil, h.entriesSince)):
		return settled
	case t.Uncut && !h.isOld(r): // its transaction may have been open since before the first record of a young topic
		return unjudged
	case h.createdBefore(r, t.First):
		return settled
	case h.createdBefore(r, h.safeFrom(t)) && h.isOld(r):
		return settled // partitions expire at different times
	}
	return unjudged
}

// precedesHorizon reports whether the stream has passed a row's insert. A catalog poll reads its LSN a moment before
// its horizon, so the time of a row counts too, if it has one.
func (h history) precedesHorizon(r row) bool {
	return r.is(oldXmin) && !h.createdAfter(r, h.passed.Add(-clockMargin))
}

// safeFrom returns the time from which a topic would still have the event of a new row.
func (h history) safeFrom(t topic) time.Time {
	if t.whole {
		return time.Time{}
	}
	return t.SafeFrom(h.now)
}

func (h history) withinRetention(t topic, since time.Time) bool { return t.HasAllSince(since, h.now) }

// createdAfter reports whether a row is certainly newer than a time. A time in the future proves nothing.
func (h history) createdAfter(r row, t time.Time) bool {
	earliest := r.created.Add(-h.offset - h.slack)
	return !r.created.IsZero() && earliest.After(t) && earliest.Before(h.now.Add(longestTransaction))
}

// createdBefore reports whether a row is certainly older than a time.
func (h history) createdBefore(r row, t time.Time) bool {
	return !r.created.IsZero() && r.created.Add(h.slack-h.offset).Before(t)
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
