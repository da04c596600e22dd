package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
)

// completeSplit commits the aborted part of a transaction that Kafka has committed only in some partitions. It reports
// whether there was one. The caller has fenced, and must then do so again. See DESIGN.md, "Transactions that Kafka
// splits".
func (p *Producer) completeSplit(ctx context.Context, confirm ConfirmLoss) (completed bool, err error) {
	c, err := p.leftovers.findSplit(ctx)
	if err != nil {
		return false, fmt.Errorf("check that Kafka has ended the last transaction alike in all partitions: %w", err)
	}
	if c == nil {
		return false, nil
	}
	// A process that was frozen has counted the running transactions of its successor.
	if err := p.leftovers.verifyEpoch(ctx); err != nil && !errors.Is(err, errNotOffered) {
		return false, err
	}
	if c.found() != c.records || !c.hasState {
		if err := c.acceptIncomplete(confirm); err != nil || !c.hasState {
			return false, err
		}
	}
	if err := p.writeAborted(ctx, c); err != nil {
		return false, fmt.Errorf("complete a transaction that Kafka has committed only in part: %w", err)
	}
	p.o.Logger.Warn().Int("committed", c.visible).Int("copied", len(c.aborted)).Int("not_found", c.records-c.found()).
		Stringer("position", c.at).Msg("completed a transaction that Kafka had committed in only some of its partitions")
	return true, nil
}

// electedTimeout limits the search for a split, or for lost checkpoints, after an election. Otherwise lostTimeout does,
// because that is most likely an ordinary start after a kill.
const electedTimeout = 2 * time.Minute

// censusPause separates two searches.
const censusPause = 2 * time.Second

// findSplit returns nil unless a split is proved.
func (l *leftovers) findSplit(ctx context.Context) (*census, error) {
	attempts, elected, err := l.suspectAttempts(ctx)
	if err != nil {
		return nil, err
	}
	limit, level := lostTimeout, zerolog.InfoLevel
	if elected {
		limit, level = electedTimeout, zerolog.WarnLevel
	}
	for _, a := range attempts {
		c, err := l.awaitCensus(ctx, a, limit)
		if err != nil || c.isSplit() {
			return c, err
		}
		if c.found() < c.records && len(c.obstacles) > 0 {
			l.o.Logger.WithLevel(level).Str("cause", c.describeObstacles()).Stringer("position", c.at).
				Msg(`cannot read how the last transaction has ended in each topic; ` +
					`if all brokers have crashed, run "walrelay verify"`)
			if elected && l.o.OnUnchecked != nil {
				l.o.OnUnchecked("Kafka has ended the last transaction alike in all partitions", c.describeObstacles())
			}
		}
	}
	return nil, nil
}

// awaitCensus repeats a census within limit, because brokers return one by one after a crash.
func (l *leftovers) awaitCensus(ctx context.Context, a attempt, limit time.Duration) (*census, error) {
	for began := time.Now(); ; {
		c, err := l.takeCensus(ctx, a, limit-time.Since(began))
		if err != nil || c.isSplit() || !c.mayImprove() || limit-time.Since(began) < 2*censusPause {
			return c, err
		}
		l.reportCause("cannot read yet how the last transaction has ended: " + c.describeObstacles())
		if err := connect.Sleep(ctx, censusPause); err != nil {
			return nil, err
		}
	}
}

// acceptIncomplete is for a split whose records were not all found. A partition without a leader is waited for.
func (c *census) acceptIncomplete(confirm ConfirmLoss) error {
	what := fmt.Sprintf("Kafka has committed the transaction of position %s in only some of its partitions, "+
		"and walrelay can read %d of its %d records", c.at, c.found(), c.records)
	lost, lsn := "the records that cannot be read", c.at.LSN.String()
	if !c.hasState { // nothing is copied, so the user moves the checkpoint past the transaction
		what, lost = what+", but not its checkpoint", "its aborted records"
		if !c.at.Cut.IsZero() {
			lsn = fmt.Sprintf("%s+%d", c.at.Cut.CommitLSN, c.at.Cut.Changes)
		}
	}
	what += ": " + cmp.Or(c.describeObstacles(), "compaction, retention or a topic's deletion has removed the rest")
	if confirm != nil {
		return confirm(fmt.Sprintf("%s. Continuing gives up %s.", what, lost))
	}
	if c.mayImprove() || len(c.topicsWith(leftOpen)) > 0 {
		return errors.New(what)
	}
	var steps []string
	if denied := c.topicsWith(notAllowed); len(denied) > 0 {
		steps = append(steps, fmt.Sprintf("allow Read and Write on %s, and start again; "+
			"walrelay then completes the transaction", listTopics(denied)))
	}
	if c.replay {
		steps = append(steps, "if the records cannot be read, start a new replay instead of resuming this one")
	} else {
		steps = append(steps,
			fmt.Sprintf("walrelay checkpoint set -c FILE --lsn %s gives up %s", lsn, lost),
			"walrelay verify -c FILE then lists what the topics lack")
	}
	return advise.With(&checkpoint.Refusal{What: what, Risk: "continuing could lose or repeat records"}, steps...)
}

// writeAborted commits copies of the aborted records, and of their checkpoint. That is a transaction with a stamp of
// its own, so the next start can tell what has become of it.
func (p *Producer) writeAborted(ctx context.Context, c *census) error {
	counts := map[string]int32{}
	for _, r := range c.aborted {
		counts[r.Topic] = c.topics[r.Topic]
	}
	if err := p.catalog.Ensure(ctx, keys(counts), TopicSpec{exists: true}); err != nil {
		return err
	}
	// Like a loaded checkpoint, the census is void if another instance takes an epoch from here on.
	p.Resume(checkpoint.Checkpoint{})
	defer func() { p.log, p.ended = nil, time.Time{} }()
	err := p.endLeftovers(ctx, func(ctx context.Context) error { return p.leftovers.endBeforeFirstWrite(ctx, counts) })
	if err != nil {
		return err
	}
	if err := p.client.BeginTransaction(); err != nil {
		return classifyKafka(err)
	}
	p.results.reset()
	epoch, now := p.leftovers.epoch, p.nextTimestamp()
	records := slices.Concat(c.aborted, c.checkpoints)
	for _, r := range records {
		copied := &kgo.Record{
			Topic: r.Topic, Partition: r.Partition, Key: r.Key, Value: r.Value, Headers: r.Headers, Timestamp: now,
		}
		if r == c.position() {
			copied.Headers = stamp{epoch.id, now.UnixMilli(), len(c.aborted), true}.headers()
		}
		p.client.Produce(ctx, copied, p.results.promise)
	}
	if err := p.dropped.flush(ctx, p.client, time.Now().Add(p.o.TransactionTimeout)); err != nil {
		return p.abort(err)
	}
	if err := p.checkAcks(len(records)); err != nil {
		return p.abort(err)
	}
	return p.commit(ctx, epoch.id, epoch.epoch)
}
