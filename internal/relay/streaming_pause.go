package relay

import (
	"errors"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// errStreamAgain ends a session that was started without streaming, once the pause is over.
var errStreamAgain = errors.New("large transactions can be streamed again")

// Each change of the protocol costs a session. So the pause doubles while unsuitable transactions keep coming.
const (
	minStreamingPause = time.Minute
	maxStreamingPause = time.Hour
)

// streamedError is replication.ErrStreamed with an LSN at which the transaction was open.
type streamedError interface {
	error
	OpenAt() checkpoint.LSN
}

// streamingPause is the time in which the server is asked not to stream, after replication.ErrStreamed. The zero value
// is over.
type streamingPause struct {
	active bool // until a session has found it over
	openAt checkpoint.LSN
	until  time.Time
	length time.Duration
}

// begin starts a pause for a transaction that was open at the given LSN.
func (p *streamingPause) begin(openAt checkpoint.LSN, now time.Time) {
	if now.Sub(p.until) > maxStreamingPause {
		p.length = 0
	}
	p.length = min(max(2*p.length, minStreamingPause), maxStreamingPause)
	p.active, p.openAt, p.until = true, openAt, now.Add(p.length)
}

// over reports whether the server may stream again. The slot's restart_lsn passes a transaction only when that has
// ended and is confirmed, so it is not sent again.
func (p streamingPause) over(restartLSN checkpoint.LSN, now time.Time) bool {
	return !p.active || restartLSN > p.openAt && !now.Before(p.until)
}
