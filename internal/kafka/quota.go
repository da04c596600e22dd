package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"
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
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (l *throttleLog) OnBrokerThrottle(_ kgo.BrokerMetadata, pause time.Duration, _ bool) {
	l.sometimes.Do(func() {
		l.log.Warn().Dur("pause_seconds", pause).Msg("a broker throttles this client, which continues more slowly; " +
			"check its quotas: controller_mutation_rate for new topics, consumer_byte_rate for reads")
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
	key := spec.Flags()
	if _, known := c.accepted.Load(key); known {
		return true, nil
	}
	for _, partitions := range slices.Compact([]int32{1, spec.Partitions}) { // a policy may require several
		spec.Partitions = partitions
		answers, err := c.requestCreation(ctx, []string{name}, spec, true)
		if err != nil {
			return false, err
		}
		if err := answers[name].Err; err == nil || errors.Is(err, kerr.ThrottlingQuotaExceeded) { // which is tested last
			c.accepted.Store(key, true)
			return true, nil
		}
	}
	return false, nil
}
