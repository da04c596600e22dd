package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// SetOptions configures Set.
type SetOptions struct {
	Options
	// LSN is the new position. It is not 0.
	LSN checkpoint.LSN
	// Changes, if not 0, means that LSN is a transaction's commit LSN, and skips that many of its changes too.
	Changes uint64
	// Once is for run --from-lsn. It only moves backwards, and does nothing if the checkpoint records a rewind to
	// LSN.
	Once bool
	// Takeover first terminates the walsender that holds the slot.
	Takeover bool
	// Confirm is called before anything is changed. An error cancels the move.
	Confirm func(consequences string) error
}

// unknownCount stands in a SetResult for transactions and changes that cannot be counted.
const unknownCount = -1

// SetResult is what was done.
type SetResult struct {
	From         string `json:"from_lsn"`
	To           string `json:"to_lsn"`
	Direction    string `json:"direction"`    // forwards, backwards or none
	Transactions int64  `json:"transactions"` // skipped, or delivered again by the connector
	Changes      int64  `json:"changes"`
	SystemID     string `json:"system_id"`
	// Already means that Once was set and an earlier start did the rewind.
	Already bool `json:"-"`
	// Outboxes lists the outbox tables that have got a warning about missing events.
	Outboxes []string `json:"-"`
}

// Set moves the live connector's checkpoint and slot. It first acquires the slot and fences the connector's
// transactional id. It returns a *checkpoint.Refusal if an instance is running, or if the checkpoint belongs to another
// cluster or database.
func Set(ctx context.Context, o SetOptions) (SetResult, error) {
	s := &session{o: o.Options}
	defer s.close(ctx)
	if err := s.open(ctx); err != nil {
		return SetResult{}, err
	}
	if err := s.lock(ctx); err != nil {
		return SetResult{}, err
	}
	if err := s.gather(ctx); err != nil {
		return SetResult{}, err
	}
	switch {
	case o.Once && s.Live.IsZero():
		return SetResult{}, &checkpoint.Refusal{
			What: fmt.Sprintf("there is no checkpoint in topic %s, so the connector cannot go back to %s",
				o.Checkpoint.Topic, o.LSN),
			Remedy: "start without --from-lsn",
		}
	case o.Once && s.Live.Rewound == o.LSN:
		return s.alreadyRewound(), nil
	}
	if err := s.verifyTopics(ctx); err != nil {
		return SetResult{}, err
	}
	if err := s.verifySet(ctx, o); err != nil {
		return SetResult{}, err
	}
	if err := s.kafka.Store.EnsureTopic(ctx); err != nil { // after the checks, so that a refusal creates nothing
		return SetResult{}, err
	}
	if err := s.takeLease(ctx, 0); err != nil {
		return SetResult{}, err
	}
	return s.move(ctx, o, s.facts.Slot, s.stream)
}

// verifyTopics refuses a copied checkpoint at which a start would not continue either.
func (s *session) verifyTopics(ctx context.Context) error {
	if !s.isCopy() || !s.slotContinues() {
		return s.refuseOtherKafka()
	}
	_, err := VerifyKafka(ctx, s.o, s.kafka.Store, s.Live)
	return err
}

// verifySet returns the refusals that need no lease.
func (s *session) verifySet(ctx context.Context, o SetOptions) error {
	if err := s.verifyOwners(ctx, false); err != nil {
		return err
	}
	if s.facts.Slot.Active && o.Takeover {
		if err := s.endHolder(ctx); err != nil {
			return err
		}
		if err := s.gather(ctx); err != nil { // the holder may have confirmed more before it ended
			return err
		}
	}
	switch slot := s.facts.Slot; {
	case slot.Active:
		return s.refuseHeld(slot.ActivePID)
	case o.LSN > s.DB.WALEnd:
		return fmt.Errorf("%s is beyond the end of the WAL, which is at %s on timeline %d",
			o.LSN, s.DB.WALEnd, s.DB.Timeline)
	case !works(slot) && s.Oldest == 0:
		return s.refuseNoSlot()
	case s.decision.SlotIsNew:
		return s.gatherPublications(ctx)
	}
	return nil
}

// alreadyRewound is the result if an earlier start did the rewind.
func (s *session) alreadyRewound() SetResult {
	at := s.Live.Position.LSN.String()
	return SetResult{From: at, To: at, Direction: "none", SystemID: s.Live.Source.SystemID, Already: true}
}

// move plans the move, asks for confirmation and applies it. stream is nil if the slot is missing or lost.
func (s *session) move(
	ctx context.Context, o SetOptions, slot replication.Slot, stream *replication.Stream,
) (SetResult, error) {
	at := s.Live.Position
	to := o.LSN
	if o.Once && s.Live.Rewound == to { // done by the slot's previous holder since the first check
		return s.alreadyRewound(), nil
	}
	r := SetResult{From: at.LSN.String(), SystemID: s.DB.SystemID, Direction: "none"}
	if o.Once && to > at.LSN {
		return r, advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("--from-lsn %s is ahead of the checkpoint, which is at %s", to, at.LSN),
			Risk: "the changes in between would never be delivered",
		},
			"start without --from-lsn",
			"to skip them on purpose: "+advise.SetLSN(to.String()))
	}
	// A slot cannot move backwards. It is then replaced by a copy of the anchor slot, as a lost slot is.
	m := movement{replace: stream == nil || to < slot.ConfirmedFlush}
	begin := slot.ConfirmedFlush
	if m.replace {
		begin = s.Oldest
	}
	if m.replace && (s.Oldest == 0 || to < s.Oldest) {
		return r, s.refuseBack(ctx, to)
	}
	if o.Changes > 0 {
		return s.moveInto(ctx, o, slot, stream, m)
	}
	var err error
	d := s.decision
	m.newSlot = d.SlotIsNew && !d.BeforeCut && to == slot.ConfirmedFlush // nothing is skipped on purpose
	switch {
	case m.newSlot: // a slot has nothing before its own position
	case to == at.LSN:
		m.keep = true // including a cut transaction
	case m.replace && !s.Live.IsZero() && to > at.LSN:
		to, err = s.countFromAnchor(ctx, to, &r)
	case m.replace:
		s.selectOrDefault(to)
		to, _, err = s.EndBefore(ctx, max(s.Oldest, to-min(to, pastwal.MaxCommitRecord)), to, time.Time{})
	case to < at.LSN:
		to, _, err = s.LastEnd(ctx, stream, slot.ConfirmedFlush, to, time.Time{})
	default:
		to, err = s.countSkipped(ctx, stream, max(at.LSN, slot.ConfirmedFlush), to, &r)
	}
	if err != nil {
		return r, err
	}
	if !m.newSlot && o.LSN >= at.LSN {
		to = max(to, at.LSN)
		// Nothing ends between the delivered part of a cut transaction and its commit.
		if m.keep = to <= max(at.LSN, at.Cut.CommitLSN); m.keep {
			to, r.Transactions, r.Changes = max(at.LSN, begin), 0, 0
		}
	}
	m.to, r.To = to, to.String()
	// Unmarked outbox rows and the changes that a snapshot needs are known only when the stream resends them. So
	// the slot stays behind, unless the server cannot decode the skipped WAL.
	if to <= at.LSN {
		m.resend = true
		if to < at.LSN {
			r.Direction, m.undone = "backwards", checkpoint.UndoneReads(s.Live.Members, to)
		}
	} else {
		r.Direction, m.resend = "forwards", s.unmarked() && !m.replace && r.Changes >= 0
	}
	text, err := s.assess(ctx, &m, &r, begin)
	if err != nil {
		return r, err
	}
	if err := o.Confirm(text); err != nil {
		return r, err
	}
	return r, s.applySet(ctx, o, m)
}

// assess finds out what a move loses, and returns the text for the confirmation prompt. The WAL can be decoded from
// begin on.
func (s *session) assess(
	ctx context.Context, m *movement, r *SetResult, begin checkpoint.LSN,
) (text string, err error) {
	text = s.consequences(*m, *r, begin)
	skipsWAL := m.newSlot
	if skips := r.Changes != 0 || begin > s.Live.Position.LSN; skips && r.Direction == "forwards" && !skipsWAL {
		m.skipped = advise.Outboxes(s.Live)
	}
	r.Outboxes = m.skipped
	if s.Live.IsZero() {
		more, err := s.assessHistory(ctx, m)
		return text + more, err
	}
	if !skipsWAL && !s.decision.LostCommits {
		return text, nil
	}
	s.gap = &gap{skipsWAL: skipsWAL, why: stale.WhyRecovered}
	// As long as events do not wait, or no mark could keep their order, an outbox that cannot be judged gets a warning.
	mustJudge := func(table string) bool { return skipsWAL && s.o.EventsWait && s.o.SendsOnlyPending(table) }
	if err := s.inspectGap(ctx, mustJudge); err != nil {
		return "", err
	}
	r.Outboxes = append(r.Outboxes, s.gap.inDoubt()...)
	lines := slices.Concat([]string{text}, s.gap.steps(), prefixed("warning: ", s.gap.losses()))
	return strings.Join(append(lines, undoneLines(s.gap.undoneEvents)...), "\n"), nil
}

// assessHistory decides about the existing rows of the outboxes, if there is no checkpoint. Only a connector that has
// run before has an anchor slot, and without marks all its rows would look pending.
func (s *session) assessHistory(ctx context.Context, m *movement) (text string, err error) {
	s.topics = &newTopics{}
	if err := s.listTables(ctx); err != nil {
		return "", err
	}
	var read []snapshot.Published
	for _, t := range s.topics.outboxes {
		if s.facts.Anchor.Name != "" && s.o.After.Of(t.String()) == connector.AfterKeep {
			m.unread = append(m.unread, t)
		} else if s.o.Snapshot.ReadsOutbox(t.String()) {
			read = append(read, t)
		}
	}
	if len(m.unread) > 0 {
		text += " The existing rows of these outboxes are not read, so their earlier events are not sent: " + listOf(m.unread) + "."
	}
	if len(read) > 0 {
		text += " The rows of these outboxes are sent unless they are marked, even if they were sent before: " + listOf(read) + "."
	}
	if len(s.o.Router.Outbox) > 0 {
		text += " To send only the events that the topics lack, answer no, and run: " + advise.AcceptKafkaCommand
	}
	return text, nil
}

// unmarked reports whether rows of an outbox may be delivered and not marked yet.
func (s *session) unmarked() bool {
	a := s.Live.After
	return a != nil && a.Done.Before(s.Live.Position.Next())
}

// consequences describes the move for the confirmation prompt. The WAL can be decoded from begin on.
func (s *session) consequences(m movement, r SetResult, begin checkpoint.LSN) string {
	at := s.Live.Position.LSN
	var text string
	switch {
	case s.Live.IsZero():
		text = fmt.Sprintf("There is no checkpoint, so the connector starts anew at %s. It delivers everything that was "+
			"committed after that, and reads the tables as on a first start.", m.to)
	case m.newSlot:
		text = fmt.Sprintf("The connector goes from %s to the new slot at %s. The stream lacks what was committed "+
			"before that slot, so it is sent from the rows that still exist.", at, m.to)
	case r.Direction == "backwards":
		text = fmt.Sprintf("The connector goes back from %s to %s. Everything committed after %s is delivered again "+
			"to the live topics, in order and with its original positions. Consumers that do not deduplicate by "+
			"position see it twice.", at, m.to, m.to)
		if len(m.undone) > 0 {
			text += fmt.Sprintf(" That undoes the last re-read of these tables, so they are read again, "+
				"or get a warning if their snapshots are off: %s.",
				strings.Join(m.undone, ", "))
		}
	case r.Direction == "forwards":
		text = fmt.Sprintf("The connector goes from %s forwards to %s. %s are skipped and never delivered; "+
			"walrelay verify -c FILE --repair then sends the rows that differ.", at, m.to, skipped(r))
		if begin > at {
			text += fmt.Sprintf(" The slot no longer sends the changes between %s and %s, so they are not counted.",
				at, begin)
		}
		if s.unmarked() && !m.resend {
			text += " Delivered outbox rows that are not yet marked or deleted may stay pending."
		}
	default:
		text = fmt.Sprintf("The connector continues at %s.", m.to)
	}
	if at := s.Live.Position.Cut; m.keep && !at.IsZero() {
		text += fmt.Sprintf(" It is in the middle of the transaction with commit LSN %s: "+
			"its first %d changes are delivered and are not repeated. The rest follows; "+
			"to skip it, pass an LSN after the transaction's end.", at.CommitLSN, at.Changes)
	}
	if m.replace {
		text += fmt.Sprintf(" Slot %s is replaced by a copy of the anchor slot.", s.o.Slot)
	}
	if was := s.Live.Source.Timeline; was != 0 && was != s.DB.Timeline {
		text += fmt.Sprintf(" The checkpoint moves from timeline %d to %d. Undelivered changes of the old timeline "+
			"are lost, and delivered changes that the new timeline lacks stay in Kafka.", was, s.DB.Timeline)
	}
	return text
}

func (s *session) refuseNoSlot() error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("slot %s does not exist on this server, or is lost, and there is no anchor slot to "+
			"recreate it from", s.o.Slot),
		Risk: "changes committed before a new slot exists are not streamed",
	},
		"replace the slot, and send what is missing: "+advise.Recover(s.decision.NeedsAcceptance()))
}

// refuseBack explains why the connector cannot go back to an LSN.
func (s *session) refuseBack(ctx context.Context, to checkpoint.LSN) error {
	if s.Oldest == 0 {
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("there is no anchor slot, so no WAL is retained to go back to %s", to),
		}, s.WithoutWAL()...)
	}
	s.selectOrDefault(s.Oldest)
	reach, err := s.OldestTime(ctx)
	if err != nil {
		return err
	}
	return s.RefuseOld(to, reach)
}
