package replay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

const (
	riskOfDoubles   = "an event could be sent twice"
	useReplayTopics = "leave out --in-place, which sends the rows to new topics"
)

// fillLiveTopics sends the chosen rows whose events the live topics lack. DESIGN.md explains the order of its steps.
func (s *outboxSession) fillLiveTopics(ctx context.Context) (err error) {
	if err := s.refuseOtherSender(); err != nil {
		return err
	}
	pending, err := s.watchPending(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, pending.keys.clear()) }()
	if err := s.becomeOnlySender(ctx); err != nil {
		return err
	}
	search, err := s.newSearch()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, search.Close()) }()
	if err := s.spoolRows(ctx, search); err != nil {
		return err
	}
	if err := s.awaitConnector(ctx); err != nil {
		return err
	}
	letters, _, err := s.rows.Letters(ctx)
	if err != nil {
		return err
	}
	if err := s.compare(ctx, search); err != nil {
		return err
	}
	if err := s.deliverAll(ctx, func() error { return s.sendAbsent(ctx, search, letters, pending) }); err != nil {
		return err
	}
	return pending.finish(ctx, &s.o)
}

// refuseOtherSender refuses if the connector's checkpoint shows that it is going to send rows from the table.
func (s *outboxSession) refuseOtherSender() error {
	name, oid := s.options.Table, s.reader.table.OID
	m := s.Live.Members[name]
	if !m.Outbox || m.OID != oid || !checkpoint.IsCaptured(m) {
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("the connector does not stream %s as an outbox, and may send its rows once it does", name),
			Risk: riskOfDoubles,
		}, "start the connector with this file, and resolve what walrelay status shows", "or "+useReplayTopics)
	}
	p, known := s.Live.Tables[oid]
	isUnfinished := known && p.State != checkpoint.TableDone
	if m.Backlog || isUnfinished {
		return undelivered.ErrBeingRead
	}
	audit, err := tablestate.ParseAuditState(m.Audit)
	if err != nil || !audit.Requested {
		return err
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("the connector has yet to finish a verify --repair of %s", name), Risk: riskOfDoubles,
		Remedy: "let it run, and repeat the command when walrelay status shows no repair",
	}
}

// becomeOnlySender asks, waits for other commands that send events, and fences the last replay in place.
func (s *outboxSession) becomeOnlySender(ctx context.Context) error {
	if !s.o.DryRun {
		if err := s.options.Confirm(); err != nil {
			return err
		}
		onWait := func() { s.o.Logger.Info().Msg(logmsg.WaitingForOtherSender) }
		unlock, err := absent.Lock(ctx, s.o.ConnectPrimary, s.o.Slot, onWait)
		if err != nil {
			return err
		}
		s.unlock = unlock
	}
	return s.beginDelivery(ctx)
}

// newSearch returns a Search that allows for the earlier settings of the connector.
func (s *outboxSession) newSearch() (*absent.Search, error) {
	state, err := gapstate.Of(s.Live)
	if err != nil {
		return nil, err
	}
	// The file may have changed since the connector has read it.
	state.UseRoutes(s.Live, s.o.Router, time.Now())
	state.UseEntries(s.o.Router, time.Now(), false)
	alone := absent.HasOneOutbox(s.Live, s.o.Router)
	o := absent.Options{
		Reader: s.source.Reader, Decode: s.rows.Decode, OtherIDsUntil: state.EntriesSince,
		SharesIDs:      func(r *kgo.Record) bool { return alone && s.source.IsOwn(r) },
		CompactedUntil: map[string]time.Time{},
	}
	used := gapstate.EventTopics(s.Live, s.o.Router)
	for _, topic := range used {
		o.CompactedUntil[topic] = state.CompactedUntil(topic, time.Now())
	}
	o.OtherTopics = used
	if entry := s.router.OutboxEntry(s.rows.Relation); state.Rerouted.IsZero() {
		o.OtherTopics = slices.Concat(absent.PossibleTopics(s.Live, s.o.Router, entry, entry.Schema, entry.Table),
			absent.FormerTopics(s.Live, s.o.Router, state, entry))
	}
	return absent.NewSearch(o), nil
}

// spoolRows reads all chosen rows. Those that are events get the same number in the spool and in the search.
func (s *outboxSession) spoolRows(ctx context.Context, search *absent.Search) (err error) {
	add := func(row replication.Tuple) error {
		e, err := s.rows.Event(row[:len(s.reader.rel.Columns)])
		if fault, invalid := errors.AsType[*router.RouteError](err); invalid {
			s.result.Invalid.add(func() string { return fmt.Sprintf("%.600s", fault.Detail) })
			return nil
		}
		if err != nil || e.LeftOut {
			return err
		}
		if len(s.options.Topics) > 0 && !slices.Contains(s.options.Topics, e.Topic) {
			s.result.Rows-- // it is not chosen
			return nil
		}
		if err := search.Add(absent.Event{Topic: e.Topic, ID: e.ID, Key: e.Key, Value: e.Value}); err != nil {
			return err
		}
		return s.spool.add(row)
	}
	for err == nil && !s.reader.done {
		err = s.readPage(ctx, add)
	}
	if errors.Is(err, absent.ErrNoID) {
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("a row of %s has an empty event id, so its record cannot be recognized", s.options.Table),
			Risk: riskOfDoubles,
		}, "leave such rows out with --where", "or "+useReplayTopics)
	}
	return err
}

// awaitConnector waits until the stream has none of the rows any more.
func (s *outboxSession) awaitConnector(ctx context.Context) (err error) {
	s.options.OnProgress("waiting for the connector", 0, 0)
	s.Live, err = s.source.AwaitDelivery(ctx)
	if refusal, refused := errors.AsType[*checkpoint.Refusal](err); refused {
		refusal.Risk = "it may still send some of the rows, so " + riskOfDoubles
		return advise.With(refusal, "repeat the command when walrelay status shows that the connector has caught up",
			"or "+useReplayTopics)
	}
	if err != nil {
		return err
	}
	return s.refuseOtherSender()
}

// compare reads the live topics.
func (s *outboxSession) compare(ctx context.Context, search *absent.Search) error {
	if err := s.refuseCompacted(ctx, search.Topics()); err != nil {
		return err
	}
	var records int64
	err := search.Compare(ctx, func() {
		records++
		s.showProgress("searching the live topics", records, 0)
	})
	if unread, ok := errors.AsType[*absent.ReadError](err); ok && kafka.TopicDenied(err) {
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("topic %s may have some of the events, and cannot be read", unread.Topic),
			Risk: riskOfDoubles, Err: err,
		}, "allow that, and repeat the command: "+s.catalog.AllowRead(unread.Topic))
	}
	return err
}

// refuseCompacted refuses if one of the topics is compacted. ensureTopic refuses one that would be created so.
func (s *outboxSession) refuseCompacted(ctx context.Context, topics []string) error {
	missing, err := s.catalog.Missing(ctx, topics)
	if err != nil {
		return err
	}
	for _, topic := range topics {
		if slices.Contains(missing, topic) {
			continue
		}
		if compacted, err := s.catalog.IsCompacted(ctx, topic); err != nil {
			return err
		} else if compacted {
			return compactedRefusal(topic)
		}
	}
	return nil
}

func compactedRefusal(topic string) error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("topic %s is compacted (cleanup.policy), so it lacks events on purpose", topic),
		Risk: "old events would replace the newest one of their key, and every repeat would send them again",
	}, useReplayTopics)
}

// sendAbsent goes through the spool. letters is the result of undelivered.Rows.Letters.
func (s *outboxSession) sendAbsent(
	ctx context.Context, search *absent.Search, letters map[string]bool, pending *pendingRows,
) error {
	var number int64
	return s.spool.each(func(values replication.Tuple) error {
		verdict := search.Verdict(number)
		number++
		s.showProgress("sending", number, s.result.Rows)
		row, extras := values[:len(s.reader.rel.Columns)], values[len(s.reader.rel.Columns):]
		if verdict == absent.Present {
			s.result.Present++
			return pending.add(extras)
		}
		if withheld, err := s.withhold(row, verdict, letters); withheld || err != nil {
			return err
		}
		if sent, err := s.send(ctx, row); !sent || err != nil {
			return err
		}
		return pending.add(extras)
	})
}

// withhold counts a row that must not be sent although its topic lacks it, and reports whether it is one.
func (s *outboxSession) withhold(row replication.Tuple, v absent.Verdict, letters map[string]bool) (bool, error) {
	if v == absent.Absent && len(letters) == 0 {
		return false, nil
	}
	e, err := s.rows.Event(row)
	describe := func() string { return fmt.Sprintf("event %.100q for topic %s", e.ID, e.Topic) }
	switch {
	case err != nil:
		return false, err
	case v == absent.Similar:
		s.result.Similar.add(describe)
	case letters[string(e.ID)]:
		s.result.DeadLetters.add(describe)
	default:
		return false, nil
	}
	return true, nil
}
