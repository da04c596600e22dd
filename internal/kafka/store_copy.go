package kafka

import "github.com/twmb/franz-go/pkg/kgo"

// TopicID returns the ID that the checkpoint topic had at the last Peek or Load, or "" if the brokers have none.
func (s *Store) TopicID() string { return topicID(s.id) }

// IsCopy reports whether the checkpoint of the last Peek or Load was written to another topic, and copied into this one.
// storedID is the TopicID that it has recorded, or "". If an ID is unknown, the record itself decides.
func (s *Store) IsCopy(storedID string) bool {
	if id := s.TopicID(); storedID != "" && id != "" {
		return storedID != id
	}
	return s.mirrored
}

// isMirrored reports whether a position record was written without a transaction, or by another producer than the one
// in its stamp.
func isMirrored(r *kgo.Record) bool {
	s, isOwn := stampOf(r)
	hasOtherStamp := s != stamp{} && !isOwn
	return hasOtherStamp || !r.Attrs.IsTransactional()
}
