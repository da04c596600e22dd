package main

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/router/bindings"
)

// mappingsTimeout limits how long outbox clean waits for Kafka, which it can do without.
const mappingsTimeout = 10 * time.Second

// storedMappings returns a function for outbox.Config.Mappings.
func storedMappings(ctx context.Context, o connector.Spec, polls bool, log zerolog.Logger) func() *bindings.Mappings {
	if polls && !o.EventsWait { // such a connector stores nothing
		return nil
	}
	book, err := loadMappings(ctx, o)
	if err != nil {
		log.Warn().Err(err).Msg("cannot read the outbox mappings from Kafka; columns are found by their current names")
	}
	return book.Copy
}

func loadMappings(ctx context.Context, o connector.Spec) (*bindings.Mappings, error) {
	ctx, cancel := context.WithTimeout(ctx, mappingsTimeout)
	defer cancel()
	k, err := o.OpenKafka(ctx)
	if err != nil {
		return nil, err
	}
	defer k.Close()
	stored, err := k.Store.LoadMappings(ctx)
	return bindings.NewMappings(stored), err
}
