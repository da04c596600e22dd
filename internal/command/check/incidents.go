package check

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router"
)

// checkIncidentCommands tries the ACLs that only commands need. The connector runs without them, so they are warnings.
// The script grants them all the same, because an incident leaves no time to ask for ACLs.
func (k *cluster) checkIncidentCommands(ctx context.Context) {
	k.checkCommand(ctx, "reset-denied", "reset",
		kafka.ACLNeed{Name: k.o.Checkpoint.Topic, Operations: []string{kafka.OpDelete}})
	if k.o.Anchor.Enabled() || len(k.o.Publications.Outbox) > 0 { // outbox replay needs no anchor slot
		k.checkCommand(ctx, "replay-denied", "replay", replay.DefaultNeeds(k.o.Spec)...)
	}
}

// checkEventCommands is checkIncidentCommands for the topics of events and their dead letters.
func (k *cluster) checkEventCommands(ctx context.Context) {
	if topic := k.o.Router.DeadLetterTopic; topic != "" && len(k.o.Router.Outbox) > 0 {
		k.checkCommand(ctx, "dead-letters-unreadable", "verify --repair",
			kafka.ACLNeed{Name: topic, Operations: []string{kafka.OpRead}})
	}
	k.unreadable = map[string][]string{}
	for _, outbox := range k.o.Router.Outbox {
		name := eventDestination(outbox, k.o.Router.Prefix)
		_, done := k.unreadable[name]
		if invalid := name != "" && router.ValidTopicName(name) != nil; done || invalid { // checkTopics reports that
			continue
		}
		var err error
		if k.unreadable[name], err = k.checkReadable(ctx, name); err != nil {
			k.add("command-acls-not-checked", Warning, "the ACLs of walrelay %s could not be tried: %v", eventReaders, err)
		}
	}
}

const eventReaders = "verify, tail or recover"

// checkReadable warns about the topics of an eventDestination that may not be read. It returns those that would stop a
// recovery. A topic's own ACLs can differ from those of its prefix, so each existing topic is tried too.
func (k *cluster) checkReadable(ctx context.Context, destination string) (unreadable []string, _ error) {
	var names []string
	prefix, varies := strings.CutSuffix(destination, probeSuffix)
	if varies || destination == "" {
		listed, err := kafka.ListAll(ctx, k.client)
		if err != nil {
			return nil, err
		}
		names = slices.DeleteFunc(listed.Names(), func(name string) bool { return !strings.HasPrefix(name, prefix) })
	}
	if destination != "" {
		names = append(names, destination)
	}
	topics, err := k.authorized(ctx, names)
	if err != nil {
		return nil, err
	}
	// The connector has sent no event to a topic that it may not write.
	written := slices.DeleteFunc(names, func(name string) bool { return denies(topics[name], kmsg.ACLOperationWrite) })
	if len(written) == 0 && destination != "" {
		written = []string{destination} // it has no ACLs yet
	}
	coveredByPrefix := denies(topics[destination], kmsg.ACLOperationRead)
	if coveredByPrefix {
		need := kafka.ACLNeed{Name: destination, Operations: []string{kafka.OpRead}}
		if varies {
			need.Prefix = prefix
		}
		k.addNeed("event-topics-unreadable", eventReaders, need)
	}
	for _, name := range written {
		if !denies(topics[name], kmsg.ACLOperationRead) {
			continue
		}
		unreadable = append(unreadable, displayName(name))
		if !coveredByPrefix {
			need := kafka.ACLNeed{Name: name, Operations: []string{kafka.OpRead}}
			k.addNeed("event-topics-unreadable", eventReaders, need).subject = name
		}
	}
	return unreadable, nil
}

func (k *cluster) checkCommand(ctx context.Context, id problem.ID, command string, needs ...kafka.ACLNeed) {
	missing, err := k.principal().Missing(ctx, needs...)
	if err != nil {
		k.add("command-acls-not-checked", Warning, "the ACLs of walrelay %s could not be tried: %v", command, err)
	}
	for _, n := range missing {
		k.addNeed(id, command, n)
	}
}

func (k *cluster) addNeed(id problem.ID, command string, n kafka.ACLNeed) *Finding {
	f := k.add(id, Warning, "walrelay %s needs %s", command, n)
	k.allow(f, n)
	f.scripted = true
	return f
}

func (k *cluster) principal() kafka.Principal {
	return kafka.Principal{
		Client: k.client, Brokers: k.o.Producer.Client.Brokers, User: k.o.KafkaUser,
		CheckpointTopic: k.o.Checkpoint.Topic,
	}
}
