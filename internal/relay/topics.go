package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/connector/topicwatch"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/router/outbox"
)

// writeTimeout limits a single write to the checkpoint topic. The client itself would retry forever.
const writeTimeout = 10 * time.Second

// kafkaTopics implements topicCreator and capture.Topics. It marks its errors for classify.
type kafkaTopics struct {
	catalog *kafka.Topics
	events  *kafka.EventTopics
	entryOf func(*replication.Change) *outbox.Options
	router  *router.Router // nil early in a start
	acls    *undelivered.ACLFinder
	store   *kafka.Store
	spec    kafka.TopicSpec
	written map[string]int32 // partition counts of the topics in the checkpoint
	blocked map[string]error // the session's
	log     zerolog.Logger

	roles     topicwatch.Roles
	incidents *gapstate.Inbox
}

// startWatch compares all topics with cp.
func (k kafkaTopics) startWatch(ctx context.Context, cp checkpoint.Checkpoint) (*topicwatch.Watch, error) {
	return topicwatch.Start(ctx, topicwatch.Options{
		Catalog: k.catalog, Roles: k.roles, Incidents: k.incidents, Events: k.events, Logger: k.log,
	}, cp)
}

// runWatch watches the topics until ctx ends, or until it has ended the session.
func (k kafkaTopics) runWatch(ctx context.Context, w *topicwatch.Watch, interval time.Duration, to inbox) {
	err := w.Run(ctx, interval, func() {
		if len(k.incidents.Pending()) > 0 {
			to.send(ctx, update{}) // wakes the loop, which stores them
		}
	})
	if err != nil {
		to.send(ctx, update{fatal: err})
	}
}

// ensure looks up topics, and creates the missing ones if that is allowed.
func (k kafkaTopics) ensure(ctx context.Context, names ...string) error {
	return explainTopicError(k.catalog.Ensure(ctx, names, k.spec))
}

// checkTimeout limits a survey's questions to Kafka. The monitor must keep working while Kafka is unreachable.
const checkTimeout = 5 * time.Second

// check implements survey.Input.CheckTopics. A topic that cannot be checked now is checked by its first record.
func (k kafkaTopics) check(ctx context.Context, names []string) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	results, err := k.catalog.Check(ctx, names, k.spec)
	if err != nil {
		k.log.Debug().Err(err).Msg("cannot check topics")
	}
	refusals := map[string]error{}
	for name, err := range results {
		if err != nil {
			refusals[name] = explainTopicError(err)
		}
	}
	return refusals
}

func explainTopicError(err error) error {
	if _, ok := errors.AsType[*router.TopicNameError](err); ok {
		return &checkpoint.Refusal{
			What:   "cannot create or access topic",
			Risk:   "its records could not be delivered",
			Remedy: "change topics.table or topics.prefix, or exclude the table under source.tables",
			Err:    err,
		}
	}
	return onKafka(err)
}

// EnsureTopic is like ensure for a topic that the change c needs. It warns if a topic that had events was deleted.
func (k kafkaTopics) EnsureTopic(ctx context.Context, topic string, c *replication.Change) error {
	if refusal := k.blocked[topic]; refusal != nil {
		return onKafka(refusal)
	}
	entry := k.entryOf(c)
	if entry != nil {
		if err := k.acls.Check(ctx, k.catalog, topic); err != nil {
			return onKafka(err)
		}
	}
	deleted := false
	if k.written[topic] != 0 {
		var err error
		if deleted, err = k.events.WasDeleted(ctx, topic); err != nil {
			return onKafka(err)
		}
	}
	if deleted {
		k.log.Warn().Str("topic", topic).Msg(logmsg.TopicDeleted + " without its earlier events")
	}
	if own, keyed := k.router.TableTopic(c); own == topic {
		return explainTopicError(k.catalog.Ensure(ctx, []string{topic}, k.spec.WithFirstRow(topic, keyed)))
	}
	err := k.events.Ensure(ctx, topic, entry)
	if deleted && entry != nil { // the watch may not have seen it yet, and without topic IDs it never will
		now, _ := k.catalog.Added(topic)
		k.incidents.Report(k.roles.Deleted(now, true))
	}
	return explainTopicError(err)
}

// Deleted implements capture.Topics.
func (k kafkaTopics) Deleted(ctx context.Context, written map[string]string) ([]string, error) {
	deleted, err := k.catalog.Deleted(ctx, written)
	return deleted, onKafka(err)
}

// HasRecords implements capture.Topics.
func (k kafkaTopics) HasRecords(ctx context.Context, topic string) (bool, error) {
	missing, err := k.catalog.Missing(ctx, []string{topic})
	return len(missing) == 0 && !k.catalog.IsEmpty(ctx, topic), onKafka(err)
}

// Request implements capture.Topics.
func (k kafkaTopics) Request(ctx context.Context, r checkpoint.Request) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	_, err := k.store.Request(ctx, r)
	return onKafka(err)
}

// errLimitRaised ends a session, so that the next one's client uses a topic's new size limit.
var errLimitRaised = errors.New("a topic's max.message.bytes was raised")

// A table full of oversized records must not cause one Kafka request for each.
const (
	// A check covers the changes committed at least limitSlack before it. The margin allows for clock skew.
	limitSlack = time.Second
	// Snapshot rows have no commit time. For them a check is valid for limitAge.
	limitAge = 100 * time.Millisecond
)

// recheckLimit returns the router's Oversize hook. It reloads a topic's limit before a record is rejected, and returns
// nil only if the record is still too large.
func (k kafkaTopics) recheckLimit(ctx context.Context) func(*replication.Change, string, int) error {
	checkedAt := map[string]time.Time{}
	return func(c *replication.Change, topic string, size int) error {
		last := checkedAt[topic]
		if c.Txn != nil && last.Sub(c.Txn.CommitTime) > limitSlack || c.Txn == nil && time.Since(last) < limitAge {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
		defer cancel()
		limit, err := k.catalog.MaxMessageBytes(ctx, topic)
		if err != nil {
			return onKafka(fmt.Errorf("check whether topic %s accepts a record of %d bytes: %w", topic, size, err))
		}
		checkedAt[topic] = time.Now()
		if limit >= size {
			k.log.Info().Str("topic", topic).Int("max_message_bytes", limit).Msg("topic now accepts larger records")
			return errLimitRaised
		}
		return nil
	}
}
