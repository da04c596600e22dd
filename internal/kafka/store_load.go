package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

// The log is read backwards in growing windows. The first covers a position and its marker, which is nearly always
// enough. A larger one would also fetch old state records, which can have megabytes. The growth limits the number of
// fetches if the log ends in aborted or unrelated records.
const (
	firstWindow = 2
	growth      = 8
)

// Load returns the newest committed checkpoint. found is false if there is none. It reads backwards from the end,
// so its duration does not depend on the length of the log.
//
// Invariant 3 (fence, then read): the caller has already initialised its transactional id, so no older instance can
// commit later. Load waits for open transactions to end, and returns ErrOpenTransaction if one stays open.
func (s *Store) Load(ctx context.Context) (c checkpoint.Checkpoint, found bool, err error) {
	return s.load(ctx, nil)
}

// LoadAfterPeek is like Load. peeked must be the unmodified result of this Store's last Peek. If that is still the
// newest checkpoint, it is returned, because decoding one with thousands of tables is slow.
func (s *Store) LoadAfterPeek(
	ctx context.Context, peeked checkpoint.Checkpoint,
) (c checkpoint.Checkpoint, found bool, err error) {
	return s.load(ctx, &peeked)
}

func (s *Store) load(
	ctx context.Context, peeked *checkpoint.Checkpoint,
) (c checkpoint.Checkpoint, found bool, err error) {
	s.leader = -1 // a standby instance may have looked it up days ago
	for range 3 {
		// Compaction or an operator can advance the log start offset between listing and reading.
		if c, found, err = s.loadOnce(ctx, peeked); !errors.Is(err, kerr.OffsetOutOfRange) {
			break
		}
	}
	return c, found, err
}

func (s *Store) loadOnce(
	ctx context.Context, peeked *checkpoint.Checkpoint,
) (c checkpoint.Checkpoint, found bool, err error) {
	sp, err := s.stableSpan(ctx)
	if err != nil {
		return c, false, err
	}
	r, err := s.lastBefore(ctx, sp.start, sp.end, checkpoint.KeyPosition)
	if s.loaded = r; err != nil || r == nil {
		return c, false, err
	}
	if peeked != nil && s.peeked != (recordIdentity{}) && s.peeked == identify(r) {
		return *peeked, true, nil
	}
	c, err = s.decode(ctx, sp.start, r)
	return c, err == nil, err
}

// recordIdentity tells position records apart. An offset alone does not, if the topic is created again.
type recordIdentity struct {
	offset int64
	value  string
}

func identify(r *kgo.Record) recordIdentity { return recordIdentity{r.Offset, string(r.Value)} }

// Peek returns the newest checkpoint below the last stable offset, without fencing. Another instance may be
// running, so the position may already be stale. Rely only on immutable fields: the source and the horizons. If the
// topic does not exist, Peek returns immediately and found is false.
func (s *Store) Peek(ctx context.Context) (c checkpoint.Checkpoint, found bool, err error) {
	s.peeked = recordIdentity{}
	if exists, err := s.Exists(ctx); err != nil || !exists {
		return c, false, err
	}
	sp, err := s.committedSpan(ctx)
	if err != nil {
		return c, false, err
	}
	r, err := s.lastBefore(ctx, sp.start, sp.end, checkpoint.KeyPosition)
	if err != nil || r == nil {
		return c, false, err
	}
	if c, err = s.decode(ctx, sp.start, r); err != nil {
		return c, false, err
	}
	s.peeked = identify(r)
	return c, true, nil
}

// decode returns the checkpoint of a position record. start is the log start offset.
func (s *Store) decode(ctx context.Context, start int64, r *kgo.Record) (checkpoint.Checkpoint, error) {
	c, at, delta, err := checkpoint.DecodePosition(r.Value)
	if err != nil {
		return checkpoint.Checkpoint{}, fmt.Errorf("offset %d of checkpoint topic %s: %w", r.Offset, s.o.Topic, err)
	}
	state, err := s.state(ctx, start, at, r.Offset)
	if err != nil {
		return checkpoint.Checkpoint{}, err
	}
	if err := checkpoint.DecodeState(state.Value, &c); err != nil {
		return checkpoint.Checkpoint{}, fmt.Errorf("offset %d of checkpoint topic %s: %w", state.Offset, s.o.Topic, err)
	}
	c.Apply(delta)
	s.mirrored = isMirrored(r)
	if copied := s.mirrored || c.Requests > r.Offset ||
		at != checkpoint.StateInSameTxn && at != state.Offset; copied {
		// The stored offset is that of another topic. Reading all requests is safe: accepted ones have a tombstone.
		c.Requests = min(c.Requests, 1)
	}
	return c, nil
}

// state finds the last state record before the position record at position. at is its offset in the topic that it was
// written to, which saves the search unless this topic is a copy (FORMAT.md, "Why two records").
func (s *Store) state(ctx context.Context, start, at, position int64) (found *kgo.Record, err error) {
	if start <= at && at < position {
		err = s.scan(ctx, at, at+1, readCommitted, false, func(r *kgo.Record) (bool, error) {
			if string(r.Key) == checkpoint.KeyState {
				found = r
			}
			return false, nil
		})
	}
	if err == nil && found == nil {
		found, err = s.lastBefore(ctx, start, position, checkpoint.KeyState)
	}
	if err == nil && found == nil {
		err = &checkpoint.Refusal{
			What: fmt.Sprintf("the position record at offset %d of checkpoint topic %s refers to a missing state "+
				"record at offset %d", position, s.o.Topic, at),
			Risk:   "records were deleted from the topic, and more may be missing",
			Remedy: "restore the topic from a mirror, or delete it: the next start then says how to go on without it",
		}
	}
	return found, err
}

// lastBefore returns the last committed record with key in [start, end), or nil. No offset is read twice.
func (s *Store) lastBefore(ctx context.Context, start, end int64, key string) (*kgo.Record, error) {
	for window := int64(firstWindow); end > start; window *= growth {
		from := max(start, end-window)
		var last *kgo.Record
		err := s.scan(ctx, from, end, readCommitted, false, func(r *kgo.Record) (bool, error) {
			if string(r.Key) == key {
				last = r
			}
			return true, nil
		})
		if err != nil || last != nil {
			return last, err
		}
		end = from
	}
	return nil, nil
}

// NeverCommitted reports whether no delivery was ever committed to the topic. Only then may a slot without a
// checkpoint be adopted. Otherwise, reason describes the evidence. Like Load, it must be called after fencing.
//
// A first run that was killed in its first transaction leaves only aborted records, which is fine. But so does the
// compaction or deletion of committed records, which is not. So the log must start at 0, and have no gaps, no
// visible records and only abort markers. Requests and slot creation records are exempt: they are not transactional
// and do not imply a delivery.
func (s *Store) NeverCommitted(ctx context.Context) (never bool, reason string, err error) {
	sp, err := s.stableSpan(ctx)
	if err != nil {
		return false, "", err
	}
	if sp.start > 0 {
		return false, fmt.Sprintf("checkpoint topic %s begins at offset %d: older records were deleted",
			s.o.Topic, sp.start), nil
	}
	err = s.scan(ctx, 0, sp.end, readCommitted, false, func(r *kgo.Record) (bool, error) {
		_, request := checkpoint.RequestID(r.Key)
		exempt := request || string(r.Key) == checkpoint.KeySlot || isOfPolling(r.Key)
		if exempt && !r.Attrs.IsTransactional() {
			return true, nil
		}
		reason = fmt.Sprintf("checkpoint topic %s holds a committed record at offset %d", s.o.Topic, r.Offset)
		return false, nil
	})
	if err != nil || reason != "" {
		return false, reason, err
	}
	next := int64(0)
	err = s.scan(ctx, 0, sp.end, readUncommitted, true, func(r *kgo.Record) (bool, error) {
		switch {
		case r.Offset != next:
			reason = fmt.Sprintf("checkpoint topic %s lacks the offsets from %d to %d: records were compacted away",
				s.o.Topic, next, r.Offset-1)
		case r.Attrs.IsControl() && !isAbort(r.Key):
			reason = fmt.Sprintf("checkpoint topic %s holds a commit marker at offset %d", s.o.Topic, r.Offset)
		}
		next = r.Offset + 1
		return reason == "", nil
	})
	if err == nil && reason == "" && next != sp.end {
		reason = fmt.Sprintf("checkpoint topic %s lacks the offsets from %d to %d: records were compacted away",
			s.o.Topic, next, sp.end-1)
	}
	return err == nil && reason == "", reason, err
}

// isAbort reads the key of a transaction marker: version and type, 16 bits each;
// type 0 is an abort.
func isAbort(key []byte) bool {
	return len(key) >= 4 && binary.BigEndian.Uint16(key[2:]) == 0
}

// TopicID returns the ID that the checkpoint topic had at the last Peek or Load, or "" if the brokers have none.
func (s *Store) TopicID() string { return topicID(s.id) }

// IsCopy reports whether the checkpoint of the last Peek or Load was written to another topic, and copied into this one.
// storedID is the TopicID that it has recorded, or "". If an ID is unknown, the record itself decides.
func (s *Store) IsCopy(storedID string) bool {
	if id := s.TopicID(); storedID != "" && id != "" {
		return storedID != id
	}
	return s.mirrored
}

// isMirrored reports whether a position record was written without a transaction, or by another producer than the one
// in its stamp.
func isMirrored(r *kgo.Record) bool {
	s, isOwn := stampOf(r)
	hasOtherStamp := s != stamp{} && !isOwn
	return hasOtherStamp || !r.Attrs.IsTransactional()
}
