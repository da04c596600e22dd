package kafka

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The header of a position record. See checkpoint/FORMAT.md, "The stamp".
const (
	stampHeader = "stamp"
	stampFormat = "producer=%d time=%d records=%d completes=%t"
)

// stamp says which records belong to a transaction. Without transaction version 2, their epoch does not.
type stamp struct {
	producer  int64
	millis    int64 // the timestamp of each record outside the checkpoint topic
	records   int   // how many those are
	completes bool  // they are the aborted part of a split transaction
}

// nextTimestamp returns the timestamp for a transaction's records. No two transactions of a Producer share one.
func (p *Producer) nextTimestamp() time.Time {
	p.stamped = max(time.Now().UnixMilli(), p.stamped+1)
	return time.UnixMilli(p.stamped)
}

func (s stamp) headers() []kgo.RecordHeader {
	value := fmt.Appendf(nil, stampFormat, s.producer, s.millis, s.records, s.completes)
	return []kgo.RecordHeader{{Key: stampHeader, Value: value}}
}

// stampOf reports false for the position record of an older release, and for a mirror's copy.
func stampOf(r *kgo.Record) (s stamp, ok bool) {
	for _, h := range r.Headers {
		if h.Key == stampHeader {
			_, err := fmt.Sscanf(string(h.Value), stampFormat, &s.producer, &s.millis, &s.records, &s.completes)
			return s, err == nil && r.Attrs.IsTransactional() && s.producer == r.ProducerID
		}
	}
	return s, false
}
