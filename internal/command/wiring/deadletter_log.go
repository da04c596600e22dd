package wiring

import (
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// deadLetterLog logs dead letters. For each table and reason it logs the first immediately, then at most one line
// per minute, with a count. It never logs row data; the position identifies the change.
type deadLetterLog struct {
	log zerolog.Logger
	now func() time.Time

	mu   sync.Mutex
	seen map[deadLetterKind]*deadLetterCount
}

type deadLetterKind struct{ table, reason string }

type deadLetterCount struct {
	limiter connect.LogLimiter
	since   int
}

const (
	deadLetterLogInterval = time.Minute
	maxDeadLetterKinds    = 1000 // bounded, because message prefixes are arbitrary
)

func newDeadLetterLog(log zerolog.Logger) *deadLetterLog {
	return &deadLetterLog{log: log, now: time.Now, seen: map[deadLetterKind]*deadLetterCount{}}
}

// add records a dead letter. It is safe for concurrent use.
func (l *deadLetterLog) add(table, reason, position string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := deadLetterKind{table, reason}
	c := l.seen[k]
	if c == nil {
		if len(l.seen) >= maxDeadLetterKinds {
			clear(l.seen)
		}
		c = &deadLetterCount{limiter: connect.LogLimiter{Interval: deadLetterLogInterval}}
		l.seen[k] = c
	}
	c.since++
	if !c.limiter.Allow(l.now()) {
		return
	}
	e := l.log.Warn().Str("table", table).Str("reason", reason)
	if position != "" {
		e = e.Str("position", position)
	}
	e.Int("count", c.since).
		Msg("dead letter: a change could not be converted and goes to the dead-letter topic; further ones " +
			"with this table and reason are counted and logged once a minute")
	c.since = 0
}
