package scaffold

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/connector"
)

// TryTopics turns compaction off if the brokers accept a table's topic only without it. It creates nothing. spec is
// what the draft's YAML configures. An error means that the answer is not known, as before the ACLs are granted.
func (d *Draft) TryTopics(ctx context.Context, spec connector.Spec) error {
	if len(d.Tables) == 0 {
		return nil // the topics of events are not compacted
	}
	ctx, cancel := context.WithTimeout(ctx, connect.KafkaTimeout)
	defer cancel()
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return err
	}
	defer k.Close()
	name := spec.Router.TableTopic("public", "walrelay_check")
	rejected, err := k.Topics.Check(ctx, []string{name}, spec.Topics.WithFirstRow(name, true))
	refusal := rejected[name]
	if err != nil || refusal == nil {
		return err
	}
	rejected, err = k.Topics.Check(ctx, []string{name}, spec.Topics.WithFirstRow(name, false))
	if err := cmp.Or(err, rejected[name]); err != nil {
		return err
	}
	d.production.uncompacted = true
	d.notes = append(d.notes, fmt.Sprintf("the file turns topics.compact-after off, so retention removes old rows "+
		"from the topics; Kafka rejects its settings: %v", cmp.Or(errors.Unwrap(refusal), refusal)))
	return nil
}

func (d Draft) compactionYAML() string {
	if len(d.Tables) == 0 {
		return ""
	}
	if d.production.uncompacted {
		return "  compact-after: 0s  # these brokers reject its settings, so Kafka's retention removes old rows\n"
	}
	return "  # Topics of tables with a key are compacted: they keep every row, and every change for a week.\n" +
		"  # compact-after: 0s  # turns that off, and Kafka's retention then removes old rows\n"
}
