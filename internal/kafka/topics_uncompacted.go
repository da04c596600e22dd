package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// ErrUncompacted is in the refusal of a table's new topic that somebody else has created, as a broker does when a
// consumer subscribes early.
var ErrUncompacted = errors.New("it was created without the compaction that topics.compact-after asks for")

// refuseUncompacted returns a refusal for each of the described topics that lacks compaction, has never had a record,
// and is not TopicSpec.IsKnown. An error means that one more may be such a topic.
func (c *Topics) refuseUncompacted(
	ctx context.Context, found []foundTopic, spec TopicSpec,
) (refusals map[string]error, err error) {
	if spec.IsKnown == nil || spec.CompactAfter == 0 {
		return nil, nil
	}
	var names []string
	policies := map[string]Policy{}
	for _, f := range found {
		if t := f.topic; t.policy != "" && t.lacksCompaction(spec) && !spec.IsKnown(t.Name, t.id) {
			names, policies[t.Name] = append(names, t.Name), t.policy
		}
	}
	refusals = map[string]error{}
	empty := c.neverWritten(ctx, names)
	for _, name := range names {
		if isEmpty, known := empty[name]; !known {
			err = fmt.Errorf("topic %s is not compacted, and its end offsets are not available yet", name)
		} else if isEmpty {
			refusals[name] = c.uncompactedRefusal(name, policies[name], spec.For(name).Config)
		}
	}
	return refusals, err
}

// admit is refuseUncompacted for Ensure. Check may have passed a refused topic while it was missing, so it looks again.
func (c *Topics) admit(ctx context.Context, found []foundTopic, spec TopicSpec) error {
	refusals, err := c.refuseUncompacted(ctx, found, spec)
	for name, refusal := range refusals {
		c.recheck.Store(name, true)
		err = refusal
	}
	return err
}

func (c *Topics) uncompactedRefusal(name string, policy Policy, wanted map[string]string) error {
	var settings []string
	for _, key := range CompactionSettings() {
		settings = append(settings, Assignment(key, wanted[key]))
	}
	command := c.AlterCommand(name, settings...)
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("the empty topic %s has cleanup.policy=%s", name, policy), Err: ErrUncompacted,
		Risk: "retention would remove the table's rows, and a new consumer would lack them",
	}, "run: "+problem.Run(command), "or write cleanup.policy: "+string(policy)+" under topics.config or topics.overrides")
}

// AlterCommand returns the command that changes settings of a topic. Each is an Assignment.
func (c *Topics) AlterCommand(name string, settings ...string) string {
	return fmt.Sprintf("kafka-configs.sh --bootstrap-server %s --alter --entity-type topics --entity-name %s "+
		"--add-config %s", quoting.Shell(cmp.Or(strings.Join(c.seeds, ","), "HOST:PORT")), quoting.Shell(name),
		quoting.Shell(strings.Join(settings, ",")))
}

// Assignment returns one entry of the flag --add-config.
func Assignment(key, value string) string {
	if strings.Contains(value, ",") {
		value = "[" + value + "]"
	}
	return key + "=" + value
}
