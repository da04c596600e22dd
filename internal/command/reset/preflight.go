package reset

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// This file checks, before the question, that the command can finish and that the connector can start again.

// keepIrreplaceable keeps the publications if the role could not create and fill them again. Only a table's owner can
// publish it, so they are often the work of an administrator.
func (s *search) keepIrreplaceable(ctx context.Context, f *Found) error {
	if len(f.Publications) == 0 {
		return nil
	}
	var ownsPublications, ownsTables bool
	err := s.conn.QueryRow(ctx, `
SELECT coalesce(bool_and(pg_catalog.pg_has_role(p.pubowner, 'USAGE')), true),
       coalesce(bool_and(pg_catalog.pg_has_role(c.relowner, 'USAGE')), true)
  FROM pg_catalog.pg_publication p LEFT JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid
  LEFT JOIN pg_catalog.pg_class c ON c.oid = r.prrelid
 WHERE p.pubname = ANY ($1)`, f.Publications).Scan(&ownsPublications, &ownsTables)
	if err != nil {
		return fmt.Errorf("look up the owners of the publications: %w", err)
	}
	if !ownsPublications {
		return advise.Wrap(
			fmt.Errorf("nothing was dropped: role %s does not own the connector's publications", s.db.Role.Name),
			"print the statements that change the owner: "+problem.Run("walrelay check -c FILE --fix=sql"),
			"or give up the changes that are not in Kafka yet, and free the WAL at once: "+
				problem.Run("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots "+
					"WHERE slot_name IN ('"+strings.Join(f.Slots, "', '")+"')"))
	}
	if !ownsTables || !s.db.Role.Create {
		f.Kept, f.Publications = f.Publications, nil
	}
	return nil
}

// checkKafka refuses if the checkpoint topic cannot be deleted. It adds the replays' checkpoint topics that can be.
func (s *search) checkKafka(ctx context.Context, cl *kafka.Client, f *Found) error {
	user := kafka.Principal{Client: cl, Brokers: s.o.Kafka.Brokers, User: s.o.KafkaUser, CheckpointTopic: f.Topic}
	missing, err := user.Missing(ctx, kafka.ACLNeed{Name: f.Topic, Operations: []string{kafka.OpDelete, kafka.OpCreate}})
	if err != nil {
		return err
	}
	for _, n := range missing {
		if slices.Contains(n.Operations, kafka.OpDelete) {
			return fmt.Errorf("nothing was removed: %w", user.Refuse("reset", missing))
		}
		f.Obstacles = append(f.Obstacles, user.Refuse("creating the checkpoint topic", missing))
	}
	admin := kadm.NewClient(cl)
	cluster, err := admin.Metadata(ctx)
	if err != nil {
		return fmt.Errorf("list topics: %w", err)
	}
	if deletionDisabled(ctx, admin, cluster.Controller) {
		return &checkpoint.Refusal{
			What: "nothing was removed: the brokers have delete.topic.enable=false, so the checkpoint topic would stay",
			Remedy: "run walrelay slot drop -c FILE instead, and set kafka.checkpoint-topic to a new name " +
				"before the next start",
		}
	}
	if running, err := replication.ReplayFloor(ctx, s.conn, s.o.Slot); err != nil || running > 0 {
		return err // a running replay needs its topic
	}
	for _, id := range replay.IDs(cluster.Topics.Names(), f.Topic) {
		topic := replay.CheckpointTopic(f.Topic, id)
		missing, err := user.Missing(ctx, kafka.ACLNeed{Name: topic, Operations: []string{kafka.OpDelete}})
		if err != nil {
			return err
		}
		if len(missing) == 0 {
			f.Replays = append(f.Replays, topic)
		}
	}
	return nil
}

// deletionDisabled reports whether a broker is known to delete no topics.
func deletionDisabled(ctx context.Context, admin *kadm.Client, broker int32) bool {
	ctx, cancel := context.WithTimeout(ctx, kafkaTimeout)
	defer cancel()
	described, _ := admin.DescribeBrokerConfigs(ctx, broker) // this needs an optional ACL on the cluster
	return slices.ContainsFunc(described, func(r kadm.ResourceConfig) bool {
		return slices.ContainsFunc(r.Configs, func(c kadm.Config) bool {
			return c.Key == "delete.topic.enable" && c.MaybeValue() == "false"
		})
	})
}

// tryFirstStart returns what would stop a start without a checkpoint, or keep it from capturing a table.
func (s *search) tryFirstStart(ctx context.Context) []error {
	const shown = 5
	// A locked table must not hold up a reset that is to free the disk. The timeout closes the connection.
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	conn, err := s.o.Connect(ctx)
	if err != nil {
		return []error{err}
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // nothing was written
	facts, err := s.o.Start.Facts(ctx, conn, nil)
	if err != nil {
		return []error{err}
	}
	preview, err := s.o.Start.Tables(ctx, conn, facts)
	if err != nil {
		return []error{err}
	}
	var obstacles []error
	for i, a := range preview.SetAside {
		if i == shown {
			return append(obstacles, fmt.Errorf("%d more tables would be set aside", len(preview.SetAside)-shown))
		}
		obstacles = append(obstacles, &checkpoint.Refusal{
			What: fmt.Sprintf("table %s would be set aside: %s", a.Table, a.Reason), Remedy: a.Remedy,
		})
	}
	return obstacles
}
