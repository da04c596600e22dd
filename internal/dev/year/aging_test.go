//go:build year

package year

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// agingBroker has Kafka's defaults, with shorter times.
func agingBroker() (options []harness.KafkaOption) {
	for name, value := range map[string]int64{
		"log.retention.ms":                week.Milliseconds(),
		"log.roll.ms":                     week.Milliseconds(),
		"log.cleaner.delete.retention.ms": week.Milliseconds() / 7,
		"log.retention.check.interval.ms": 1000,
		"log.initial.task.delay.ms":       1000,
		"log.cleaner.backoff.ms":          1000,
		"log.cleaner.dedupe.buffer.size":  2 << 20, // the cleaner clears it for each partition
	} {
		options = append(options, harness.BrokerSetting(name, fmt.Sprint(value)))
	}
	return options
}

// age waits until Kafka itself has removed events by retention, and changes of documents by compaction.
func (s *shop) age() {
	timeout := 2**week + harness.DefaultTimeout
	harness.WaitFor(s.t, "retention to remove events", timeout, func() (bool, error) {
		return s.expired(eventTopic("order")) > 0, nil
	})
	topic := s.topic("documents")
	var removed []*kgo.Record
	compacted := eventually(func() bool {
		sent := s.consumer.changesOf(topic)
		left := s.readAnew(topic)
		removed = slices.DeleteFunc(sent, func(r *kgo.Record) bool {
			return slices.ContainsFunc(left, func(l *kgo.Record) bool {
				return l.Partition == r.Partition && l.Offset == r.Offset
			})
		})
		return len(removed) > 0
	})
	if slices.ContainsFunc(removed, func(r *kgo.Record) bool { return time.Since(r.Timestamp) < *week }) {
		s.t.Errorf("%s has lost a change that is younger than a week", topic)
	}
	if !compacted || s.expired(topic) > 0 {
		s.t.Errorf("%s is not compacted: %d changes are gone, and %d offsets have expired",
			topic, len(removed), s.expired(topic))
		return
	}
	s.t.Logf("retention has removed %d offsets of events, and compaction %d changes of documents",
		s.expired(eventTopic("order")), len(removed))
}

// expired returns how many offsets retention has removed. Compaction does not move the start of a partition.
func (s *shop) expired(topic string) (n int64) {
	starts, err := s.kafka.ListStartOffsets(s.t.Context(), topic)
	must(s.t, err)
	starts.Each(func(o kadm.ListedOffset) { n += max(o.Offset, 0) })
	return n
}
