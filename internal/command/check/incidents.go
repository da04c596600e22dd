package check

import (
	"context"
	"strings"

	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/command/rights"
	"github.com/walrelay/walrelay/router"
)

// checkIncidentCommands tries the ACLs that only commands need. The connector runs without them, so they are warnings.
// The script grants them all the same, because an incident leaves no time to ask for ACLs.
func (k *cluster) checkIncidentCommands(ctx context.Context) {
	k.checkCommand(ctx, "reset", rights.Need{Name: k.o.Checkpoint.Topic, Operations: []string{rights.Delete}})
	if k.o.Anchor.WAL > 0 && k.o.Anchor.Time > 0 {
		k.checkCommand(ctx, "replay", replay.DefaultNeeds(k.o.Spec)...)
	}
}

// checkEventCommands is checkIncidentCommands for the topics of events and their dead letters.
func (k *cluster) checkEventCommands(ctx context.Context) {
	if topic := k.o.Router.DeadLetterTopic; topic != "" && len(k.o.Router.Outbox) > 0 {
		k.checkCommand(ctx, "verify --repair", rights.Need{Name: topic, Operations: []string{rights.Read}})
	}
	for _, outbox := range k.o.Router.Outbox {
		name := eventDestination(outbox, k.o.Router.Prefix)
		if router.ValidTopicName(name) != nil {
			continue // checkTopics reports it
		}
		need := rights.Need{Name: name, Operations: []string{rights.Read}}
		if prefix, probe := strings.CutSuffix(name, probeSuffix); probe {
			need.Prefix = prefix
		}
		k.checkCommand(ctx, "verify or tail", need)
	}
}

func (k *cluster) checkCommand(ctx context.Context, command string, needs ...rights.Need) {
	missing, err := k.principal().Missing(ctx, needs...)
	if err != nil {
		k.add(Warning, "the ACLs of walrelay %s could not be tried: %v", command, err)
	}
	for _, n := range missing {
		f := k.add(Warning, "walrelay %s needs %s", command, n)
		f.Fix, f.scripted = k.grant(n.Resource(), n.Operations...), true
	}
}

func (k *cluster) principal() rights.Principal {
	return rights.Principal{
		Client: k.client, Brokers: k.o.Producer.Client.Brokers, User: k.o.KafkaUser,
		CheckpointTopic: k.o.Checkpoint.Topic,
	}
}
