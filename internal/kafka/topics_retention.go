package kafka

import (
	"context"
	"fmt"
	"maps"
	"math"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

const retentionMillis = "retention.ms"

// KeptSince returns the time of the oldest record that a topic's retention would still hold, or zero if it has no limit
// in time. spec describes a topic that is missing. If the brokers show no setting, Kafka's default of a week applies.
func (c *Topics) KeptSince(ctx context.Context, name string, spec TopicSpec) (time.Time, error) {
	settings, err := ReadSettings(ctx, c.cl, []string{name}, retentionMillis, cleanupPolicy)
	if err != nil {
		return time.Time{}, err
	}
	config, exists := settings[name]
	if !exists {
		if config, err = c.futureSettings(ctx, name, spec); err != nil {
			return time.Time{}, err
		}
	}
	millis := week.Milliseconds()
	if text := config[retentionMillis]; text != "" {
		if millis, err = strconv.ParseInt(text, 10, 64); err != nil {
			return time.Time{}, fmt.Errorf("read %s of topic %s: %w", retentionMillis, name, err)
		}
	}
	isUnlimited := millis < 0 || millis > math.MaxInt64/int64(time.Millisecond)
	if isUnlimited || PolicyOf(config).KeepsKeys() {
		return time.Time{}, nil
	}
	return c.now().Add(-time.Duration(millis) * time.Millisecond), nil
}

// futureSettings returns the settings that a missing topic would get. The answer to a dry run has the brokers' defaults.
func (c *Topics) futureSettings(ctx context.Context, name string, spec TopicSpec) (map[string]string, error) {
	config, flags := map[string]string{}, spec.For(name).Flags()
	if _, tried := c.accepted.Load(flags); !tried && spec.Create {
		if _, err := c.create(ctx, []string{name}, spec, true); err != nil {
			return nil, err
		}
	}
	if answer, passed := c.accepted.Load(flags); passed {
		for key, setting := range answer.(kadm.CreateTopicResponse).Configs {
			config[key] = setting.MaybeValue()
		}
	}
	maps.Copy(config, spec.For(name).Config)
	return config, nil
}
