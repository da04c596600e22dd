package kafka

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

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
	topics, err := ListAll(listing, s.cl)
	if err != nil {
		return fmt.Errorf("find the checkpoint topics of other connectors: %w", err)
	}
	var g errgroup.Group
	var mu sync.Mutex
	g.SetLimit(othersReaders)
	for _, name := range topics.Names() {
		if name == s.o.Topic || !strings.HasPrefix(name, defaultTopicPrefix) {
			continue
		}
		g.Go(func() error {
			cp, found, err := NewStore(s.cl, StoreOptions{Topic: name}).peekWithin(ctx, attemptTimeout)
			if mayPass(err) {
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
	cp, _, err := NewStore(s.cl, s.o).peekWithin(ctx, attemptTimeout)
	return cp.Producers, err
}

var errTooSlow = errors.New("the checkpoint was not read in time")

// peekWithin is Peek with a timeout, which is lifted if a quota is what takes the time. A repair that asks has used up
// the quota itself, and would otherwise fail at the same point each time.
func (s *Store) peekWithin(ctx context.Context, timeout time.Duration) (checkpoint.Checkpoint, bool, error) {
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cp, found, err := s.Peek(limited)
	if err == nil || limited.Err() == nil {
		return cp, found, err
	}
	if throttledSince(s.cl, began) {
		if cp, found, err = s.Peek(ctx); err == nil {
			return cp, found, nil
		}
	}
	return cp, found, fmt.Errorf("%w: %w", errTooSlow, err)
}

// mayPass reports whether a later attempt may read a checkpoint that peekWithin could not.
func mayPass(err error) bool {
	if errors.Is(err, errTooSlow) {
		return true
	}
	return kerr.IsRetriable(err) && !errors.Is(err, kerr.UnknownTopicOrPartition)
}
