package kafka

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
)

// othersReaders is how many checkpoint topics EachOther reads concurrently. A fleet of shards has hundreds.
const othersReaders = 8

// EachOther calls handle, one call at a time, with the checkpoint of each other topic that has a default name. It skips
// what it may not read or cannot decode, because a connector needs no access to the topics of others. An error means
// that a later call may find more.
func (s *Store) EachOther(ctx context.Context, handle func(topic string, cp checkpoint.Checkpoint)) error {
	listing, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	topics, err := s.adm.ListTopics(listing)
	if err != nil {
		return fmt.Errorf("list the checkpoint topics of other connectors: %w", err)
	}
	var g errgroup.Group
	var mu sync.Mutex
	g.SetLimit(othersReaders)
	for _, name := range topics.Names() {
		if name == s.o.Topic || !strings.HasPrefix(name, defaultTopicPrefix) {
			continue
		}
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
			defer cancel()
			cp, found, err := NewStore(s.cl, StoreOptions{Topic: name}).Peek(ctx)
			if err != nil && (ctx.Err() != nil || kerr.IsRetriable(err) && !errors.Is(err, kerr.UnknownTopicOrPartition)) {
				return fmt.Errorf("read the checkpoint of another connector in %s: %w", name, err)
			}
			if err == nil && found {
				mu.Lock()
				defer mu.Unlock()
				handle(name, cp)
			}
			return nil
		})
	}
	return g.Wait()
}

// Producers returns the producer ids in the committed checkpoint. It is safe for concurrent use.
func (s *Store) Producers(ctx context.Context) ([]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	cp, _, err := NewStore(s.cl, s.o).Peek(ctx)
	return cp.Producers, err
}
