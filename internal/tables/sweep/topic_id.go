package sweep

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
)

// This file keeps invariant 6 of the Sweeper. A topic may be deleted after a repair has listed its offsets. The read
// then fills a new topic from offset 0, and those rows must not count as old.

// recreatedError means that a topic has another ID than when its offsets were listed.
type recreatedError struct{ id string }

func (e recreatedError) Error() string { return "the topic was created again, with the ID " + e.id }

// ReadTopicIDs must precede the listing of offsets, so that no offsets of a deleted topic get the ID of its successor.
func (o Options) ReadTopicIDs(ctx context.Context, topics []string) (map[string]string, error) {
	if o.TopicIDs == nil {
		return map[string]string{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	return o.TopicIDs(ctx, topics)
}

// checkTopicID must follow each read of a repair's topic. It returns a recreatedError if that is another topic now.
func (o Options) checkTopicID(ctx context.Context, listed checkpoint.Topic) error {
	if listed.ID == "" {
		return nil
	}
	ids, err := o.ReadTopicIDs(ctx, []string{listed.Name})
	if now := ids[listed.Name]; kafka.Recreated(listed.ID, now) {
		return recreatedError{now}
	}
	return err
}

// followRecreated continues a repair in a new topic, in which only a truncate can make a record old.
func (s *Sweeper) followRecreated(r *repair, id string) {
	s.o.Logger.Info().Stringer("table", r.table).
		Msg("the topic was created again during a repair; continuing in the new one")
	if r.only != nil { // the extra keys went with the deleted topic
		s.end(r, Outcome{})
		return
	}
	r.Topic.ID = id
	if r.Offsets != nil {
		r.Offsets = byPartition(nil)
	}
	delete(s.censuses, r.table.Topic)
	s.Refold(r.table.String())
	s.store(r)
}
