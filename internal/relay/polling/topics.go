package polling

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// topicBudget is how long a round may wait for topics while it holds locks. Under a quota, new topics take minutes. A
// migration would wait for the round, and the application's inserts for the migration.
const topicBudget = time.Second

// slowTopic ends a round before the row that needs a topic.
type slowTopic struct {
	name  string
	entry *outbox.Options
}

func (t *slowTopic) Error() string { return "topic " + t.name + " is not ready" }

// route appends the row's record. An unknown topic is looked up or created first.
func (s *session) route(ctx context.Context, c *replication.Change) error {
	for {
		err := s.router.Route(c, s.batch)
		var missing *router.MissingTopicError
		if !errors.As(err, &missing) {
			return err
		}
		switch err := s.ensureTopic(ctx, missing.Topic, c); {
		case err == nil:
		case errors.As(err, new(*slowTopic)):
			return err
		case !s.router.RejectTopic(c, missing.Topic, err): // otherwise it becomes a dead letter, or waits
			return fmt.Errorf("look up topic %s: %w", missing.Topic, connector.OnKafka(err))
		}
	}
}

// ensureTopic returns a *slowTopic once the round has used up its topicBudget.
func (s *session) ensureTopic(ctx context.Context, topic string, c *replication.Change) error {
	if err := s.topicErrors[topic]; err != nil {
		delete(s.topicErrors, topic)
		return err
	}
	limited, cancel := context.WithTimeout(ctx, topicBudget-s.topicTime)
	defer cancel()
	began, entry := time.Now(), s.router.OutboxEntry(c.Relation)
	err := s.ensureWritable(limited, topic, entry)
	s.topicTime += time.Since(began)
	if err != nil && limited.Err() != nil {
		return &slowTopic{name: topic, entry: entry}
	}
	return err
}

// awaitTopic runs without a transaction. It leaves an error to the row, which may become a dead letter.
func (s *session) awaitTopic(ctx context.Context, t *slowTopic) {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	if err := s.ensureWritable(ctx, t.name, t.entry); err != nil {
		s.topicErrors[t.name] = err
	}
}

func (s *session) ensureWritable(ctx context.Context, topic string, entry *outbox.Options) error {
	if err := s.p.wait.acls.Check(ctx, s.catalog, topic); err != nil {
		return err
	}
	return s.events.Ensure(ctx, topic, entry)
}
