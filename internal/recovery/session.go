package recovery

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/kafka"
)

// Options describes the connector whose position is moved.
type Options struct {
	connector.Spec
	Logger zerolog.Logger
}

// session is the state of one move.
type session struct {
	pastwal.Reader
	o        Options
	catalog  *kafka.Topics
	producer *kafka.Producer
}

func newSession(o Options) *session {
	s := &session{o: o}
	s.Spec = &s.o.Spec
	return s
}

func (s *session) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if s.producer != nil {
		s.producer.Close()
	}
	if s.Conn != nil {
		_ = s.Conn.Close(ctx) // it has no open transaction
	}
}
