package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// errReadOnly ends a session that finds its primary in recovery. Patroni, for one, starts a crashed leader read-only
// and then promotes it.
var errReadOnly = errors.New("source.dsn led to a primary and now leads to a standby; " +
	"waiting until it is promoted, or the address follows the new primary")

const (
	// evidenceTimeout limits each search for what makes a remedy exact.
	evidenceTimeout = 30 * time.Second
	// promotionPolls is how many catalog intervals a process that starts on a standby waits for a promotion. That is
	// three of Patroni's cycles. After that, source.dsn is more likely wrong.
	promotionPolls = 6
)

// awaitPromotion returns errReadOnly if a standby would be refused, but may be a primary that is read-only for a
// moment. A process that has seen the primary waits without limit.
func (s *session) awaitPromotion() error {
	f, m := &s.facts, s.memory
	if !f.Database.InRecovery {
		m.wasPrimary = true
		return nil
	}
	reads := !s.o.Snapshot.Never || slices.ContainsFunc(slices.Collect(maps.Values(f.Checkpoint.Tables)), snapshot.MustFinish)
	if !f.Managed && f.SlotFound && (len(s.o.After) == 0 && !reads || s.o.Snapshot.PrimaryDSN != "") {
		return nil // a standby will do
	}
	if m.standbySince.IsZero() {
		m.standbySince = time.Now()
	}
	ranHere := !f.Checkpoint.IsZero() && f.Checkpoint.Source.SystemID == f.Database.SystemID
	if m.wasPrimary || ranHere && time.Since(m.standbySince) < promotionPolls*s.o.Intervals.Catalog {
		return errReadOnly
	}
	return nil
}

// verifyResume is replication.VerifyResume, with what the topics show. It also refuses a checkpoint that is not the
// last one written, and makes the remedy for a restored server exact.
func (s *session) verifyResume(ctx context.Context) error {
	f := s.facts
	refusal := replication.VerifyResume(f)
	if f.Checkpoint.IsZero() || errors.Is(refusal, replication.ErrStandbyBehind) ||
		refusal != nil && f.Checkpoint.Source != f.Database.Source() {
		return refusal
	}
	if p := f.Checkpoint.Position; p.LSN > f.Database.WALEnd {
		lsn, doubt := untilAllRead(ctx, s.log, p, s.lastCommon)
		f.Slot.ConfirmedFlush = lsn
		return refuseRestored(replication.VerifyResume(f), doubt)
	}
	if lost := s.verifyLastCheckpoint(ctx); lost != nil {
		refusal = lost
	}
	if refusal == nil {
		return nil
	}
	// This process may have been frozen since it read the checkpoint, while another instance went on.
	moved, err := s.store.Moved(ctx)
	if moved {
		err = fmt.Errorf("%w: another instance has written a checkpoint", kafka.ErrFenced)
	}
	if err != nil {
		return onKafka(err)
	}
	return refusal
}

// verifyKafka refuses a copied checkpoint, unless the topics have its events. A checkpoint that does not fit the server
// is left to verifyResume.
func (s *session) verifyKafka(ctx context.Context) (err error) {
	cp, db := &s.facts.Checkpoint, s.facts.Database
	if cp.IsZero() || replication.CheckSource(cp.Source, db) != nil || cp.Position.LSN > db.WALEnd {
		return nil
	}
	if err := s.refusePolled(ctx); err != nil {
		return err
	}
	o := recovery.Options{Spec: s.o.Spec, Logger: s.log, Messages: s.o.MessagePrefixes}
	if s.o.Recovery != nil {
		o.Messages = s.o.Recovery.Messages
	}
	bindings, err := recovery.VerifyKafka(ctx, o, s.store, *cp)
	if err == nil {
		cp.Bindings = bindings
	}
	return err
}

// refusePolled refuses a slot that was kept while the connector polled. It has the events that polling has published.
func (s *session) refusePolled(ctx context.Context) error {
	if !s.facts.SlotFound || len(s.o.Router.Outbox) == 0 {
		return nil
	}
	items, _, err := s.store.ReadWatched(ctx, 0)
	if err != nil || len(items) == 0 {
		return onKafka(err)
	}
	return problem.WithID("slot-behind-polling", advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("the connector has run with source.mode: polling since its last delivery from slot %q", s.o.Slot),
		Risk: "the events that polling has published would be sent again",
	}, "stop every instance that polls, and run "+problem.Run("walrelay reset -c FILE"),
		"then start, which sends the rows that are pending"))
}

// deliveredTopics returns the topics that can have records of this connector.
func (s *session) deliveredTopics() []string {
	names := slices.Collect(maps.Keys(s.facts.Checkpoint.Partitions))
	for _, t := range slices.Concat(s.plan.All, s.plan.Insert) { // their first records may follow the checkpoint
		names = append(names, s.o.Router.TableTopic(t.Schema, t.Name))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// verifyLastCheckpoint refuses a checkpoint if the topics have records that were committed after it. A copy has
// the mirror's producer id, like all that the mirror has written later, so verifyKafka judges its topics instead.
func (s *session) verifyLastCheckpoint(ctx context.Context) error {
	f := s.facts
	if state, err := gapstate.Of(f.Checkpoint); err != nil || s.store.IsCopy(state.CheckpointTopic) {
		return err
	}
	last, err := s.producer.FindLost(ctx, s.store, f.Checkpoint.Position, s.deliveredTopics())
	if last.Topic == "" {
		if err != nil && !kafka.TopicDenied(err) && ctx.Err() == nil { // the right to read the topics is optional
			s.log.Warn().Err(err).Msg("cannot check whether Kafka has lost checkpoints")
			s.reportUnchecked("Kafka has lost checkpoints", err.Error())
		}
		return nil
	}
	return withDoubt(advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("Kafka has lost the newest checkpoints, as in an unclean leader election: topic %s has "+
			"records up to commit LSN %s that were written after the checkpoint at %s",
			last.Topic, last.Commit, f.Checkpoint.Position),
		Risk: "resuming at the checkpoint would send changes twice, and other topics may have lost records too",
	},
		"resume after those records: "+advise.SetLSN(s.after(ctx, last)),
		"then list what the topics lack: "+problem.Run("walrelay verify -c FILE"),
		fmt.Sprintf("set unclean.leader.election.enable=false on %s and the other topics", f.CheckpointTopic)), err)
}

// after returns the argument of --lsn that resumes after a record.
func (s *session) after(ctx context.Context, d kafka.Delivered) string {
	at := max(s.facts.Slot.ConfirmedFlush, s.facts.Checkpoint.Position.LSN)
	if d.Commit < at {
		return at.String()
	}
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	partly := fmt.Sprintf("%s+%d", d.Commit, d.Seq+1)
	for {
		ev, err := s.stream.Next(ctx)
		switch {
		case err != nil:
			s.log.Warn().Err(err).Msg("cannot find the end of the last delivered transaction")
			return partly
		case ev.Kind == replication.KindChange && ev.Txn != nil:
			if ev.Txn.CommitLSN == d.Commit && !d.Snapshot && ev.Change.Seq > d.Seq {
				return partly // the transaction may have been cut
			}
		case ev.LSN > d.Commit: // the end of its commit record, or of its message
			return ev.LSN.String()
		}
	}
}

// withDoubt adds to a refusal that its remedy may repeat changes, because of cause. cause may be nil.
func withDoubt(refusal, cause error) error {
	r, ok := errors.AsType[*checkpoint.Refusal](refusal)
	if ok && cause != nil {
		doubt := fmt.Sprintf("that LSN may repeat changes, because not all was read: %v", cause)
		advise.With(r, append(advise.Steps(r), doubt)...)
	}
	return refusal
}
