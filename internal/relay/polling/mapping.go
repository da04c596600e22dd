package polling

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/router/bindings"
)

// errUnfit ends a session that cannot tell the pending rows of a table. The next one tries again.
var errUnfit = errors.New("polling waits for a table")

// inspectMapped is inspect with the mappings of earlier sessions. Polling needs no checkpoint topic otherwise, so they
// outlast the process only with dead-letter.events: wait.
func (s *session) inspectMapped(ctx context.Context, store *kafka.Store) error {
	s.mappings = s.p.mappings.Load().Copy()
	s.storesMappings = s.p.o.EventsWait
	var stored *checkpoint.Bindings
	if s.storesMappings {
		var err error
		if stored, err = store.LoadMappings(ctx); err != nil {
			if err := s.doWithoutStore(err); err != nil {
				return err
			}
			s.storesMappings = false
		} else if stored != nil {
			s.mappings = bindings.NewMappings(stored)
		}
	}
	if err := s.sender.Begin(ctx, s.conn, checkpoint.Checkpoint{Bindings: s.mappings.Copy().Bind(stored)}); err != nil {
		return err
	}
	hasRun := stored != nil || s.p.Started()
	s.stored, s.waitsForFile = stored, s.p.o.EventsWait && hasRun
	if err := s.inspect(ctx); s.waitsForFile && errors.Is(err, outbox.ErrNoMark) {
		return connector.WaitFor(errUnfit, err)
	} else if err != nil {
		return err
	}
	if s.storesMappings {
		if err := s.storeMappings(ctx, store, stored); err == nil {
			s.store = store
		} else if err := s.doWithoutStore(err); err != nil {
			return err
		}
	}
	s.p.mappings.Store(s.mappings)
	return nil
}

func (s *session) storeMappings(ctx context.Context, store *kafka.Store, stored *checkpoint.Bindings) error {
	next := s.mappings.Bind(stored)
	if next == stored && !lacksBinaryKeys(stored) {
		return nil
	}
	next = next.Clone()
	next.Outboxes = slices.Clone(next.Outboxes)
	for i := range next.Outboxes {
		next.Outboxes[i].BinaryKeys = true // checkBinaryKey has passed
	}
	if err := store.EnsureTopic(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	s.p.stall.Delivering(time.Now())
	defer s.p.stall.Delivering(time.Time{})
	return store.WriteMappings(ctx, next)
}

// lacksBinaryKeys reports whether b has a mapping whose events may have had their bytea keys as text.
func lacksBinaryKeys(b *checkpoint.Bindings) bool {
	return b != nil && slices.ContainsFunc(b.Outboxes, func(m checkpoint.OutboxMapping) bool { return !m.BinaryKeys })
}

// doWithoutStore turns err into a warning if Kafka does not allow the checkpoint topic.
// Polling is also for such services.
func (s *session) doWithoutStore(err error) error {
	if !checkpoint.IsRefusal(err) && !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return connector.OnKafka(err)
	}
	const text = "the outbox mappings are not stored, so a restart after a migration can change the topic or key of events"
	s.warnings = append(s.warnings, problem.ID("outbox-mappings-not-stored").Warnings(text+": "+err.Error())...)
	return nil
}
