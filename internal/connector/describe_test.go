package connector

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

func TestAnErrorGetsItsCodeByTypeAndKeepsItsText(t *testing.T) {
	_, closedPort := replication.NewConnector("postgres://u@127.0.0.1:1/d", "test")(t.Context())
	refusal := &checkpoint.Refusal{What: "the slot is gone", Remedy: "reset"}
	for _, tt := range []struct {
		err    error
		code   problem.Code
		remedy string
	}{
		{closedPort, problem.SourceUnreachable, ""},
		{replication.ErrAuth, problem.Credentials, ""},
		{OnKafka(kerr.SaslAuthenticationFailed), problem.Credentials, ""},
		{OnKafka(kerr.TopicAuthorizationFailed), problem.Denied, ""},
		{&pgconn.PgError{Code: "42501"}, problem.Denied, ""},
		{&pgconn.PgError{Code: "53100"}, problem.DiskFull, ""},
		{OnKafka(io.EOF), problem.KafkaUnreachable, ""},
		{OnKafka(context.DeadlineExceeded), problem.KafkaUnreachable, ""},
		{fmt.Errorf("start: %w", refusal), problem.Refused, "reset"},
		{errors.Join(refusal, errors.New("another")), problem.Refused, ""},
		{errors.New(`table "connect to Kafka (SQLSTATE 28P01)" is odd`), problem.Other, ""},
	} {
		if p := Describe(tt.err); p.Code != tt.code || p.Remedy != tt.remedy || p.String() != tt.err.Error() {
			t.Errorf("%v: %#v", tt.err, p)
		}
	}
}
