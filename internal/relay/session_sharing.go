package relay

import (
	"context"

	"github.com/walrelay/walrelay/internal/outbox/ownership"
)

// othersWrite returns the function for router.Options.OthersWrite. It works during a stop, which may route a truncate.
func (s *session) othersWrite() func(topic, table string) (bool, error) {
	ask := ownership.OthersWrite(context.Background(), s.store, s.facts.Database)
	return func(topic, table string) (bool, error) {
		others, err := ask(topic, table)
		return others, onKafka(err)
	}
}

// writers returns the function for survey.Input.Writers. It is nil in a dry run without Kafka.
func (s *session) writers() func(context.Context, func(string) bool) (map[string][]ownership.Writer, error) {
	store, db := s.store, s.facts.Database
	if store == nil {
		return nil
	}
	return func(ctx context.Context, wanted func(topic string) bool) (map[string][]ownership.Writer, error) {
		return ownership.FindWriters(ctx, store, db, wanted)
	}
}
