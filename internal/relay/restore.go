package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

const (
	// maxResent bounds the memory of a commonHistory.
	maxResent = 1 << 20
	// clockSkew is how far the connector's clock may be behind the server's before the topics are read from too late.
	clockSkew = time.Minute
	// comparisonPatience is how long a failed comparison is repeated. A broker restarts within it.
	comparisonPatience = 2 * time.Minute
)

// commonHistory finds where a restored server's WAL and the topics part. They agree up to the restore. After it, each
// has commits that the other lacks, though some may share an LSN by chance.
//
// The order of commit times cannot tell, because a restored machine's clock may have gone back too. There are two
// steps:
//
//  1. An earlier checkpoint that has a transaction's LSN and exact commit time proves the WAL up to there. Records from
//     before it are no evidence: an earlier restore may have left commits in the topics that the server lacks.
//  2. From there on, a transaction counts as delivered only if the topics have it or a later one, and have no earlier
//     one that the server lacks.
type commonHistory struct {
	proven checkpoint.LSN // by the slot, or by a checkpoint
	since  time.Time      // the records after proven were written from then on
	resent []resentCommit // in order
	// missing is the first commit LSN after proven that only the topics have; 0 if there is none.
	missing checkpoint.LSN
}

type resentCommit struct {
	commit, end checkpoint.LSN
	time        time.Time // zero for a non-transactional message
	inKafka     bool
}

// find returns nil if the server has no such commit.
func (h *commonHistory) find(commit checkpoint.LSN) *resentCommit {
	i, found := slices.BinarySearchFunc(h.resent, commit, func(c resentCommit, lsn checkpoint.LSN) int {
		return cmp.Compare(c.commit, lsn)
	})
	if !found {
		return nil
	}
	return &h.resent[i]
}

// addCheckpoint records an earlier checkpoint. Call it in the order in which they were written, before addDelivered.
func (h *commonHistory) addCheckpoint(p checkpoint.Position, written time.Time) {
	if c := h.find(p.CommitLSN); c != nil && p.Cut.IsZero() && !c.time.IsZero() && c.time.Equal(p.CommitTime) {
		h.proven, h.since = c.end, written
	}
}

// addDelivered records the commit LSN of a record.
func (h *commonHistory) addDelivered(commit checkpoint.LSN) {
	if c := h.find(commit); c != nil {
		c.inKafka = true
	} else if commit >= h.proven && (h.missing == 0 || commit < h.missing) {
		h.missing = commit
	}
}

// end returns the LSN up to which everything is delivered.
func (h *commonHistory) end() checkpoint.LSN {
	for _, c := range slices.Backward(h.resent) {
		if c.inKafka && (h.missing == 0 || c.commit < h.missing) {
			return max(c.end, h.proven)
		}
	}
	return h.proven
}

// lastCommon returns where a restored server's new commits begin. With an error the result may be earlier, which
// repeats changes but skips none.
func (s *session) lastCommon(ctx context.Context, last checkpoint.Position) (checkpoint.LSN, error) {
	h := &commonHistory{proven: s.facts.Slot.ConfirmedFlush}
	if err := s.restartPlainStream(ctx); err != nil {
		return h.proven, err
	}
	since, streamErr := s.readResent(ctx, h, last)
	if len(h.resent) == 0 {
		return h.proven, streamErr
	}
	h.since = since.Add(-clockSkew)
	ctx, cancel := context.WithTimeout(ctx, 2*evidenceTimeout)
	defer cancel()
	first, cancelFirst := context.WithTimeout(ctx, evidenceTimeout)
	defer cancelFirst()
	storeErr := s.store.ReadPositions(first, h.since, h.addCheckpoint)
	until := h.resent[len(h.resent)-1].commit
	err := kafka.ReadCommits(ctx, s.admin, s.deliveredTopics(), h.since, until, h.addDelivered)
	return h.end(), cmp.Or(streamErr, err, storeErr)
}

// untilAllRead calls compare, which is lastCommon, until it has read all evidence. If it never does, the first result
// and its error stand, so later attempts cannot change the refusal for the worse.
//
// The session that has noticed the restore must do this itself. The server's WAL grows past the checkpoint, so a later
// session may not notice it.
func untilAllRead(
	ctx context.Context, log zerolog.Logger, last checkpoint.Position,
	compare func(context.Context, checkpoint.Position) (checkpoint.LSN, error),
) (checkpoint.LSN, error) {
	early, cause := compare(ctx, last)
	if cause == nil || kafka.TopicDenied(cause) || errors.Is(cause, replication.ErrSlotActive) {
		return early, cause
	}
	ctx, cancel := context.WithTimeout(ctx, comparisonPatience)
	defer cancel()
	backoff := connect.SessionBackoff()
	for err := cause; backoff.Wait(ctx) == nil; {
		log.Warn().Err(err).Msg("the server was restored, but its comparison with the topics has failed; trying again")
		var exact checkpoint.LSN
		if exact, err = compare(ctx, last); err == nil {
			return exact, nil
		}
	}
	return early, cause
}

// restartPlainStream replaces the session's stream, which may be consumed, or end early at a large transaction.
// It tries more than once, because a busy walsender keeps the slot for a while after its connection is closed.
func (s *session) restartPlainStream(ctx context.Context) error {
	s.restored = true
	backoff := connect.Backoff{Initial: 200 * time.Millisecond, Max: 2 * time.Second, Jitter: true}
	for deadline := time.Now().Add(evidenceTimeout); ; {
		s.closeStream(ctx)
		err := s.startStream(ctx)
		if err == nil || time.Now().After(deadline) || backoff.Wait(ctx) != nil {
			return err
		}
	}
}

// readResent collects the commits that may have been delivered, and returns the earliest time of one.
func (s *session) readResent(
	ctx context.Context, h *commonHistory, last checkpoint.Position,
) (since time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	since = time.Unix(0, 0).Add(clockSkew) // a non-transactional message has no time
	for at, timed := h.proven, false; at < min(s.system.FlushLSN, last.LSN); {
		if len(h.resent) == maxResent {
			return since, fmt.Errorf("more than %d transactions follow the slot", maxResent)
		}
		ev, err := s.stream.Next(ctx)
		switch {
		case err != nil:
			return since, err
		case ev.Kind == replication.KindBegin:
			// A later commit time rules out a match by chance. It never makes a transaction count as delivered.
			if ev.Txn.CommitLSN > last.CommitLSN || ev.Txn.CommitTime.Sub(last.CommitTime) > clockSlack {
				return since, nil
			}
			if !timed || ev.Txn.CommitTime.Before(since) {
				since, timed = ev.Txn.CommitTime, true
			}
		case ev.Kind == replication.KindCommit:
			at = ev.LSN
			h.resent = append(h.resent, resentCommit{commit: ev.Txn.CommitLSN, end: ev.LSN, time: ev.Txn.CommitTime})
		case ev.Kind == replication.KindProgress:
			at = ev.LSN
		case ev.Txn == nil: // a non-transactional message, whose record has the LSN before its end
			at, h.resent = ev.LSN, append(h.resent, resentCommit{commit: ev.LSN - 1, end: ev.LSN})
		}
	}
	return since, nil
}

// explainRestore adds the remedy to the loop's *restoredError.
func (s *session) explainRestore(ctx context.Context, err error) error {
	restored, ok := errors.AsType[*restoredError](err)
	if !ok {
		return err
	}
	lsn, cause := untilAllRead(ctx, s.log, restored.last, s.lastCommon)
	return refuseRestored(restored.refusal(lsn), cause)
}

// refuseRestored returns the refusal of a restored server. cause is the error of lastCommon.
func refuseRestored(refusal, cause error) error {
	// A standby instance took the slot in between. Whoever holds it next can name the exact LSN.
	if errors.Is(cause, replication.ErrSlotActive) {
		return fmt.Errorf("compare the restored server with the topics: %w", cause)
	}
	return withDoubt(refusal, cause)
}
