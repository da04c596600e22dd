package unsent

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// UndoneEvent is an event in Kafka whose commit the server has lost.
type UndoneEvent struct {
	ID        string `json:"id"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

func newUndoneEvent(id string, r *kgo.Record) UndoneEvent {
	return UndoneEvent{ID: id, Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
}

// Undone returns the events in the outbox's topics that belong to commits which the server has lost.
func (s *Search) Undone() []UndoneEvent { return s.records.undone }

// HasRead reports whether Undone covers a topic. One that no row leads to is usually not read.
func (s *Search) HasRead(topic string) bool {
	_, known := s.records.index[topic]
	return known && s.records.unread == nil
}

// Undone is like Search.Undone, for any event topic.
func (g *Group) Undone(ctx context.Context, topic string) (events []UndoneEvent, _ error) {
	for name, log := range g.logs.byName {
		if name.topic == topic && log.err == nil {
			return log.undone, nil
		}
	}
	o := g.o
	starts, ends, err := o.Finder.Reader.List(ctx, topic)
	if err == nil && len(starts[topic]) > 0 {
		err = o.Finder.Reader.Read(ctx, topic, starts[topic], ends[topic], func(r *kgo.Record) error {
			commit, _, wasRead, err := checkpoint.ParseHeader(string(fold.Header(r, "position")))
			isStreamed := err == nil && !wasRead && o.Finder.IsOwn(r)
			if id := undelivered.EventID(r); id != "" && isStreamed && o.Undone.Has(commit, r.Timestamp) {
				events = append(events, newUndoneEvent(id, r))
			}
			return nil
		})
	}
	if err != nil {
		return nil, fmt.Errorf("read topic %s: %w", topic, err)
	}
	return events, nil
}
