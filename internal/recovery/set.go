package recovery

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector/ownership"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/verify"
	"github.com/walrelay/walrelay/replication"
)

// SetOptions configures Set.
type SetOptions struct {
	Options
	// LSN is the new position. With AcceptSource, 0 means the slot's position, or the checkpoint's if that is later
	// and the source is unchanged.
	LSN checkpoint.LSN
	// Changes, if not 0, means that LSN is a transaction's commit LSN, and skips that many of its changes too.
	Changes uint64
	// AcceptSource adopts the server as the checkpoint's source, whatever its system identifier, database and
	// timeline.
	AcceptSource bool
	// Comparison compares the tables of such a server with their topics.
	Comparison verify.Options
	// Once is for run --from-lsn. It only moves backwards, and does nothing if the checkpoint records a rewind to
	// LSN.
	Once bool
	// Takeover first terminates the walsender that holds the slot.
	Takeover bool
	// Confirm is called before anything is changed. An error cancels the move.
	Confirm func(consequences string) error
	// ConfirmLoss is called first, if Kafka has lost a part of the last delivery. If it is nil, that is refused.
	ConfirmLoss kafka.ConfirmLoss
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
// transactional id. It returns a *checkpoint.Refusal if an instance is running.
func Set(ctx context.Context, o SetOptions) (SetResult, error) {
	s := newSession(o.Options)
	defer s.close(ctx)
	k, err := o.OpenKafka(ctx)
	if err != nil {
		return SetResult{}, err
	}
	defer k.Close()
	s.catalog = k.Topics
	store := k.Store
	found := false
	if s.Live, found, err = store.Peek(ctx); err != nil {
		return SetResult{}, err
	}
	switch {
	case o.Once && !found:
		return SetResult{}, &checkpoint.Refusal{
			What: fmt.Sprintf("there is no checkpoint in topic %s, so the connector cannot go back to %s",
				o.Checkpoint.Topic, o.LSN),
			Remedy: "start without --from-lsn",
		}
	case o.Once && s.Live.Rewound == o.LSN:
		return s.alreadyRewound(), nil
	case !found && !o.AcceptSource && o.LSN == 0:
		return SetResult{}, &checkpoint.Refusal{
			What:   fmt.Sprintf("there is no checkpoint in topic %s", o.Checkpoint.Topic),
			Remedy: "set the start position with --lsn",
		}
	}
	if err := s.readAnchor(ctx); err != nil {
		return SetResult{}, err
	}
	claims, err := replication.ReadClaims(ctx, s.Conn, o.Publications.Owner)
	if err != nil {
		return SetResult{}, err
	}
	if err := s.verifyCheckpoint(claims, o.AcceptSource); err != nil {
		return SetResult{}, err
	}
	if err := ownership.VerifySlot(ctx, store, claims, s.DB, s.Live); err != nil {
		return SetResult{}, err
	}
	slot, exists, err := replication.ReadSlot(ctx, s.Conn, o.Slot)
	if err != nil {
		return SetResult{}, err
	}
	if err := s.verifyOwner(claims, slot, exists, found); err != nil {
		return SetResult{}, err
	}
	if exists && slot.Active && o.Takeover {
		if _, err := replication.TerminateHolder(ctx, s.Conn, o.Slot); err != nil {
			return SetResult{}, err
		}
		if err := s.awaitFree(ctx); err != nil {
			return SetResult{}, err
		}
		// The holder may have confirmed more before it ended.
		if slot, exists, err = replication.ReadSlot(ctx, s.Conn, o.Slot); err != nil {
			return SetResult{}, err
		}
	}
	if exists && slot.Active {
		return SetResult{}, s.refuseHeld(slot.ActivePID)
	}
	if o.LSN > s.DB.WALEnd {
		return SetResult{}, fmt.Errorf("%s is beyond the end of the WAL, which is at %s on timeline %d",
			o.LSN, s.DB.WALEnd, s.DB.Timeline)
	}
	if (!exists || slot.Invalidation != "") && (o.LSN == 0 || s.Oldest == 0) {
		return SetResult{}, s.refuseNoSlot()
	}
	if err := store.EnsureTopic(ctx); err != nil { // after the checks, so that a refusal creates nothing
		return SetResult{}, err
	}
	// Invariant 3: fence, then read. An instance that acquires the slot in the meantime fences us, and our
	// checkpoint is not committed.
	if s.producer, err = kafka.NewProducer(o.Producer, s.catalog, kafka.NewMetrics(nil)); err != nil {
		return SetResult{}, err
	}
	var stream *replication.Stream
	if exists && slot.Invalidation == "" {
		if stream, err = s.acquireSlot(ctx, slot.ConfirmedFlush); err != nil {
			return SetResult{}, err
		}
		defer stream.Abort()
	}
	fence := kafka.FenceOptions{Confirmed: slot.ConfirmedFlush, ConfirmLoss: o.ConfirmLoss}
	if err := s.producer.FenceWith(ctx, fence); err != nil {
		return SetResult{}, err
	}
	if s.Live, _, err = store.Load(ctx); err != nil {
		return SetResult{}, err
	}
	return s.move(ctx, o, slot, stream)
}

// verifyCheckpoint refuses the checkpoint of another connector or source. With acceptSource, a stopped connector may
// move to another source.
func (s *session) verifyCheckpoint(claims replication.Claims, acceptSource bool) error {
	owner := replication.OwnerOf(s.Live)
	if acceptSource && owner.Connector == s.o.Publications.Owner.Connector && !claims.Slots[owner.Slot].Active {
		return nil
	}
	if err := claims.VerifyCheckpoint(s.o.Checkpoint.Topic, owner, s.Live.Source, s.DB); err != nil || acceptSource {
		return err
	}
	return replication.CheckSource(s.Live.Source, s.DB)
}

// verifyOwner refuses to move another owner's slot. known means that the connector has a checkpoint.
func (s *session) verifyOwner(claims replication.Claims, slot replication.Slot, exists, known bool) error {
	if exists {
		if err := replication.VerifySlotKind(slot, s.DB.Name); err != nil {
			return err
		}
	}
	claims = claims.Trust(s.Live, s.DB)
	if err := claims.VerifySlot(s.o.Slot); err != nil {
		return err
	}
	if exists && !known && !claims.OwnsSlot(s.o.Slot) && s.o.Slot != s.o.DefaultSlot &&
		strings.HasPrefix(s.o.Slot, "walrelay_") {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("slot %s is named like another connector's slot, and nothing shows that connector "+
				"%s used it", s.o.Slot, s.o.Publications.Owner.Connector),
			Risk:   "the other connector would lose its position",
			Remedy: "correct source.slot in the configuration; by default the slot is named after the connector",
		}
	}
	return nil
}

// alreadyRewound is the result if an earlier start did the rewind.
func (s *session) alreadyRewound() SetResult {
	at := s.Live.Position.LSN.String()
	return SetResult{From: at, To: at, Direction: "none", SystemID: s.Live.Source.SystemID, Already: true}
}

func (s *session) refuseHeld(pid int32) error {
	return &checkpoint.Refusal{
		What: fmt.Sprintf("slot %s is in use by process %d of the server: an instance of this connector is "+
			"running", s.o.Slot, pid),
		Risk:   "two processes would move the position concurrently",
		Remedy: "stop the connector, then run this command again",
	}
}

// readAnchor connects and reads the anchor slot's position, if the slot exists.
func (s *session) readAnchor(ctx context.Context) error {
	if err := s.Connect(ctx); err != nil {
		return err
	}
	s.Source = replication.AnchorName(s.o.Slot)
	anchor, found, err := replication.ReadSlot(ctx, s.Conn, s.Source)
	if found && anchor.Invalidation == "" {
		s.Oldest = anchor.ConfirmedFlush
	}
	return err
}

// selectOrDefault is selectPublications for a checkpoint that may list no publications.
func (s *session) selectOrDefault(lsn checkpoint.LSN) {
	if s.SelectPublications(lsn); len(s.Publications) == 0 {
		s.Publications = []string{s.o.Publications.Publication}
	}
}

// acquireSlot starts streaming from the live slot, which is the lease.
func (s *session) acquireSlot(ctx context.Context, confirmed checkpoint.LSN) (*replication.Stream, error) {
	s.selectOrDefault(confirmed)
	if !s.Live.IsZero() && !s.sameCluster() { // the horizons are LSNs of the old server
		s.Publications = s.o.PublicationNames()
	}
	stream, err := s.Acquire(ctx)
	if errors.Is(err, replication.ErrSlotActive) {
		return nil, s.refuseHeld(0)
	}
	return stream, err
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
	foreign := o.AcceptSource && s.Live.Source != s.DB.Source()
	switch {
	case o.Once && to > at.LSN:
		return r, advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("--from-lsn %s is ahead of the checkpoint, which is at %s", to, at.LSN),
			Risk: "the changes in between would never be delivered",
		},
			"start without --from-lsn",
			"to skip them on purpose: "+advise.SetLSN(to.String()))
	case to == 0 && foreign:
		to = slot.ConfirmedFlush
	case to == 0: // the source was accepted earlier; only the slot may be behind
		to = max(at.LSN, slot.ConfirmedFlush)
	}
	// A slot cannot move backwards. It is then replaced by a copy of the anchor slot, as a lost slot is.
	m := movement{replace: stream == nil || to < slot.ConfirmedFlush, foreign: foreign}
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
	asked := to
	switch {
	case m.foreign && !m.replace:
		// LSNs of different clusters are not comparable.
	case to == at.LSN:
		m.keep = true // including a cut transaction
	case m.replace && !m.foreign && !s.Live.IsZero() && to > at.LSN:
		to, err = s.countFromAnchor(ctx, to, &r)
	case m.replace:
		s.selectOrDefault(to)
		to, _, err = s.EndBefore(ctx, max(s.Oldest, to-min(to, pastwal.MaxCommitRecord)), to, time.Time{})
	case to < at.LSN:
		to, _, err = s.LastEnd(ctx, stream, slot.ConfirmedFlush, to, time.Time{})
	case o.LSN == 0: // the slot has nothing before its own position
	default:
		to, err = s.countSkipped(ctx, stream, max(at.LSN, slot.ConfirmedFlush), to, &r)
	}
	if err != nil {
		return r, err
	}
	if !m.foreign && asked >= at.LSN {
		to = max(to, at.LSN)
		// Nothing ends between the delivered part of a cut transaction and its commit.
		if m.keep = to <= max(at.LSN, at.Cut.CommitLSN); m.keep {
			to, r.Transactions, r.Changes = max(at.LSN, begin), 0, 0
		}
	}
	m.to, r.To = to, to.String()
	// Unmarked outbox rows and the changes that a snapshot needs are known only when the stream resends them. So
	// the slot stays behind, unless the server cannot decode the skipped WAL.
	switch {
	case m.foreign:
	case to <= at.LSN:
		m.resend = true
		if to < at.LSN {
			r.Direction, m.undone = "backwards", undoneReads(s.Live.Members, to)
		}
	default:
		r.Direction, m.resend = "forwards", s.unmarked() && !m.replace && r.Changes >= 0
	}
	text := s.consequences(m, r, begin)
	newSlot := o.AcceptSource && o.LSN == 0 && r.Direction == "forwards"
	if newSlot {
		text = fmt.Sprintf("The connector goes from %s forwards to the slot at %s. The stream skips what was committed "+
			"in between; verify --repair then sends it from the rows that still exist.", at.LSN, to)
	}
	if skips := r.Changes != 0 || begin > at.LSN; skips && r.Direction == "forwards" {
		m.atRisk = advise.Outboxes(s.Live)
	}
	if moved := m.foreign || newSlot; moved && !s.Live.IsZero() {
		r.Transactions, r.Changes = unknownCount, unknownCount // no slot of this server has the gap
		e, err := s.gatherEvidence(ctx, o, m, stream)
		if err != nil {
			return r, err
		}
		text += "\n" + e.String()
		m.atRisk = s.outboxesAtRisk(e, m.foreign)
	}
	lostSlot := at.LSN < begin && asked <= begin // nothing is skipped on purpose
	if m.foreign || lostSlot {
		lines, err := s.planBeginnings(ctx, o, &m)
		if err != nil {
			return r, err
		}
		text += lines
	}
	r.Outboxes = m.atRisk
	if err := o.Confirm(text); err != nil {
		return r, err
	}
	if stream != nil {
		stream.Abort()
	}
	return r, s.apply(ctx, o, slot, m)
}

// movement is the plan for a move.
type movement struct {
	to      checkpoint.LSN
	replace bool // replace the slot with a copy of the anchor slot
	keep    bool // keep the checkpoint's position, including a cut transaction
	resend  bool // the slot stays where it is
	foreign bool // the checkpoint belongs to another cluster or database
	// into, if not nil, is the new position, inside a transaction.
	into *checkpoint.Position
	// undone lists the tables that must be read again after a move backwards.
	undone []string
	// atRisk lists the outbox tables that may have events in the skipped WAL.
	atRisk []string
	// beginnings lists the outboxes that send those events from their pending rows instead.
	beginnings []beginning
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
	if m.foreign && !s.Live.IsZero() {
		text += fmt.Sprintf(" The checkpoint of cluster %s, database %q, timeline %d, is adopted for cluster %s, "+
			"database %q, timeline %d.",
			s.Live.Source.SystemID, s.Live.Source.Database, s.Live.Source.Timeline, s.DB.SystemID, s.DB.Name,
			s.DB.Timeline)
	} else if was := s.Live.Source.Timeline; was != 0 && was != s.DB.Timeline {
		text += fmt.Sprintf(" The checkpoint moves from timeline %d to %d. Undelivered changes of the old timeline "+
			"are lost, and delivered changes that the new timeline lacks stay in Kafka; "+
			"walrelay verify -c FILE --repair then sends the rows that differ.", was, s.DB.Timeline)
	}
	return text
}

func (s *session) refuseNoSlot() error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("slot %s does not exist on this server, or is lost, and there is no anchor slot to "+
			"recreate it from", s.o.Slot),
		Risk: "changes committed before a new slot exists are not streamed",
	},
		"if the slot is lost, first run "+problem.Run("walrelay slot drop -c FILE")+", which prints the next steps",
		"otherwise make sure that the publications exist, and create the slot in database "+s.DB.Name+": "+
			problem.Run(CreateSlotSQL(s.o.Slot)),
		"then continue at the slot's position: "+problem.Run("walrelay checkpoint set -c FILE --accept-source"),
		"after the start, send the rows that were missed: "+problem.Run(advise.Repair),
		"or, if the connector has no outbox, discard the position with "+problem.Run("walrelay reset -c FILE"))
}

// CreateSlotSQL returns the statement with which an operator creates the slot. --accept-source enables its failover.
func CreateSlotSQL(slot string) string {
	return fmt.Sprintf("SELECT pg_create_logical_replication_slot('%s', 'pgoutput')", slot) // a slot's name needs no escapes
}

// refuseBack explains why the connector cannot go back to an LSN.
func (s *session) refuseBack(ctx context.Context, to checkpoint.LSN) error {
	if s.Oldest == 0 {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("there is no anchor slot, so no WAL is retained to go back to %s", to),
			Remedy: "walrelay snapshot -c FILE --table T re-reads the current rows",
		}
	}
	s.selectOrDefault(s.Oldest)
	reach, err := s.OldestTime(ctx)
	if err != nil {
		return err
	}
	return s.RefuseOld(to, reach)
}
