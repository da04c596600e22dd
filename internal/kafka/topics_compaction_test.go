package kafka

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestCompactAfterDependsOnTheContentAndYieldsToTheFile(t *testing.T) {
	const compacted = "cleanup.policy=compact delete.retention.ms=1000 "
	for _, tt := range []struct {
		content       Content
		setting, want string
	}{
		{KeyedRows, "segment.ms=5", compacted + "min.compaction.lag.ms=1000 segment.ms=5"},
		{KeyedRows, "cleanup.policy=compact", compacted + "min.compaction.lag.ms=1000"},
		{KeyedRows, "min.compaction.lag.ms=0", compacted + "min.compaction.lag.ms=0"},
		{KeyedRows, "max.compaction.lag.ms=7", compacted + "max.compaction.lag.ms=7 min.compaction.lag.ms=7"},
		{KeyedRows, "cleanup.policy=delete", "cleanup.policy=delete"},
		{KeylessRows, "cleanup.policy=compact", "cleanup.policy=delete"},
		{KeylessRows, "segment.ms=5", "segment.ms=5"},
		{MixedRows, "segment.ms=5", "segment.ms=5"},
		{NoKnownRows, "segment.ms=5", "segment.ms=5"},
	} {
		key, value, _ := strings.Cut(tt.setting, "=")
		spec := TopicSpec{
			CompactAfter: time.Second, ContentOf: func(string) Content { return tt.content },
			Overrides: map[string]TopicSpec{"t": {Config: map[string]string{key: value}}},
		}
		if got := strings.NewReplacer(" --config", "", "'", "").Replace(spec.For("t").Flags()); got != " "+tt.want {
			t.Errorf("content %d with %s: %s, want %s", tt.content, tt.setting, got, tt.want)
		}
	}
}

func TestARejectedSettingNamesTheKeyThatSuppliedIt(t *testing.T) {
	rejected := kadm.CreateTopicResponse{Topic: "t", Err: kerr.PolicyViolation, ErrMessage: "not in this plan"}
	for _, keyed := range []bool{true, false} {
		text := TopicSpec{CompactAfter: time.Hour}.WithFirstRow("t", keyed).For("t").creationError(rejected).Error()
		if !strings.Contains(text, rejected.ErrMessage) || strings.Contains(text, "topics.compact-after: 0s") != keyed {
			t.Errorf("keyed %t: %s", keyed, text)
		}
	}
}
