package kafka

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

// A read-only command must not wait for a topic that is never created.
func TestPeekKnowsAtOnceThatATopicIsMissing(t *testing.T) {
	eachCluster(t, func(t *testing.T, c cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), leaderTimeout/2)
		defer cancel()
		start := time.Now()
		s := NewStore(c.client(t), StoreOptions{Topic: "_walrelay.nowhere"})
		if cp, found, err := s.Peek(ctx); err != nil || found || !cp.IsZero() {
			t.Errorf("after %s: %v, found %t, %v", time.Since(start), cp, found, err)
		}
		if topic, err := s.topic(ctx); err != nil || len(topic.Partitions) > 0 {
			t.Errorf("looking made the topic: %v, %v", topic, err)
		}
	})
}

func TestLoadAfterPeekDecodesOnlyANewerCheckpoint(t *testing.T) {
	eachCluster(t, func(t *testing.T, c cluster) {
		s := c.store(t)
		w := c.writer(t, s, checkpoint.Checkpoint{})
		load := func(peeked checkpoint.Checkpoint) checkpoint.Checkpoint {
			t.Helper()
			got, found, err := s.LoadAfterPeek(t.Context(), peeked)
			if err != nil || !found {
				t.Fatalf("found %t, %v", found, err)
			}
			return got
		}
		none, _, err := s.Peek(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		first := w.deliver(t, kgo.TryCommit)
		if got := load(none); got.Position != first.Position {
			t.Fatalf("after a Peek of an empty topic: loaded %s, want %s", got.Position, first.Position)
		}

		peeked, _, err := s.Peek(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		peeked.SlotSnapshot = "not decoded again"
		w.deliver(t, kgo.TryAbort)
		if got := load(peeked); got.Position != first.Position || got.SlotSnapshot != peeked.SlotSnapshot {
			t.Errorf("after an abort: loaded %+v, want %+v", got, peeked)
		}
		newer := w.deliver(t, kgo.TryCommit)
		if got := load(peeked); got.Position != newer.Position {
			t.Errorf("after a commit: loaded %s, want %s", got.Position, newer.Position)
		}
	})
}
