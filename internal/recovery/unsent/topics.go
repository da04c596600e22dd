package unsent

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router"
)

// records is what the topics of an outbox have.
type records struct {
	topics   []*topic
	index    map[string]int // into topics, by name
	possible []*topic       // those of Search.possibleTopics, once there is a row

	// The fields from here on belong to readTopics, which may run beside readRows.
	read    int          // topics so far
	numbers map[int]bool // of the logs of topics and possible
	unread  error        // why a topic could not be read

	last        entry         // the newest record that this connector has written; zero for none
	firsts      []entry       // its oldest record in each partition
	lastWasRead bool          // it is not from the stream, so its row can have any age
	undone      []UndoneEvent // of the commits that the server has just lost
	highestID   int64         // among this connector's records, if ids are numbers
	// reusedID is the lowest id that the server has given out again, or may.
	reusedID int64
}

// topicIndex returns the number of a topic, which readTopics then reads.
func (r *records) topicIndex(name string) int {
	i, known := r.index[name]
	if !known {
		name = strings.Clone(name)
		i, r.index[name], r.topics = len(r.topics), len(r.topics), append(r.topics, &topic{name: name})
	}
	return i
}

// readTopics reads those known topics that are not read yet.
func (s *Search) readTopics(ctx context.Context, known []*topic) error {
	for r := &s.records; r.read < len(known); r.read++ {
		if err := s.readOrRefuse(ctx, known[r.read], r.read); err != nil {
			return err
		}
	}
	return nil
}

// readOrRefuse is readTopic, but stores the refusal for a topic that may not be read. If no row leads to that topic, it
// only counts as one that has lost all its records.
func (s *Search) readOrRefuse(ctx context.Context, t *topic, index int) error {
	t.First, t.Complete = time.Now(), time.Now()
	if t.name == "" || router.ValidTopicName(t.name) != nil { // no event can have reached it
		return nil
	}
	err := s.readTopic(ctx, t, index)
	t.whole = t.whole && !s.hadOtherTopics
	switch {
	case kafka.TopicDenied(err) && index == otherTopic: // it may be retired, or another outbox's
	case kafka.TopicDenied(err):
		s.records.unread = advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("a row of outbox %s may be delivered already, and topic %s cannot be read", s.Name, t.name),
			Risk: "events would be sent twice, or after newer ones", Err: err,
		}, "allow that, and repeat the command: "+s.o.Finder.Topics.AllowRead(t.name))
	case err != nil:
		return fmt.Errorf("read topic %s: %w", t.name, err)
	}
	return nil
}

// mayHaveOtherTopics reports whether old rows may have gone to the topics of a former name of their table or schema.
func (s *Search) mayHaveOtherTopics() bool {
	template := s.o.Finder.Router.OutboxEntry(s.rows.Relation).Topic
	_, hasSent := s.o.Checkpoint.Members[s.Name]
	dependsOnName := strings.Contains(template, "{schema") || strings.Contains(template, "{table")
	return hasSent && dependsOnName
}

// readTopic fills t from the log of its topic. The log has what was read before an error.
func (s *Search) readTopic(ctx context.Context, t *topic, index int) error {
	log, r := s.logs.of(ctx, t.name, s.rows), &s.records
	t.Retention, t.whole, t.number, r.numbers[log.number] = log.Retention, log.whole, log.number, true
	if index == otherTopic { // its records may be another outbox's, so they show nothing about this one
		return log.err
	}
	t.hasUnmarked = log.lowestCommit < s.markedTo && !log.hasHoles
	r.highestID, r.reusedID = max(r.highestID, log.highestID), min(r.reusedID, log.reusedID)
	r.undone = append(r.undone, log.undone...)
	for _, first := range log.firsts {
		first.topic = index
		r.firsts = append(r.firsts, first)
	}
	if log.last.id != 0 && log.last.micros >= r.last.micros {
		r.last, r.lastWasRead = log.last, !log.last.streamed
		r.last.topic, s.history.hasLastSent = index, log.lastCommit == s.o.Checkpoint.Position.CommitLSN
	}
	return log.err
}
