package connector

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// WaitRepeat is how often a wait is logged, and how long a start may take before it counts as one.
const WaitRepeat = 15 * time.Second

// Wait is what keeps a connector from delivering. Without a Message, nothing does.
type Wait struct {
	Code    problem.Code
	Message string // for the log
	Since   time.Time
	Cause   string // may be empty
	Problem string // for the status; empty if the status has the cause already
}

// Problems returns what the status shows of w.
func (w Wait) Problems() []problem.Problem {
	if w.Problem == "" {
		return nil
	}
	return []problem.Problem{{Code: w.Code, Text: w.Problem}}
}

// WithCause appends a cause to text, unless it is empty.
func WithCause(text, cause string) string {
	if cause == "" {
		return text
	}
	return text + "; " + cause
}

// WaitLog logs a wait when it begins, and then every WaitRepeat.
type WaitLog struct {
	// Current returns the connector's wait, its phase, and a number that grows with each delivery.
	Current func(now time.Time) (Wait, Phase, uint64)
	Logger  zerolog.Logger

	message string // of the last wait
	limiter connect.LogLimiter
	// How long a delivery was stalled, until the next one succeeds; and the deliveries at that time.
	stalled    time.Duration
	deliveries uint64
}

// Start checks at an interval until stop is called. It is independent of the sessions, so no wait of theirs can
// silence it.
func (l *WaitLog) Start(ctx context.Context, interval time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for connect.Sleep(ctx, interval) == nil {
			l.Check(time.Now())
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}

// Check logs the current wait if that is due.
func (l *WaitLog) Check(now time.Time) {
	w, p, deliveries := l.Current(now)
	if w.Message == logmsg.DeliveryStalled {
		l.stalled, l.deliveries = now.Sub(w.Since), deliveries
	} else if l.stalled > 0 && deliveries > l.deliveries {
		l.Logger.Info().Dur("took_seconds", l.stalled).Msg(logmsg.DeliveryResumed)
		l.stalled = 0
	}
	if w.Message != l.message {
		l.message, l.limiter = w.Message, connect.LogLimiter{Interval: WaitRepeat}
	}
	if w.Message == "" || !l.limiter.Allow(now) {
		return
	}
	e := problem.Line(l.Logger, w.Code, nil).Str("phase", string(p)).Dur("took_seconds", now.Sub(w.Since))
	if w.Cause != "" {
		e = e.Str("cause", w.Cause)
	}
	e.Msg(w.Message)
}
