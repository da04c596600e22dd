package connector

import (
	"context"
	"errors"
	"io"
	"net"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/schema"
	"github.com/walrelay/walrelay/snapshot"
)

// Verdict is the response to an error that ended a session.
type Verdict uint8

// The verdicts.
const (
	Retry   Verdict = iota // wait, then start another session
	Restart                // start another session immediately
	Fatal                  // exit, because a retry would fail again
)

// Signal is an error with which a session ends itself on purpose.
type Signal struct {
	Err     error
	Verdict Verdict
	// Reason is the label for walrelay_restarts_total. A signal without one is no failure, and is not reported.
	Reason string
	// Expected means that the restart is counted and logged, but is no problem.
	Expected bool
}

// Reached records what has worked in this process. An error that means a wrong configuration before then means an
// outage afterwards. Only the goroutine that runs the sessions uses it.
type Reached struct {
	Source, Kafka bool
	Checkpoint    bool // one was read or written, so one must exist
}

// classify is the only place that decides what an error means. It also returns the reason label for
// walrelay_restarts_total.
func (m Mode) classify(err error) (Verdict, string) {
	switch {
	case errors.Is(err, checkpoint.ErrInvariant):
		return Fatal, "bug"
	case errors.Is(err, schema.ErrUnavailable):
		return Retry, "registry"
	}
	for _, s := range m.Signals {
		if errors.Is(err, s.Err) {
			return s.Verdict, s.Reason
		}
	}
	switch {
	case errors.Is(err, replication.ErrOtherServer):
		return Retry, "source"
	case checkpoint.IsRefusal(err):
		return Fatal, "refused"
	case errors.Is(err, snapshot.ErrReadInterrupted):
		return Retry, "snapshot"
	case errors.As(err, new(*router.StopError)), errors.As(err, new(*replication.ProtocolError)):
		return Fatal, "change"
	case errors.Is(err, kafka.ErrFenced):
		return fatalIf(m.ExitOnFenced), "fenced"
	case errors.Is(err, kafka.ErrUnknownOutcome):
		return Retry, "unknown-outcome"
	case replication.IsConfiguration(err):
		return fatalIf(!m.Reached.Source), "source"
	case replication.PublicationTooNew(err):
		return Fatal, "refused"
	case replication.DecodingFailed(err):
		return Fatal, "decoding"
	case replication.IsServer(err), errors.As(err, new(*replication.AlteredError)):
		return Retry, "source"
	case errors.Is(err, kafka.ErrOpenTransaction):
		return Retry, "open-transaction"
	case errors.As(err, new(*kafkaError)):
		// Brokers answer a ping without checking the transactional ID.
		return fatalIf(!m.Reached.Kafka && kafka.IsConfiguration(err) ||
			!m.Reached.Checkpoint && kafka.TransactionalIDRefused(err)), "kafka"
	case isNetwork(err), replication.ConnectFailed(err):
		return Retry, "connection"
	case errors.Is(err, context.DeadlineExceeded):
		return Retry, "timeout"
	}
	return Fatal, "bug"
}

func fatalIf(fatal bool) Verdict {
	if fatal {
		return Fatal
	}
	return Retry
}

func isNetwork(err error) bool {
	return errors.As(err, new(net.Error)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, net.ErrClosed) || replication.IsTimeout(err) || errors.Is(err, pgconn.ErrConnClosed)
}
