package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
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
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/router"
)

// findOrCreate alternates between fetching metadata and creating topics until all of names exist.
func (c *Topics) findOrCreate(ctx context.Context, names []string, spec TopicSpec) ([]foundTopic, error) {
	var all []foundTopic
	var passing error // why the last attempt to create a topic failed
	created := make(map[string]time.Time)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(topicTimeout, func() {
		cancel(errors.New("the topics have no leaders yet: check the brokers and the controller"))
	})
	defer timeout.Stop()
	deadline, throttled := time.Now().Add(topicTimeout), false
	defer c.creating.Store(nil)
	for todo := names; ; {
		md, err := fetchMetadata(ctx, c.cl, todo)
		if err != nil {
			return nil, err
		}
		var missing, waiting []string
		for i := range md {
			t := &md[i]
			name := *t.Topic
			switch err := kerr.ErrorForCode(t.ErrorCode); {
			case err == nil && (created[name].IsZero() || allHaveLeaders(t.Partitions)):
				state := &topicState{Topic: router.Topic{Name: name}, id: topicID(t.TopicID)}
				all = append(all, foundTopic{state, t.Partitions})
			case errors.Is(err, kerr.UnknownTopicOrPartition):
				missing = append(missing, name)
			case err == nil || kerr.IsRetriable(err):
				waiting = append(waiting, name)
			default:
				return nil, topicError("look up", name, err, "")
			}
		}
		var create []string
		for _, name := range missing {
			// A new topic takes time to reach every broker. Create it again only if the first attempt must have
			// failed.
			if at, ok := created[name]; !ok || c.now().Sub(at) > createRetryAfter {
				create = append(create, name)
			}
		}
		if len(create) > 0 && !spec.exists {
			if !spec.Create {
				slices.Sort(create) // a broker may answer in any order
				return nil, c.missingTopics(create, spec)
			}
			c.creating.Store(&create)
			// The client holds the request back for as long as a quota demands. It has its own limit for the answer.
			timeout.Stop()
			result, err := c.create(ctx, create, spec, false)
			if result.throttled || throttled {
				deadline = time.Now().Add(topicTimeout)
			}
			throttled = result.throttled
			timeout.Reset(time.Until(deadline))
			if err != nil {
				return nil, err
			}
			passing = result.passing
			for _, name := range create {
				if err := result.rejected[name]; err != nil {
					return nil, err
				}
				created[name] = c.now()
			}
		}
		if todo = append(missing, waiting...); len(todo) == 0 {
			return all, nil
		}
		if err := connect.Sleep(ctx, topicPause); err != nil {
			if passing != nil {
				err = fmt.Errorf("%w; %w", passing, err)
			}
			return nil, fmt.Errorf("wait for topics %s: %w", listTopics(todo), err)
		}
	}
}

// untilKnown repeats a request about topics that may have just been created, while the broker does not know them.
func untilKnown(ctx context.Context, request func() error) error {
	for began := time.Now(); ; {
		err := request()
		if !errors.Is(err, kerr.UnknownTopicOrPartition) || time.Since(began) > createRetryAfter {
			return err
		}
		if err := connect.Sleep(ctx, topicPause); err != nil {
			return err
		}
	}
}

// allHaveLeaders reports whether every partition has a leader.
func allHaveLeaders(ps []kmsg.MetadataResponseTopicPartition) bool {
	for i := range ps {
		if ps[i].Leader < 0 {
			return false
		}
	}
	return len(ps) > 0
}

// UncleanElections is the setting that lets a replica without the newest records become the leader. Topics are created
// with it off, because it loses records and checkpoints that were committed.
const UncleanElections = "unclean.leader.election.enable"

// creation is the result of a request to create topics.
type creation struct {
	rejected  map[string]error // by topic; a retry would fail the same way
	passing   error            // of a topic that a retry may create
	throttled bool             // the quota for new partitions is used up
}

// create creates the topics. It ignores those that were created concurrently, and leaves retries to findOrCreate.
func (c *Topics) create(ctx context.Context, names []string, spec TopicSpec, dryRun bool) (creation, error) {
	result := creation{rejected: map[string]error{}}
	for _, chunk := range spec.chunks(names) {
		spec := spec.For(chunk[0])
		created, err := c.requestCreation(ctx, chunk, spec, dryRun)
		if err != nil {
			return result, fmt.Errorf("create topics %s: %w", listTopics(chunk), err)
		}
		for _, t := range created {
			if dryRun && t.Err == nil {
				c.accepted.Store(spec.Flags(), t)
			}
			switch {
			case errors.Is(t.Err, kerr.ThrottlingQuotaExceeded):
				result.throttled = true
			case t.Err == nil, errors.Is(t.Err, kerr.TopicAlreadyExists), kerr.IsRetriable(t.Err):
			case c.canPass(t.Err, spec):
				result.passing = fmt.Errorf("create topic %s: %w (%s)", t.Topic, t.Err, t.ErrMessage)
			default:
				result.rejected[t.Topic] = spec.creationError(t)
			}
		}
	}
	if result.throttled && !dryRun {
		warnOfRefusedTopic(c.cl)
	}
	return result, nil
}

// requestCreation creates topics that have the same settings.
func (c *Topics) requestCreation(
	ctx context.Context, names []string, spec TopicSpec, dryRun bool,
) (kadm.CreateTopicResponses, error) {
	admin := kadm.NewClient(c.cl)
	admin.SetTimeoutMillis(int32(requestTimeoutAt(c.seeds).Milliseconds()))
	created := kadm.CreateTopicResponses{}
	settled := func(name string) bool { return !settingRejected(created[name].Err) }
	for _, configs := range spec.attempts() {
		answers, err := c.creator.create(ctx, admin, newTopics{ // no request without names
			names: names, partitions: spec.Partitions, replicas: spec.ReplicationFactor, configs: configs, dryRun: dryRun,
		})
		if err != nil {
			return nil, err
		}
		maps.Copy(created, answers)
		names = slices.DeleteFunc(slices.Clone(names), settled)
	}
	return created, nil
}

// attempts returns the settings to try, best first. A service may reject those that the file has not asked for, and
// that must not stop a table. check reports what the topic then lacks.
func (s TopicSpec) attempts() (list []map[string]*string) {
	configs := map[string]*string{}
	for key, value := range s.Config {
		configs[key] = &value
	}
	add := func() {
		if configs[UncleanElections] == nil {
			safe := maps.Clone(configs)
			safe[UncleanElections] = new("false")
			list = append(list, safe)
		}
		list = append(list, maps.Clone(configs))
	}
	add()
	if s.suppliedLag > 0 {
		configs[MaxCompactionLag] = new(strconv.FormatInt(max(s.suppliedLag, week.Milliseconds()), 10))
		add()
		delete(configs, MaxCompactionLag)
		add()
	}
	return list
}

func settingRejected(err error) bool {
	return errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.PolicyViolation) ||
		errors.Is(err, kerr.InvalidRequest)
}

// canPass reports whether an error that the protocol calls final may pass. The controller places no replica on a broker
// that is restarting, so it rejects a replication factor that the cluster normally satisfies.
func (c *Topics) canPass(err error, spec TopicSpec) bool {
	brokers := max(c.creator.seen.Load(), int64(len(c.cl.DiscoveredBrokers())))
	return errors.Is(err, kerr.UnknownServerError) ||
		errors.Is(err, kerr.InvalidReplicationFactor) && int64(spec.ReplicationFactor) <= brokers
}

func (c *Topics) noteReplicas(ps []kmsg.MetadataResponseTopicPartition) {
	if len(ps) > 0 && int64(len(ps[0].Replicas)) > c.creator.seen.Load() {
		c.creator.seen.Store(int64(len(ps[0].Replicas)))
	}
}

// chunks splits names into requests whose topics have the same settings.
func (s TopicSpec) chunks(names []string) (chunks [][]string) {
	alike := map[Content][]string{}
	for _, name := range names {
		if _, ok := s.override(name); ok {
			chunks = append(chunks, []string{name})
		} else {
			content := s.Content(name)
			alike[content] = append(alike[content], name)
		}
	}
	for _, content := range slices.Sorted(maps.Keys(alike)) {
		// With the topic's own record and UncleanElections.
		perTopic := 2 + max(int(s.Partitions), 1) + len(s.forContent(content).Config)
		size := min(topicsPerRequest, max(recordsPerRequest/perTopic, 1))
		chunks = slices.AppendSeq(chunks, slices.Chunk(alike[content], size))
	}
	return chunks
}

// topicError adds the next step to a broker's error.
func topicError(verb, name string, err error, message string) error {
	if errors.Is(err, kerr.InvalidTopicException) {
		return &router.TopicNameError{Name: name, Reason: "rejected by Kafka: " + cmp.Or(message, err.Error())}
	}
	if message != "" {
		err = fmt.Errorf("%w (%s)", err, message)
	}
	remedy := "check topics.partitions, topics.replication-factor, topics.config and topics.overrides, " +
		"or create the topic manually"
	if errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.ClusterAuthorizationFailed) {
		remedy = "the Kafka user needs the ACLs Describe, DescribeConfigs, Write and, to create topics, Create on it"
	}
	if kerr.IsRetriable(err) {
		return fmt.Errorf("%s topic %s: %w; %s", verb, name, err, remedy)
	}
	// A retry would fail the same way.
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("cannot %s topic %s", verb, name),
		Risk:   "its records cannot be delivered",
		Remedy: remedy,
		Err:    err,
	}
}

// Flags returns the settings as flags of kafka-topics.sh, each after a space.
func (s TopicSpec) Flags() string {
	var flags strings.Builder
	if s.Partitions > 0 {
		fmt.Fprintf(&flags, " --partitions %d", s.Partitions)
	}
	if s.ReplicationFactor > 0 {
		fmt.Fprintf(&flags, " --replication-factor %d", s.ReplicationFactor)
	}
	for _, k := range slices.Sorted(maps.Keys(s.Config)) {
		fmt.Fprintf(&flags, " --config %s", quoting.Shell(k+"="+s.Config[k]))
	}
	return flags.String()
}

// missingTopics returns a *router.AbsentTopicError.
func (c *Topics) missingTopics(names []string, spec TopicSpec) error {
	remedy := fmt.Sprintf("kafka-topics.sh --bootstrap-server HOST:PORT --create --topic %s%s",
		names[0], spec.For(names[0]).ByHand(len(c.cl.DiscoveredBrokers())).Flags())
	return &router.AbsentTopicError{Create: remedy, Refusal: advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("topics.create is false and these topics do not exist: %s", listTopics(names)),
		Risk: "their changes could not be delivered",
	}, "set topics.create: true, or run for each topic: "+problem.Run(remedy))}
}

// listTopics formats up to ten topic names for a message.
func listTopics(names []string) string { return wording.List(names, 10) }
