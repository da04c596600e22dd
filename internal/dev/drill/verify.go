//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// verify stops the load and checks that each order has exactly one change and one event, and no clear address.
// After a lost slot, a row that was read may stand for its change.
func (s *site) verify() (report string, err error) {
	s.stopSales()
	if err := s.await(time.Minute, func() error {
		return s.holds(s.primary(), "count(*) = 0 FROM outbox WHERE published_at IS NULL")
	}); err != nil {
		return "", err
	}
	rows, err := s.query(s.primary(), "SELECT id FROM orders")
	if err != nil {
		return "", err
	}
	read := map[string]bool{}
	counts, leaked, err := s.consume(read)
	if err != nil {
		return "", err
	}
	ids, lost, doubled := strings.Fields(rows), 0, 0
	for _, id := range ids {
		for _, key := range []string{`shop.public.orders {"id":` + id + "}", "shop.events " + id} {
			if s.slotsLost && read[key] {
				counts[key] = max(counts[key], 1)
			}
			lost, doubled = lost+max(1-counts[key], 0), doubled+max(counts[key]-1, 0)
			delete(counts, key)
		}
	}
	report = fmt.Sprintf("%d orders, each with an event: %d lost, %d doubled, %d unexpected, %d unmasked\n",
		len(ids), lost, doubled, len(counts), leaked)
	if lost+doubled+len(counts)+leaked > 0 {
		err = errors.New(report)
	}
	return report, err
}

// consume counts committed records by topic and key, until none arrives for a while. Snapshot rows repeat changes on
// purpose, so it only adds them to read.
func (s *site) consume(read map[string]bool) (counts map[string]int, leaked int, err error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.kafka.Brokers()...), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeTopics("shop.public.orders", "shop.events"))
	if err != nil {
		return nil, 0, err
	}
	defer client.Close()
	for counts = map[string]int{}; err == nil; {
		ctx, cancel := context.WithTimeout(s.ctx, 15*time.Second)
		fetches := client.PollFetches(ctx)
		cancel()
		for r := range fetches.RecordsAll() {
			if leaked += bytes.Count(r.Value, []byte("@example.org")); !bytes.Contains(r.Value, []byte(`"op":"r"`)) {
				counts[r.Topic+" "+string(r.Key)]++
			} else {
				read[r.Topic+" "+string(r.Key)] = true
			}
		}
		if err = fetches.Err(); errors.Is(err, context.DeadlineExceeded) {
			return counts, leaked, nil
		}
	}
	return nil, 0, fmt.Errorf("read the topics: %w", err)
}
