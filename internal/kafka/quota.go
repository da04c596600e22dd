package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// throttledFetch is a broker's answer to a consumer above its quota: no data, and the time to stay away.
type throttledFetch struct{ pause time.Duration }

func (e throttledFetch) Error() string {
	return fmt.Sprintf("a broker throttles this client for %s; check its quota consumer_byte_rate", e.pause)
}

// Unwrap makes the error retriable.
func (throttledFetch) Unwrap() error { return kerr.ThrottlingQuotaExceeded }

// throttleLog is a client hook that explains why reading or creating topics is slow.
type throttleLog struct {
	log       zerolog.Logger
	sometimes connect.Sometimes
	seen      Trouble
}

// throttleKey is where the context of an admin client has its *throttleLog.
type throttleKey struct{}

// throttledSince reports whether a broker has throttled an admin client after a time. The client then holds back the
// requests of all its users, most of which never see a throttled answer.
func throttledSince(cl *kgo.Client, since time.Time) bool {
	l, ok := cl.Context().Value(throttleKey{}).(*throttleLog)
	return ok && l.seen.Throttled(since)
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (l *throttleLog) OnBrokerThrottle(broker kgo.BrokerMetadata, pause time.Duration, after bool) {
	l.seen.OnBrokerThrottle(broker, pause, after)
	l.warn(pause)
}

// warnOfRefusedTopic logs that the quota has refused a topic. The hook can miss that: Kafka deducts the request's
// duration from the pause, so a slow answer has none.
func warnOfRefusedTopic(cl *kgo.Client) {
	if l, ok := cl.Context().Value(throttleKey{}).(*throttleLog); ok {
		l.warn(createRetryAfter)
	}
}

func (l *throttleLog) warn(pause time.Duration) {
	l.sometimes.Do(func() {
		l.log.Warn().Dur("pause_seconds", pause).Msg("a broker throttles this client, which continues more slowly; " +
			"check its quotas: controller_mutation_rate for new and deleted topics, consumer_byte_rate for reads")
	})
}

// NoPartitions makes a dry run of a topic's creation free. Kafka counts the partitions of a dry run that passes against
// the quota controller_mutation_rate. It rejects this number, but only after the ACL, the name and the settings.
const NoPartitions = 0

// tryCreate is a dry run of create. It costs one partition of the quota for each combination of settings, however many
// topics there are. The replication factor and a service's policy are tried for the first topic that passes. If the
// policy rejects a later name, or the number of partitions, Ensure reports that.
func (c *Topics) tryCreate(ctx context.Context, names []string, spec TopicSpec) (creation, error) {
	result := creation{rejected: map[string]error{}}
	for _, chunk := range spec.chunks(names) {
		doubtful, err := c.screen(ctx, chunk, spec.For(chunk[0]))
		if err != nil {
			return result, fmt.Errorf("create topics %s: %w", listTopics(chunk), err)
		}
		tried, err := c.create(ctx, doubtful, spec, true) // a rejection is free
		maps.Copy(result.rejected, tried.rejected)
		if result.passing = errors.Join(result.passing, tried.passing); err != nil {
			return result, err
		}
	}
	return result, nil
}

// screen returns those of the topics with the same settings that Kafka may reject.
func (c *Topics) screen(ctx context.Context, names []string, spec TopicSpec) (doubtful []string, _ error) {
	free := spec
	free.Partitions = NoPartitions
	answers, err := c.requestCreation(ctx, names, free, true)
	if err != nil {
		return nil, err
	}
	plausible := func(name string) bool { return errors.Is(answers[name].Err, kerr.InvalidPartitions) }
	if i := slices.IndexFunc(names, plausible); i >= 0 {
		if accepted, err := c.acceptsSettings(ctx, names[i], spec); !accepted {
			return names, err
		}
	}
	return slices.DeleteFunc(slices.Clone(names), plausible), nil
}

func (c *Topics) acceptsSettings(ctx context.Context, name string, spec TopicSpec) (bool, error) {
	if _, known := c.passed(spec); known {
		return true, nil
	}
	for _, partitions := range slices.Compact([]int32{1, spec.Partitions}) { // a policy may require several
		spec.Partitions = partitions
		answers, err := c.requestCreation(ctx, []string{name}, spec, true)
		if err != nil {
			return false, err
		}
		if err := answers[name].Err; err == nil || errors.Is(err, kerr.ThrottlingQuotaExceeded) { // which is tested last
			c.accepted.Store(spec.Flags(), answers[name])
			return true, nil
		}
	}
	return false, nil
}

// DryRun returns the brokers' answer when Check tried these settings. It is empty if no such topic has passed.
func (c *Topics) DryRun(spec TopicSpec) kadm.CreateTopicResponse {
	answer, _ := c.passed(spec)
	return answer
}

func (c *Topics) passed(spec TopicSpec) (kadm.CreateTopicResponse, bool) {
	for _, partitions := range []int32{1, spec.Partitions} {
		spec.Partitions = partitions
		if answer, ok := c.accepted.Load(spec.Flags()); ok {
			return answer.(kadm.CreateTopicResponse), true
		}
	}
	return kadm.CreateTopicResponse{}, false
}

// DeleteTopic deletes a topic, unless it is missing. It waits for the quota, which counts deleted partitions too.
func DeleteTopic(ctx context.Context, cl *Client, topic string) error {
	backoff := connect.Backoff{Initial: pollInterval, Max: time.Second} // the client adds the broker's pause
	for {
		_, err := kadm.NewClient(cl).DeleteTopic(ctx, topic)
		if errors.Is(err, kerr.UnknownTopicOrPartition) {
			return nil
		}
		if !errors.Is(err, kerr.ThrottlingQuotaExceeded) {
			return err
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}
