package demo

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

// commitTimes is the number of recent commit times that the consumer keeps. Outbox events have none and use that of
// their transaction.
const commitTimes = 1024

// rememberedRows limits the rows that the consumer keeps to show what an update has changed.
const rememberedRows = 10_000

// consumer reads the demo's topics with read_committed, and checks and prints each record. It runs in one
// goroutine; others may read stats.
type consumer struct {
	client  *kgo.Client
	prefix  string // of the tables' topics
	checker *Checker
	ledger  *Ledger
	stats   *Stats
	screen  *Screen
	now     func() time.Time
	times   map[checkpoint.LSN]time.Time
	order   []checkpoint.LSN      // the keys of times, oldest first
	rows    map[[2]string][]Field // the last version of recent rows, by topic and key
	// arrived is signaled after each batch.
	arrived chan struct{}

	mu         sync.Mutex
	nextOffset map[partition]int64 // the offset after the last processed record
	// See tamper.go.
	intact    []*kgo.Record   // the last record of each customer, oldest first
	damaged   map[string]bool // by key
	forgeries int
}

// newConsumer returns a consumer of all event topics and all topics that start with prefix and a dot, including
// those created later. The caller closes its client.
func newConsumer(brokers []string, prefix string, ledger *Ledger, screen *Screen) (*consumer, error) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...),
		kgo.ClientID("walrelay-demo-consumer"),
		kgo.ConsumeRegex(),
		kgo.ConsumeTopics("^"+regexp.QuoteMeta(prefix+"."), "^"+regexp.QuoteMeta(eventTopicPrefix)),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		// Transaction markers occupy offsets, so they are needed to detect the end of a partition.
		kgo.KeepControlRecords(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), // for forged records
		// Discover new topics (for a table created in psql) within a second.
		kgo.MetadataMaxAge(time.Second), kgo.MetadataMinAge(100*time.Millisecond),
	)
	if err != nil {
		return nil, fmt.Errorf("open the consumer: %w", err)
	}
	return &consumer{
		client: client, prefix: prefix + ".", checker: NewChecker(), ledger: ledger, stats: &Stats{}, screen: screen,
		now: time.Now, times: map[checkpoint.LSN]time.Time{}, arrived: make(chan struct{}, 1),
		nextOffset: map[partition]int64{}, damaged: map[string]bool{}, rows: map[[2]string][]Field{},
	}, nil
}

// run consumes until ctx is done and then returns nil.
func (c *consumer) run(ctx context.Context) error {
	for {
		fetches := c.client.PollFetches(ctx)
		if ctx.Err() != nil || fetches.IsClientClosed() {
			return nil
		}
		var errs []error
		fetches.EachError(func(topic string, p int32, err error) {
			errs = append(errs, fmt.Errorf("read %s/%d: %w", topic, p, err))
		})
		if err := errors.Join(errs...); err != nil {
			return err
		}
		c.process(fetches.Records())
	}
}

// process checks and prints a batch.
func (c *consumer) process(records []*kgo.Record) {
	now := c.now()
	batch := make([]*Event, 0, len(records))
	for _, r := range records {
		if r.Attrs.IsControl() {
			continue // a transaction marker only advances nextOffset
		}
		if c.followTampering(r) {
			continue
		}
		e, err := ParseRecord(r, now)
		if err != nil {
			c.stats.observeForeign()
			c.screen.Warn(err.Error())
			continue
		}
		if !e.Committed.IsZero() {
			c.rememberTime(e.CommitLSN, e.Committed)
		}
		batch = append(batch, &e)
	}
	// Check in partition order, which the checker needs. Then print in source order, which is easier to read.
	verdicts := make(map[*Event]string, len(batch))
	for _, e := range batch {
		if e.Committed.IsZero() {
			e.Committed = c.times[e.CommitLSN]
		}
		problem, repeat := c.checker.Observe(e)
		if !repeat {
			problem = strings.Trim(problem+"; "+c.ledger.Arrive(e), "; ")
		}
		verdicts[e] = problem
		c.stats.observe(e, c.checker.Verdict())
	}
	slices.SortStableFunc(batch, func(a, b *Event) int { return strings.Compare(a.Position, b.Position) })
	for _, e := range batch {
		c.recallBefore(e)
		c.screen.Event(e, verdicts[e])
	}
	c.advance(records)
	select {
	case c.arrived <- struct{}{}:
	default: // one signal is enough
	}
}

// recallBefore gives a change the row that it replaces. PostgreSQL sends that only with REPLICA IDENTITY FULL, which
// would keep old values in a compacted topic for good.
func (c *consumer) recallBefore(e *Event) {
	at := [2]string{e.Topic, e.Key}
	if last, known := c.rows[at]; known {
		e.Before = last
	}
	delete(c.rows, at)
	if len(c.rows) >= rememberedRows {
		clear(c.rows)
	}
	if e.After != nil && e.Key != "" {
		c.rows[at] = e.After
	}
}

func (c *consumer) rememberTime(commit checkpoint.LSN, t time.Time) {
	if _, ok := c.times[commit]; ok {
		return
	}
	c.times[commit] = t
	if c.order = append(c.order, commit); len(c.order) > commitTimes {
		delete(c.times, c.order[0])
		c.order = c.order[1:]
	}
}

func (c *consumer) advance(records []*kgo.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range records {
		c.nextOffset[partition{r.Topic, r.Partition}] = r.Offset + 1
	}
}

// drain waits until all records now in the topics are processed. The connector must have exited, because drain
// waits for open transactions. ended is closed when the consumer stops.
func (c *consumer) drain(ctx context.Context, ended <-chan struct{}) error {
	ends, err := kadm.NewClient(c.client).ListEndOffsets(ctx)
	if err != nil {
		return fmt.Errorf("list end offsets: %w", err)
	}
	for !c.reached(ends) {
		select {
		case <-ctx.Done():
			return fmt.Errorf("read the topics to their end: %w", context.Cause(ctx))
		case <-ended:
			return nil // run reports the cause
		case <-c.arrived:
		}
	}
	return nil
}

func (c *consumer) reached(ends kadm.ListedOffsets) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := true
	ends.Each(func(o kadm.ListedOffset) {
		if strings.HasPrefix(o.Topic, c.prefix) || strings.HasPrefix(o.Topic, eventTopicPrefix) {
			all = all && c.nextOffset[partition{o.Topic, o.Partition}] >= o.Offset
		}
	})
	return all
}
