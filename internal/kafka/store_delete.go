package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// Exists reports whether the checkpoint topic exists.
func (s *Store) Exists(ctx context.Context) (bool, error) {
	t, err := s.topic(ctx)
	if err != nil {
		return false, err
	}
	return t.ErrorCode != kerr.UnknownTopicOrPartition.Code, nil
}

// Delete deletes the checkpoint topic and waits until it is gone, so that it can be created again. A missing topic
// is not an error.
func (s *Store) Delete(ctx context.Context) error {
	if err := DeleteTopic(ctx, s.cl, s.o.Topic); err != nil {
		return advise.Wrap(fmt.Errorf("delete checkpoint topic %s: %w", s.o.Topic, err),
			"grant the user the ACL Delete on it, or run: "+
				problem.Run("kafka-topics.sh --bootstrap-server HOST:PORT --delete --topic "+s.o.Topic))
	}
	ctx, cancel := context.WithTimeoutCause(ctx, leaderTimeout,
		fmt.Errorf("checkpoint topic %s still exists %s after it was deleted: check the brokers",
			s.o.Topic, leaderTimeout))
	defer cancel()
	for {
		exists, err := s.Exists(ctx)
		if err != nil || !exists {
			return err
		}
		if err := connect.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// keyLost is the key of MarkLost's record.
const keyLost = "lost"

// MarkLost writes a tombstone to a checkpoint topic that replaces a deleted one. NeverCommitted is false from then on,
// so no later process takes the empty topic for that of a first start.
func (s *Store) MarkLost(ctx context.Context) error {
	if err := Produce(ctx, s.cl, &kgo.Record{Topic: s.o.Topic, Key: []byte(keyLost)}); err != nil {
		return fmt.Errorf("record that checkpoint topic %s was deleted: %w", s.o.Topic, err)
	}
	return nil
}
