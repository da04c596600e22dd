package replay

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// idForm matches the results of NewID, and InPlaceID. The ids of releases up to 0.11.0 lack the connector's name.
var idForm = regexp.MustCompile(`^(([^.]+\.)?\d{8}-\d{6}-[a-z2-7]{6}|` + InPlaceID + `)$`)

// IDs returns the replays that have a checkpoint topic among topics, oldest first. connectors is the connector's
// checkpoint topic.
func IDs(topics []string, connectors string) (ids []string) {
	for _, topic := range topics {
		if id, ok := strings.CutPrefix(topic, CheckpointTopic(connectors, "")); ok && idForm.MatchString(id) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Cleanup lists the topics of a replay.
type Cleanup struct {
	// Deleted has the topics that it wrote to and that are named after it. The checkpoint topic is last.
	Deleted []string `json:"deleted"`
	// Kept has the other topics that it wrote to. They may have records of the connector, or of other replays.
	Kept []string `json:"kept"`
}

// Clean deletes the topics that belong to the replay o.ID alone. An error from confirm cancels that.
func Clean(ctx context.Context, o Options, confirm func(Cleanup) error) (Cleanup, error) {
	k, err := o.OpenKafka(ctx)
	if err != nil {
		return Cleanup{}, err
	}
	defer k.Close()
	c, err := o.findTopics(ctx, k)
	if err != nil {
		return c, err
	}
	var needs []kafka.ACLNeed
	for _, topic := range c.Deleted {
		needs = append(needs, need(topic, o.ID, []string{kafka.OpDelete}))
	}
	principal := o.principal(k.Client)
	missing, err := principal.Missing(ctx, needs...)
	if err = cmp.Or(err, principal.Refuse("replay --clean", missing), o.refuseRunning(ctx)); err != nil {
		return c, err
	}
	if err := confirm(c); err != nil {
		return c, err
	}
	for _, topic := range c.Deleted {
		if err := kafka.DeleteTopic(ctx, k.Client, topic); err != nil {
			return c, fmt.Errorf("delete topic %s: %w; repeat the command to delete the rest", topic, err)
		}
	}
	return c, nil
}

func (o *Options) findTopics(ctx context.Context, k *connector.Kafka) (Cleanup, error) {
	c := Cleanup{Kept: []string{}}
	listed, err := kafka.ListAll(ctx, k.Client)
	if err != nil {
		return c, err
	}
	known := cmp.Or(strings.Join(IDs(listed.Names(), o.Checkpoint.Topic), ", "), "none")
	unknown := connector.Usagef("--clean %s: no topic belongs to such a replay; the connector's replays are: %s",
		o.ID, known)
	if !idForm.MatchString(o.ID) {
		return c, unknown
	}
	var own checkpoint.Checkpoint
	if listed.Has(o.Own.Topic) { // reset deletes it, and keeps the records
		if own, _, err = kafka.NewStore(k.Client, o.Own).Peek(ctx); err != nil {
			return c, err
		}
	}
	for _, topic := range listed.Names() {
		// The name alone proves nothing: a mirror's copy and a consumer's retry topic contain it too.
		written := own.Partitions[topic] > 0
		if !listed.Has(o.Own.Topic) {
			written = strings.HasPrefix(topic, DefaultPrefix(o.ID)+".")
		}
		switch {
		case topic == o.Own.Topic, !written:
		case strings.Contains(topic, DefaultPrefix(o.ID)):
			c.Deleted = append(c.Deleted, topic)
		default:
			c.Kept = append(c.Kept, topic)
		}
	}
	if listed.Has(o.Own.Topic) {
		c.Deleted = append(c.Deleted, o.Own.Topic)
	}
	if len(c.Deleted) == 0 {
		return c, unknown
	}
	return c, nil
}

// refuseRunning refuses while any replay of the connector runs. A replay's slot does not show its id.
func (o *Options) refuseRunning(ctx context.Context) error {
	conn, err := o.Connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // only the catalog was read
	at, err := replication.ReplayFloor(ctx, conn, o.Slot)
	if err != nil || at == 0 {
		return err
	}
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("a replay of this connector is running, and has reached %s", at),
		Risk:   "it may be writing to the topics that would be deleted",
		Remedy: "wait for it or stop it, then repeat the command",
	}
}
