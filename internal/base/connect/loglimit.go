package connect

import (
	"cmp"
	"sync"
	"time"
)

// LogInterval is how often a lasting problem is logged by default.
const LogInterval = time.Minute

// LogLimiter allows a message at once, and then once per interval. The zero value is ready to use.
type LogLimiter struct {
	Interval time.Duration // 0 means LogInterval

	next time.Time
}

// Allow reports whether to log now. If so, a new interval starts.
func (l *LogLimiter) Allow(now time.Time) bool {
	if now.Before(l.next) {
		return false
	}
	l.next = now.Add(cmp.Or(l.Interval, LogInterval))
	return true
}

// Reset allows the next message at once.
func (l *LogLimiter) Reset() { l.next = time.Time{} }

// Sometimes is a LogLimiter for concurrent use. The zero value is ready.
type Sometimes struct {
	mu      sync.Mutex
	limiter LogLimiter
}

// Do calls log at once, and then at most once per LogInterval.
func (s *Sometimes) Do(log func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limiter.Allow(time.Now()) {
		log()
	}
}

// Outage counts consecutive failed attempts and decides which of them to log. The zero value means no outage.
// Callers only read the fields.
type Outage struct {
	Attempts int       // failed attempts so far
	Since    time.Time // when the first attempt failed
	Reason   string    // why the latest attempt failed

	limiter LogLimiter
}

// Fail records a failed attempt and reports whether to log it. That is true for the first attempt, when the reason
// changes, and otherwise once per LogInterval. The reason may be empty.
func (o *Outage) Fail(now time.Time, reason string) bool {
	if o.Attempts == 0 {
		o.Since = now
	}
	o.Attempts++
	if reason != o.Reason {
		o.Reason = reason
		o.limiter.Reset()
	}
	return o.limiter.Allow(now)
}

// Active reports whether an attempt has failed since the last End.
func (o *Outage) Active() bool { return o.Attempts > 0 }

// End records a success. It returns the outage that has ended, if there was one, so that the caller can log it.
func (o *Outage) End() (ended Outage, ok bool) {
	ended, *o = *o, Outage{}
	return ended, ended.Active()
}
