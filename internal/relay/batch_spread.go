package relay

import (
	"time"

	"github.com/walrelay/walrelay/internal/kafka"
)

// Each partition of a Kafka transaction costs the broker a record batch, a verification and a marker, however few
// records it gets. So a backlog over many partitions is sent in fewer and larger transactions.
const (
	// spreadRecordFactor limits the growth of batch.max-records. An event with its headers needs about 1 KB of memory
	// that batch.max-bytes does not count.
	spreadRecordFactor = 3
	// spreadGap is how long a backlog may pause, as while the server decodes its next part, before batches shrink.
	spreadGap = 10 * time.Second
	// spreadFillTime is how long an enlarged batch may fill, while the stream is at least that far behind anyway.
	spreadFillTime = time.Second
	// spreadPause follows an enlarged batch that failed. The broker may have a limit on requests that it does not report.
	spreadPause = time.Hour
)

// spread describes a committed batch.
type spread struct {
	bytes, records, partitions int
}

// observeSpread decides by which factor the next batches may exceed the default limits. It grows with the
// partitions, because a larger batch than they need only takes memory.
func (s *batchSizer) observeSpread(batch spread, began, ended time.Time, err error) {
	factor, took := max(s.spreadFactor.Load(), 1), ended.Sub(began)
	backlog := batch.bytes >= s.configured.Bytes/8 || batch.records >= s.configured.Records/8
	wide := backlog && batch.partitions >= kafka.ManyPartitions
	if wide {
		s.lastWide = ended
	}
	if err != nil && factor > 1 {
		s.spreadPausedUntil = ended.Add(spreadPause)
	}
	switch {
	case !s.mayGrow, err != nil, s.bytes.Load() > 0, ended.Before(s.spreadPausedUntil):
		factor = 1
	case ended.Sub(s.lastWide) > spreadGap:
		factor = 1
	case s.throttled(ended.Add(-s.timeout)), took > s.timeout/4: // the bandwidth is the limit, not the partitions
		factor = 1
	case wide && s.farFromTimeout(batch.bytes, took):
		factor = max(factor, min(1+int64(batch.partitions/kafka.ManyPartitions), kafka.MaxBatchFactor))
	}
	s.spreadFactor.Store(factor)
}

// farFromTimeout reports whether an enlarged batch would take at most a quarter of the timeout, at the
// speed of the last delivery.
func (s *batchSizer) farFromTimeout(bytes int, took time.Duration) bool {
	expected := took.Seconds() * kafka.MaxBatchFactor * float64(s.configured.Bytes) / float64(max(bytes, 1))
	return expected <= s.timeout.Seconds()/4
}

// backlogFillTime returns how long a batch may wait to become full during a backlog, or 0 if max-delay decides.
func (s *batchSizer) backlogFillTime() time.Duration {
	if s == nil || s.spreadFactor.Load() <= 1 {
		return 0
	}
	return spreadFillTime
}
