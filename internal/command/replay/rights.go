package replay

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
)

// CheckpointTopic returns the name of a replay's checkpoint topic, given the connector's.
func CheckpointTopic(connectors, id string) string { return connectors + ".replay." + id }

// TransactionalID returns a replay's transactional id, given the connector's.
func TransactionalID(connectors, id string) string { return connectors + "-replay-" + id }

// DefaultPrefix returns the value of {prefix} for a replay without --topic-prefix.
func DefaultPrefix(id string) string { return "replay." + id }

// DefaultNeeds returns the ACLs with which the connector's replays under the default prefix can be run, read and
// cleaned up.
func DefaultNeeds(live connector.Spec) []kafka.ACLNeed {
	id := NewID(live.Router.Name, time.Now())
	topic, transactional := CheckpointTopic(live.Checkpoint.Topic, id), TransactionalID(live.Producer.TransactionalID, id)
	records := need(DefaultPrefix(id), id, append(producing(live.Topics.Create), kafka.OpRead, kafka.OpDelete))
	return append(ownNeeds(topic, transactional, id, kafka.OpDelete), records)
}

// ownNeeds returns the ACLs for a replay's checkpoint topic and transactional id. more are operations on the topic.
func ownNeeds(topic, transactionalID, id string, more ...string) []kafka.ACLNeed {
	return []kafka.ACLNeed{{
		Name: topic, Prefix: strings.TrimSuffix(topic, id),
		Operations: slices.Concat(producing(true), []string{kafka.OpRead}, more),
	}, {
		Name: transactionalID, Prefix: strings.TrimSuffix(transactionalID, id), TransactionalID: true,
		Operations: []string{kafka.OpWrite, kafka.OpDescribe},
	}}
}

// need returns an ACL for a topic that also covers the connector's other replays, if the id names the connector.
func need(name, id string, operations []string) kafka.ACLNeed {
	n := kafka.ACLNeed{Name: name, Operations: operations}
	if before, _, found := strings.Cut(name, id); found {
		n.Prefix = before + id
		if owner, _, named := strings.Cut(id, "."); named {
			n.Prefix = before + owner + "."
		}
	}
	return n
}

func producing(create bool) []string {
	operations := []string{kafka.OpWrite, kafka.OpDescribe, kafka.OpDescribeConfigs}
	if create {
		return append(operations, kafka.OpCreate)
	}
	return operations
}

func (o *Options) principal(cl *kafka.Client) kafka.Principal {
	return kafka.Principal{Client: cl, Brokers: o.Kafka.Brokers, User: o.KafkaUser, CheckpointTopic: o.Checkpoint.Topic}
}

// topicNeed returns the ACL for a topic of records. It covers the other topics under the replay's prefix too.
func (s *session) topicNeed(name string, create bool) kafka.ACLNeed {
	n := need(name, s.o.ID, producing(create))
	if n.Prefix == "" && strings.HasPrefix(name, s.o.Prefix+".") {
		n.Prefix = s.o.Prefix + "."
	}
	return n
}

// CheckOwnRights refuses a replay in place that could not store its checkpoint.
func (o Options) CheckOwnRights(ctx context.Context, cl *kafka.Client) error {
	return (&session{o: o, principal: o.principal(cl)}).checkOwnRights(ctx)
}

// checkOwnRights refuses a replay that could not store its checkpoint.
func (s *session) checkOwnRights(ctx context.Context) error {
	missing, err := s.principal.Missing(ctx, ownNeeds(s.o.Own.Topic, s.o.Producer.TransactionalID, s.o.OwnID)...)
	if err != nil || len(missing) == 0 {
		return err
	}
	if !s.o.InPlace { // the administrator should be asked only once
		more, err := s.principal.Missing(ctx, s.topicNeed(s.o.Router.DeadLetterTopic, s.o.Topics.Create))
		if err != nil {
			return err
		}
		missing = append(missing, more...)
	}
	return s.principal.Refuse("the replay", missing)
}

// checkTopic refuses a topic that the replay may not write to. A dry run also tries whether it could be created.
func (s *session) checkTopic(ctx context.Context, name string, spec kafka.TopicSpec) error {
	missing, err := s.principal.Missing(ctx, s.topicNeed(name, false)) // the topic may exist
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return s.principal.Refuse("the replay", []kafka.ACLNeed{s.topicNeed(name, spec.Create)})
	}
	if !s.o.DryRun {
		return nil
	}
	rejected, err := s.catalog.Check(ctx, []string{name}, spec)
	if err != nil {
		return err
	}
	if kafka.TopicDenied(rejected[name]) {
		return s.principal.Refuse("the replay", []kafka.ACLNeed{s.topicNeed(name, spec.Create)})
	}
	return rejected[name]
}
