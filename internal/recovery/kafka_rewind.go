package recovery

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/internal/recovery/resend"
	"github.com/walrelay/walrelay/replication"
)

// findBareTables sets s.topics.bare and s.topics.isBare.
func (s *session) findBareTables(ctx context.Context) error {
	t := s.topics
	if !t.isNew || len(t.tables) == 0 {
		return nil
	}
	var topics []string
	for _, table := range t.tables {
		topics = append(topics, s.o.Router.TableTopic(table.Schema, table.Name))
	}
	if len(s.o.Messages) > 0 && s.o.Router.MessageTopic != "" {
		topics = append(topics, s.o.Router.MessageTopic)
	}
	unused, err := resend.Unused(ctx, s.kafka.Client, topics)
	for i, table := range t.tables {
		if slices.Contains(unused, topics[i]) {
			t.bare = append(t.bare, table)
		}
	}
	t.isBare = len(unused) == len(topics)
	return err
}

// planRewind decides whether the connector goes back to the start of the retained WAL. A read finds no keys to delete in
// an empty topic, so only the WAL has the deletes that consumers have yet to read. With an outbox, the stream would send
// the events that were skipped or dismissed, and with a topic that has records, it would send those twice.
func (s *session) planRewind(ctx context.Context) (err error) {
	t := s.topics
	if !t.isBare || len(s.o.Router.Outbox) > 0 || slices.Contains(s.o.Router.Skip, replication.OpDelete) {
		return nil
	}
	s.SelectPublications(s.Oldest)
	isPublished := slices.Contains(s.Publications, s.o.Publications.Publication)
	delivered := s.delivered()
	if !isPublished || s.Oldest >= delivered.LSN {
		return nil
	}
	o := resend.Options{WAL: &s.Reader, Client: s.kafka.Client, Delivered: delivered}
	if t.rewindTo, err = resend.AfterFormerColumns(ctx, o); err != nil {
		return err
	}
	t.rewinds, t.rewindTime = t.rewindTo.LSN < delivered.LSN, t.rewindTo.CommitTime
	if t.rewindTime.IsZero() {
		s.SelectPublications(s.Oldest)
		t.rewindTime, err = s.OldestTime(ctx)
	}
	return err
}

// rewindSlot takes the slot back to the checkpoint. After a kill, a repeat finds it ahead or missing, and does the same.
func (s *session) rewindSlot(ctx context.Context) error {
	s.releaseSlot()
	if s.Source == s.o.Slot { // only the copy of the checkpoint was ahead
		return nil
	}
	return s.replace(ctx, s.facts.Slot)
}
