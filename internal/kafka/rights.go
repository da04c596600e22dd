package kafka

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// This file finds the Kafka ACLs that a command lacks, before the command changes anything. It also formats the
// command lines that grant them.

// The operations, as kafka-acls.sh spells them.
const (
	OpRead            = "Read"
	OpWrite           = "Write"
	OpCreate          = "Create"
	OpDelete          = "Delete"
	OpDescribe        = "Describe"
	OpDescribeConfigs = "DescribeConfigs"
)

// ACLNeed is a set of operations on a topic or a transactional id.
type ACLNeed struct {
	Name            string
	TransactionalID bool
	// Prefix, if not empty, is the start of Name that the ACL should cover. The rest differs from run to run.
	Prefix     string
	Operations []string
}

// String describes the need, such as "Read, Write on topic replay.shop.*".
func (n ACLNeed) String() string {
	kind := "topic"
	if n.TransactionalID {
		kind = "transactional id"
	}
	return fmt.Sprintf("%s on %s %s", strings.Join(n.Operations, ", "), kind, n.Pattern())
}

// Pattern returns the names that the ACL covers, such as "replay.shop.*".
func (n ACLNeed) Pattern() string {
	if n.Prefix != "" {
		return n.Prefix + "*"
	}
	return n.Name
}

// resource returns the arguments of kafka-acls.sh that select the topic or id.
func (n ACLNeed) resource() string {
	flag := "--topic "
	if n.TransactionalID {
		flag = "--transactional-id "
	}
	if n.Prefix != "" {
		return "--resource-pattern-type prefixed " + flag + quoting.Shell(n.Prefix)
	}
	return flag + quoting.Shell(n.Name)
}

// Principal is a connector's user on a Kafka cluster.
type Principal struct {
	Client          *Client
	Brokers         []string
	User            string // empty if unknown, as with a client certificate
	CheckpointTopic string // the connector's
}

// Statement returns the statement of an IAM policy that meets n.
func (n ACLNeed) Statement() string {
	if n.TransactionalID {
		return PolicyStatement(ResourceTransactionalID, n.Pattern(), n.Operations...)
	}
	return PolicyStatement(ResourceTopic, n.Pattern(), n.Operations...)
}

// Grant returns the command line that meets a need. With UsesIAM, ACLNeed.Statement takes its place.
func (p Principal) Grant(n ACLNeed) string {
	user := `"User:${KAFKA_USER:?}"`
	if p.User != "" {
		user = quoting.Shell("User:" + p.User)
	}
	return fmt.Sprintf("kafka-acls.sh --bootstrap-server %s --add --allow-principal %s --operation %s %s",
		quoting.Shell(strings.Join(p.Brokers, ",")), user, strings.Join(n.Operations, " --operation "), n.resource())
}

// Refuse returns the refusal of a command that lacks ACLs, or nil if it lacks none.
func (p Principal) Refuse(command string, missing []ACLNeed) error {
	var names, grants []string
	intro, grant := "have an administrator of Kafka run the following", p.Grant
	if UsesIAM(p.Client) {
		intro, grant = AddToPolicy, ACLNeed.Statement
	}
	for _, n := range missing {
		if !slices.Contains(names, n.String()) {
			names, grants = append(names, n.String()), append(grants, grant(n))
		}
	}
	if names == nil {
		return nil
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("%s is not authorized: it needs %s", command, strings.Join(names, ", and ")),
	}, slices.Insert(grants, 0, intro+", then repeat the command")...)
}

// Missing returns the needs that are not met, each with only the operations that it lacks.
func (p Principal) Missing(ctx context.Context, needs ...ACLNeed) (missing []ACLNeed, err error) {
	for _, n := range needs {
		if n.TransactionalID {
			// Other errors say nothing about ACLs. The producer waits them out, or reports them.
			if TransactionalIDRefused(p.TryTransactionalID(ctx, n.Name)) {
				missing = append(missing, n)
			}
			continue
		}
		if n.Operations, err = p.missingOnTopic(ctx, n); err != nil {
			return nil, fmt.Errorf("look up the ACLs of topic %s: %w", n.Name, err)
		}
		if len(n.Operations) > 0 {
			missing = append(missing, n)
		}
	}
	return missing, nil
}

func (p Principal) missingOnTopic(ctx context.Context, n ACLNeed) (missing []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, connect.KafkaTimeout)
	defer cancel()
	topics, err := ReadAuthorized(ctx, p.Client, p.CheckpointTopic, n.Name)
	if err != nil {
		return nil, err
	}
	topic := topics[n.Name]
	if topic.Hidden {
		return n.Operations, nil
	}
	for _, name := range n.Operations {
		op, err := kmsg.ParseACLOperation(name)
		if err != nil {
			return nil, err
		}
		denied := topic.Denies(op)
		if denied && name == OpCreate { // an ACL on the cluster allows it too
			tried, err := kadm.NewClient(p.Client).ValidateCreateTopics(ctx, NoPartitions, -1, nil, n.Name)
			if err != nil {
				return nil, err
			}
			denied = errors.Is(tried[n.Name].Err, kerr.TopicAuthorizationFailed)
		}
		if denied {
			missing = append(missing, name)
		}
	}
	return missing, nil
}

// TryTransactionalID sends a request for a producer that does not exist. Brokers authorize a request before they look
// up its producer, so this tests the ACL and cannot affect a running connector (invariant 1).
func (p Principal) TryTransactionalID(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, connect.KafkaTimeout)
	defer cancel()
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.TransactionalID, req.ProducerID = id, math.MaxInt64
	req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: p.CheckpointTopic, Partitions: []int32{0}}}
	resp, err := req.RequestWith(ctx, p.Client)
	// A new cluster creates its transaction log on the first request.
	for errors.Is(err, kerr.CoordinatorNotAvailable) && connect.Sleep(ctx, 250*time.Millisecond) == nil {
		last := err
		if resp, err = req.RequestWith(ctx, p.Client); err != nil && ctx.Err() != nil {
			return last
		}
	}
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, partition := range t.Partitions {
			err = kerr.ErrorForCode(partition.ErrorCode)
		}
	}
	for _, passed := range []error{
		kerr.InvalidProducerIDMapping, kerr.UnknownTopicOrPartition, kerr.TopicAuthorizationFailed,
		kerr.ConcurrentTransactions, // the running connector is committing
	} {
		if errors.Is(err, passed) {
			return nil
		}
	}
	return err
}

const allowCommand = "kafka-acls.sh --bootstrap-server HOST:PORT --add --allow-principal User:NAME"

// allow returns the step that gives a client's user a right, in the form that its login needs. problem.Run marks the
// command or the statement.
func allow(cl *Client, kind, name string, operations ...string) string {
	if UsesIAM(cl) {
		return AddToPolicy + ": " + problem.Run(PolicyStatement(kind, name, operations...))
	}
	return problem.Run(allowCommand + " --operation " + strings.Join(operations, " --operation ") +
		" --" + kind + " " + quoting.Shell(name))
}

// AllowRead returns the step that lets the connector read a topic, for problem.Steps or problem.Sentence.
func (c *Topics) AllowRead(topic string) string { return allow(c.cl, ResourceTopic, topic, "Read") }
