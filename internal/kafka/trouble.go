package kafka

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Trouble remembers why clients wait. A client retries without returning an error, so only its log and its hooks tell
// the cause. The zero value is ready, and safe for concurrent use.
type Trouble struct {
	mu             sync.Mutex
	failure        string
	failedAt       time.Time
	throttledUntil time.Time
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (t *Trouble) OnBrokerThrottle(_ kgo.BrokerMetadata, d time.Duration, _ bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if until := time.Now().Add(d); until.After(t.throttledUntil) {
		t.throttledUntil = until
	}
}

// Throttled reports whether a broker has throttled a client at any time after since.
func (t *Trouble) Throttled(since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.throttledUntil.After(since)
}

// Cause describes the latest trouble after since. It returns "" if there was none.
func (t *Trouble) Cause(since time.Time) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.throttledUntil.After(since) && t.throttledUntil.After(t.failedAt):
		return "a broker throttles this client; check its quotas, such as producer_byte_rate or controller_mutation_rate"
	case t.failedAt.After(since):
		return t.failure
	}
	return ""
}

// troubleLogger passes on a client's log, and records the errors in it.
type troubleLogger struct {
	kgo.Logger
	trouble *Trouble
}

// Level is at least info, at which the client logs the errors that it retries.
func (l troubleLogger) Level() kgo.LogLevel { return max(l.Logger.Level(), kgo.LogLevelInfo) }

// Log implements kgo.Logger.
func (l troubleLogger) Log(level kgo.LogLevel, msg string, keyvals ...any) {
	for _, v := range keyvals {
		err, ok := v.(error)
		closing := errors.Is(err, context.Canceled) || errors.Is(err, kgo.ErrClientClosed)
		if ok && level <= kgo.LogLevelInfo && !closing {
			l.trouble.mu.Lock()
			l.trouble.failure, l.trouble.failedAt = msg+": "+err.Error(), time.Now()
			l.trouble.mu.Unlock()
		}
	}
	l.Logger.Log(level, msg, keyvals...)
}

// droppedRequests is a client hook that counts the produce requests on which a broker closed the connection. That is
// a broker's only answer to a request above its size limit, and the client repeats the request forever.
type droppedRequests struct{ n atomic.Int64 }

// minDropped is how many dropped requests of one transaction are no accident.
const minDropped = 3

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (d *droppedRequests) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if key != kmsg.Produce.Int16() || e.Err() == nil {
		return
	}
	if netErr, ok := errors.AsType[net.Error](e.Err()); !ok || !netErr.Timeout() {
		d.n.Add(1)
	}
}

// flush waits for the acknowledgements. If requests are dropped, it gives up at the deadline, when the broker aborts
// the transaction anyway. The caller can then try a smaller batch.
func (d *droppedRequests) flush(ctx context.Context, cl *kgo.Client, deadline time.Time) error {
	for ; ; deadline = time.Now().Add(time.Second) { // the drops may begin late
		limited, cancel := context.WithDeadline(ctx, deadline)
		err := cl.Flush(limited)
		if cancel(); err == nil || ctx.Err() != nil {
			return err
		}
		if n := d.n.Load(); n >= minDropped {
			return fmt.Errorf("the broker closed the connection on %d produce requests; "+
				"they may exceed its socket.request.max.bytes, so keep batch.max-bytes below that", n)
		}
	}
}
