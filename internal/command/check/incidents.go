package check

import (
	"context"

	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/command/rights"
)

// checkIncidentCommands tries the ACLs of replay and reset. The connector runs without them, so they are warnings. The
// script grants them all the same, because an incident leaves no time to ask for ACLs.
func (k *cluster) checkIncidentCommands(ctx context.Context) {
	k.checkCommand(ctx, "reset", rights.Need{Name: k.o.Checkpoint.Topic, Operations: []string{rights.Delete}})
	if k.o.Anchor.WAL > 0 && k.o.Anchor.Time > 0 {
		k.checkCommand(ctx, "replay", replay.DefaultNeeds(k.o.Spec)...)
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
