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
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// StoreOptions configures a Store.
type StoreOptions struct {
	// Topic is the checkpoint topic. It has a single partition, so that positions are totally ordered.
	Topic string
	// ReplicationFactor is used to create the topic. 0 or -1 means the broker's default, raised by creator.
	ReplicationFactor int16
	// MinInsyncReplicas is used to create the topic. 0 means the broker's default, raised by creator.
	MinInsyncReplicas int
	// StableTimeout limits the wait for open transactions above the last stable offset. 0 means
	// DefaultStableTimeout.
	StableTimeout time.Duration
}

// DefaultStableTimeout is long enough for a broker to write a fenced transaction's abort markers, even during a
// leader change.
const DefaultStableTimeout = 15 * time.Second

// The delay between attempts, and the timeouts for one attempt and for all of them. The leader is looked up again
// after a failed attempt.
const (
	pollInterval   = 50 * time.Millisecond
	attemptTimeout = 5 * time.Second
	leaderTimeout  = 30 * time.Second
)

// ErrOpenTransaction means that a transaction is still open after fencing. In the checkpoint topic, another producer's
// could still commit, so no checkpoint is read. The error may clear when that transaction times out. A wait for a
// transaction that Kafka may have left open matches it too, with a text of its own.
var ErrOpenTransaction = errors.New("a transaction of another producer is open in the checkpoint topic")

// Store reads the checkpoint topic, and writes requests and slot creation records. Checkpoints are written by
// Producer.Deliver. The caller owns the client (see NewAdminClient). A Store is not safe for concurrent use.
type Store struct {
	cl  *kgo.Client
	adm *kadm.Client
	o   StoreOptions

	creator creator

	// The last known leader of partition 0 (-1 if unknown), its epoch, and the topic id. A broker that has lost the
	// leadership still answers requests without an epoch, from its old log (KIP-320).
	leader int32
	epoch  int32
	id     [16]byte

	peeked       recordIdentity // of the position that the last Peek returned; zero if none
	loaded       *kgo.Record    // the position that the last Load returned
	decompressor kgo.Decompressor
	stats        stats

	mirrored bool // the result of isMirrored for the last position that was decoded
}

// stats counts reads, so that tests can check that little of the log is read.
type stats struct {
	fetches int
	bytes   int
}

// NewStore returns a Store that uses cl. It sends no request.
func NewStore(cl *kgo.Client, o StoreOptions) *Store {
	o.ReplicationFactor = cmp.Or(o.ReplicationFactor, -1)
	o.StableTimeout = cmp.Or(o.StableTimeout, DefaultStableTimeout)
	return &Store{cl: cl, adm: kadm.NewClient(cl), o: o, leader: -1, decompressor: kgo.DefaultDecompressor()}
}

// Client returns the client that s uses.
func (s *Store) Client() *Client { return s.cl }

// EnsureTopic creates the checkpoint topic if it is missing, and waits for its leader. It never alters an existing
// topic. It returns a *checkpoint.Refusal if retention could empty the topic, or if a new one has several partitions.
func (s *Store) EnsureTopic(ctx context.Context) error { return s.ensureTopic(ctx, false) }

// CheckTopic is a dry run of EnsureTopic.
func (s *Store) CheckTopic(ctx context.Context) error { return s.ensureTopic(ctx, true) }

func (s *Store) ensureTopic(ctx context.Context, dryRun bool) error {
	exists, err := s.Exists(ctx)
	if err != nil {
		return err
	}
	if !exists {
		if err := s.create(ctx, dryRun); err != nil || dryRun {
			return err
		}
	}
	return s.verifyTopic(ctx)
}

// verifyTopic refuses a topic that cannot hold the checkpoint.
func (s *Store) verifyTopic(ctx context.Context) error {
	t, err := s.awaitLeader(ctx)
	if err != nil {
		return err
	}
	n, hasGrown := len(t.Partitions), false
	if n != 1 { // partitions that were added after the first checkpoint stay empty
		if _, hasGrown, err = s.Peek(ctx); err != nil {
			return err
		}
		mappings, err := s.LoadMappings(ctx) // a connector that polls has no checkpoint
		if err != nil {
			return err
		}
		hasGrown = hasGrown || mappings != nil
	}
	if n != 1 && !hasGrown {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("checkpoint topic %s has %d partitions", s.o.Topic, n),
			Risk:   "positions in several partitions have no order, and a restart could load an old one",
			Remedy: "set kafka.checkpoint-topic to a dedicated topic; walrelay creates it with one partition",
		}
	}
	if err := s.verifyRecords(ctx); err != nil { // first, because the advice to compact would harm a data topic
		return err
	}
	return untilKnown(ctx, func() error { return s.checkCompacted(ctx) })
}

// maxMessageBytes is the limit for a new checkpoint topic. The state record for 20,000 tables is about 4 MB, and
// larger during their snapshot.
const maxMessageBytes = 16 << 20

// create creates the topic. It is not an error if another instance creates it first.
func (s *Store) create(ctx context.Context, dryRun bool) error {
	// Use small segments, because only closed ones are compacted. At hundreds of positions per second, one fills in
	// a few minutes. The low ratio starts compaction once a tenth of the log is dirty. But an outage should not close a
	// segment: compaction would remove the aborted checkpoint of a split transaction.
	configs := map[string]*string{
		"cleanup.policy":            kadm.StringPtr("compact"),
		"segment.bytes":             kadm.StringPtr(strconv.Itoa(64 << 20)),
		"segment.ms":                kadm.StringPtr(strconv.Itoa(int(7 * 24 * time.Hour / time.Millisecond))),
		"min.cleanable.dirty.ratio": kadm.StringPtr("0.1"),
		"max.message.bytes":         kadm.StringPtr(strconv.Itoa(maxMessageBytes)),
		UncleanElections:            kadm.StringPtr("false"),
	}
	if s.o.MinInsyncReplicas > 0 {
		configs[minInsyncReplicas] = kadm.StringPtr(strconv.Itoa(s.o.MinInsyncReplicas))
	}
	var err error
	rejectedWithout := func(keys ...string) bool {
		configs := maps.Clone(configs)
		for _, key := range keys {
			delete(configs, key)
		}
		created, failed := s.creator.create(ctx, s.adm, newTopics{
			names: []string{s.o.Topic}, partitions: 1, replicas: s.o.ReplicationFactor, configs: configs, dryRun: dryRun,
		})
		r := created[s.o.Topic]
		if err = cmp.Or(failed, r.Err); err != nil && r.ErrMessage != "" {
			err = fmt.Errorf("%w (%s)", err, r.ErrMessage)
		}
		return settingRejected(err)
	}
	// Hosted clusters cap max.message.bytes. Their default is enough for thousands of tables. If the state record
	// outgrows it, the error names the setting. Some do not allow elections or compaction to be tuned either.
	const size = "max.message.bytes"
	if rejectedWithout() && rejectedWithout(size) && rejectedWithout(UncleanElections) &&
		rejectedWithout(size, UncleanElections) &&
		rejectedWithout(size, UncleanElections, "segment.bytes", "segment.ms", "min.cleanable.dirty.ratio") {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("cannot create checkpoint topic %s with cleanup.policy=compact", s.o.Topic),
			Err:  err,
			Risk: "without compaction, retention would delete the position",
			Remedy: "check topics.replication-factor and min.insync.replicas against the service's rules, or " +
				otherService,
		}
	}
	if errors.Is(err, kerr.ThrottlingQuotaExceeded) { // Kafka tests its quota for new partitions last
		if dryRun {
			return nil
		}
		if err := connect.Sleep(ctx, time.Second); err != nil { // the client adds the pause that the broker asks for
			return err
		}
		return s.create(ctx, false)
	}
	if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return fmt.Errorf("create checkpoint topic %s: %w (the user needs the ACL Create on it, "+
		"and topics.replication-factor must not exceed the number of brokers; "+
		"or create it manually with 1 partition, cleanup.policy=compact and max.message.bytes=%d)",
		s.o.Topic, err, maxMessageBytes)
}

// checkCompacted requires cleanup.policy=compact. With compact,delete, retention would remove the position of a
// connector that was stopped for a week.
func (s *Store) checkCompacted(ctx context.Context) error {
	var rc kadm.ResourceConfig
	rcs, err := s.adm.DescribeTopicConfigs(ctx, s.o.Topic)
	if err == nil {
		rc, err = rcs.On(s.o.Topic, nil)
	}
	i := slices.IndexFunc(rc.Configs, func(c kadm.Config) bool { return c.Key == cleanupPolicy })
	if err = cmp.Or(err, rc.Err); err != nil || i < 0 {
		return fmt.Errorf("read configuration of checkpoint topic %s: %w (the user needs the ACL DescribeConfigs on it)",
			s.o.Topic, cmp.Or(err, errors.New("cleanup.policy is missing from the response")))
	}
	if policy := rc.Configs[i].MaybeValue(); strings.TrimSpace(policy) != "compact" {
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("checkpoint topic %s has cleanup.policy=%s", s.o.Topic, policy),
			Risk: "retention would delete the position, and a restart would not know what was delivered",
		}, "run: "+problem.Run("kafka-configs.sh --bootstrap-server HOST:PORT --alter --entity-type topics "+
			"--entity-name "+s.o.Topic+" --add-config cleanup.policy=compact"))
	}
	return nil
}

// topic fetches the topic's current metadata. A missing topic or leader is not an error here; see ErrorCode.
func (s *Store) topic(ctx context.Context) (*kmsg.MetadataResponseTopic, error) {
	topics, err := fetchMetadata(ctx, s.cl, []string{s.o.Topic})
	if err != nil {
		return nil, err
	}
	t := &topics[0]
	if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !kerr.IsRetriable(err) {
		return nil, fmt.Errorf("look up checkpoint topic %s: %w (check its name and the ACL Describe on it)",
			s.o.Topic, err)
	}
	return t, nil
}

// awaitLeader waits until partition 0 has a leader, and remembers it.
func (s *Store) awaitLeader(ctx context.Context) (*kmsg.MetadataResponseTopic, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, leaderTimeout,
		fmt.Errorf("checkpoint topic %s has no leader after %s: check the brokers, and that the topic exists",
			s.o.Topic, leaderTimeout))
	defer cancel()
	for {
		t, err := s.topic(ctx)
		if err != nil {
			return nil, err
		}
		for _, p := range t.Partitions {
			stale := t.TopicID != [16]byte{} && t.TopicID == s.id && p.LeaderEpoch < s.epoch
			if t.ErrorCode == 0 && p.Partition == 0 && p.ErrorCode == 0 && p.Leader >= 0 && !stale {
				s.leader, s.epoch, s.id = p.Leader, p.LeaderEpoch, t.TopicID
				return t, nil
			}
		}
		if err := connect.Sleep(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}
