package connector

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestEveryErrorHasOneMeaning(t *testing.T) {
	errOwn := errors.New("a mode's own error")
	seen := Mode{Reached: &Reached{Source: true, Kafka: true}, Signals: []Signal{{Err: errOwn, Verdict: Restart, Reason: "own"}}}
	exits := Mode{Reached: seen.Reached, ExitOnFenced: true}
	fresh := Mode{Reached: &Reached{}}
	plugin := `slot "walrelay_shop", output plugin "pgoutput", in the change callback, associated LSN 0/1`
	unknownHost := &net.DNSError{Err: "no such host", Name: "nowhere", IsNotFound: true}
	for _, tt := range []struct {
		name   string
		mode   Mode
		err    error
		want   Verdict
		reason string
	}{
		{"a refusal ends the run", seen, fmt.Errorf("start: %w", &checkpoint.Refusal{What: "x"}), Fatal, "refused"},
		{"a refusal from Kafka's side too", seen, OnKafka(&checkpoint.Refusal{What: "x"}), Fatal, "refused"},
		{"a broken position is a bug", seen, OnKafka(fmt.Errorf("write: %w", checkpoint.ErrInvariant)), Fatal, "bug"},
		{"a change that may not be a dead letter ends the run", seen, &router.StopError{Err: io.EOF}, Fatal, "change"},
		{"a message that is not the protocol's ends the run", seen, &replication.ProtocolError{}, Fatal, "change"},
		{"fenced: stand by", seen, OnKafka(fmt.Errorf("commit: %w", kafka.ErrFenced)), Retry, "fenced"},
		{"fenced: exit where that is wanted", exits, OnKafka(fmt.Errorf("commit: %w", kafka.ErrFenced)), Fatal, "fenced"},
		{"an unknown outcome starts over", exits, OnKafka(fmt.Errorf("commit: %w: %w", kafka.ErrUnknownOutcome, io.EOF)), Retry, "unknown-outcome"},
		{"a wrong password ends a start", fresh, fmt.Errorf("connect: %w", replication.ErrAuth), Fatal, "source"},
		{"and is waited out later", seen, fmt.Errorf("connect: %w", replication.ErrAuth), Retry, "source"},
		{"WAL that cannot be decoded ends the run", seen, &pgconn.PgError{Code: "XX000", Where: plugin}, Fatal, "decoding"},
		{"so does a change of a table that the server does not find", seen, &pgconn.PgError{Code: "XX000", Routine: "ReorderBufferProcessTXN"}, Fatal, "decoding"},
		{"tables that are altered whenever a slot is created are waited out", fresh, fmt.Errorf("create: %w", &replication.AlteredError{}), Retry, "source"},
		{"a conflict with recovery while it decodes is retried", seen, &pgconn.PgError{Code: "40001", Where: plugin}, Retry, "source"},
		{"a server that goes down while it decodes is waited for", seen, &pgconn.PgError{Code: "57P01", Where: plugin}, Retry, "source"},
		{"a server's other errors are waited out", seen, &pgconn.PgError{Code: "57P03"}, Retry, "source"},
		{"an unknown Kafka host ends a start", fresh, OnKafka(unknownHost), Fatal, "kafka"},
		{"and is waited out later", seen, OnKafka(unknownHost), Retry, "kafka"},
		{"wrong Kafka credentials end a start", fresh, OnKafka(fmt.Errorf("ping: %w", kerr.SaslAuthenticationFailed)), Fatal, "kafka"},
		{"--from-lsn during a failover", fresh, fmt.Errorf("connect: %w", replication.ErrOtherServer), Retry, "source"},
		{"a missing ACL on the transactional id ends a start", seen, OnKafka(fmt.Errorf("fence: %w", kerr.TransactionalIDAuthorizationFailed)), Fatal, "kafka"},
		{"and is waited out later", Mode{Reached: &Reached{true, true, true}}, OnKafka(fmt.Errorf("fence: %w", kerr.TransactionalIDAuthorizationFailed)), Retry, "kafka"},
		{"any other error of the Kafka client passes", fresh, OnKafka(errors.New("whatever the client says")), Retry, "kafka"},
		{"another producer's open transaction may end", seen, OnKafka(fmt.Errorf("load: %w", kafka.ErrOpenTransaction)), Retry, "open-transaction"},
		{"a lost connection starts over", seen, fmt.Errorf("read: %w", io.ErrUnexpectedEOF), Retry, "connection"},
		{"a refused connection starts over", fresh, &net.OpError{Op: "dial", Err: errors.New("refused")}, Retry, "connection"},
		{"so does a query on a closed one", seen, fmt.Errorf("read: %w", pgconn.ErrConnClosed), Retry, "connection"},
		{"a failover that has left no primary is waited out", seen, noPrimary(t), Retry, "connection"},
		{"a mode's signal wins over a refusal", seen, &checkpoint.Refusal{Err: errOwn}, Restart, "own"},
		{"but not over a broken position", seen, errors.Join(errOwn, checkpoint.ErrInvariant), Fatal, "bug"},
		{"what nobody thought of is a bug", seen, errors.New("what nobody thought of"), Fatal, "bug"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got, reason := tt.mode.classify(tt.err); got != tt.want || reason != tt.reason {
				t.Errorf("verdict %d, %s; want %d, %s", got, reason, tt.want, tt.reason)
			}
		})
	}
}

// noPrimary returns a failure to connect that comes neither from the network nor from a server.
func noPrimary(t *testing.T) error {
	_, err := Spec{DSN: "postgres://u@127.0.0.1/d"}.Connect(t.Context(), func(c *pgconn.Config) {
		c.DialFunc = func(context.Context, string, string) (net.Conn, error) { return nil, pgconn.ErrReadOnlyConnection }
	})
	return err
}
