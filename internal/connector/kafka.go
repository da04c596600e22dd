package connector

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
)

// Kafka is a client for a connector's topics and its checkpoint. It does not produce records.
type Kafka struct {
	Client *kafka.Client
	Topics *kafka.Topics
	Store  *kafka.Store

	checkpointTopic string
}

// OpenKafka returns a client once a broker has answered. The caller closes it.
func (s Spec) OpenKafka(ctx context.Context) (*Kafka, error) {
	k, err := s.LazyKafka()
	if err != nil {
		return nil, err
	}
	if err := k.Topics.Connect(ctx, s.Kafka.Brokers); err != nil {
		k.Close()
		return nil, OnKafka(err)
	}
	return k, nil
}

// LazyKafka returns a client that connects on first use. It is for work that may succeed without Kafka.
func (s Spec) LazyKafka() (*Kafka, error) {
	cl, err := kafka.NewAdminClient(s.Kafka)
	if err != nil {
		return nil, err
	}
	topics := kafka.NewTopics(cl)
	topics.Proven = s.Checkpoint.Topic
	return &Kafka{cl, topics, kafka.NewStore(cl, s.Checkpoint), s.Checkpoint.Topic}, nil
}

// Close closes the client.
func (k *Kafka) Close() { k.Client.Close() }

// RequireCheckpoint reads the newest checkpoint without fencing. If there is none, it returns the error that
// notStarted makes of the reason.
func (k *Kafka) RequireCheckpoint(
	ctx context.Context, notStarted func(reason string) error,
) (cp checkpoint.Checkpoint, _ error) {
	// Do not create the topic: one with records but no checkpoint would prevent the connector's first start.
	if err := k.Topics.Ensure(ctx, []string{k.checkpointTopic}, kafka.TopicSpec{}); err != nil {
		if checkpoint.IsRefusal(err) {
			return cp, notStarted("the checkpoint topic " + k.checkpointTopic + " does not exist")
		}
		return cp, fmt.Errorf("look up the checkpoint topic: %w", err)
	}
	cp, found, err := k.Store.Peek(ctx)
	switch {
	case err != nil:
		return cp, fmt.Errorf("read the checkpoint: %w", err)
	case !found:
		return cp, notStarted("the checkpoint topic " + k.checkpointTopic + " holds no checkpoint")
	}
	return cp, nil
}

// OnKafka marks err, unless it is nil, as the error of a Kafka operation. Many client errors do not come from a broker;
// all of those may be transient.
func OnKafka(err error) error {
	if err == nil {
		return nil
	}
	return &kafkaError{err}
}

type kafkaError struct{ err error }

func (e *kafkaError) Error() string { return e.err.Error() }
func (e *kafkaError) Unwrap() error { return e.err }
