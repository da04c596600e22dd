package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// errPublicationsReady ends a session, so that the next one subscribes to the publications whose horizons the slot has
// reached.
var errPublicationsReady = errors.New("the set of usable publications has changed")

// subscription lists the publications that a session passes to START_REPLICATION.
type subscription []string

func (s subscription) has(name string) bool { return slices.Contains(s, name) }

// canExtend reports whether a new session could subscribe to another publication once confirmed is confirmed.
func (s subscription) canExtend(list []checkpoint.Publication, confirmed checkpoint.LSN) bool {
	return slices.ContainsFunc(list, func(p checkpoint.Publication) bool {
		return p.Horizon > 0 && confirmed >= p.Horizon && !s.has(p.Name)
	})
}

// raiseHorizons moves the known horizons of unsubscribed publications up to p. It does not modify list.
//
// A publication must not be added while the server resends WAL that was delivered without it. Its changes would be
// mistaken for delivered ones, and the changes of a cut transaction would be numbered differently.
func (s subscription) raiseHorizons(list []checkpoint.Publication, p checkpoint.Position) []checkpoint.Publication {
	least := p.LSN
	if !p.Cut.IsZero() {
		least = p.Cut.CommitLSN + 1 // any position after the cut transaction
	}
	var raised []checkpoint.Publication // a copy, because the last checkpoint shares list
	for i := range list {
		if list[i].Horizon == 0 || list[i].Horizon >= least || s.has(list[i].Name) {
			continue
		}
		if raised == nil {
			raised = slices.Clone(list)
		}
		raised[i].Horizon = least
	}
	if raised == nil {
		return list
	}
	return raised
}

// publications returns the connector's publications, with the horizons that the checkpoint has for them.
func (s *session) publications() []checkpoint.Publication {
	var list []checkpoint.Publication
	for _, name := range s.o.PublicationNames() {
		p := checkpoint.Publication{Name: name}
		for _, known := range s.facts.Checkpoint.Publications {
			if known.Name == name && (name == s.facts.Publication || !s.publicationLost()) {
				p = known
			}
		}
		list = append(list, p)
	}
	return list
}

// choosePublications decides which publications to subscribe to. A standby instance may have waited for days, so it
// reloads the facts first: the slot, the xids and the horizons may all have moved.
func (s *session) choosePublications(ctx context.Context, waited bool) (err error) {
	if waited {
		s.created, s.creation = false, nil // another instance has used the slot since its creation
		if err := s.readDatabaseAndSlot(ctx); err != nil {
			return err
		}
		if s.facts.Checkpoint, _, err = s.store.Peek(ctx); err != nil {
			return onKafka(err)
		}
	}
	s.subscribed, s.from = nil, 0
	for _, p := range s.publications() {
		ok, err := s.canSubscribe(ctx, p)
		if err != nil {
			return err
		}
		if ok {
			s.subscribed = append(s.subscribed, p.Name)
		}
	}
	return nil
}

// canSubscribe reports whether START_REPLICATION may list a publication. One that is newer than the slot must wait for
// its horizon.
func (s *session) canSubscribe(ctx context.Context, p checkpoint.Publication) (bool, error) {
	switch {
	case s.created:
		return true, nil // this session created it before the slot
	case p.Horizon > 0 && s.facts.Slot.ConfirmedFlush >= p.Horizon:
		return true, nil
	case p.Horizon > 0 && p.Horizon < s.facts.Checkpoint.Position.LSN:
		// A session without the publication keeps its horizon at or above the position (raiseHorizons). So the last
		// session subscribed to it, after the slot was confirmed at the horizon. A server crash has moved the slot
		// back, but nothing before the horizon is needed any more.
		s.from = max(s.from, p.Horizon)
		return true, nil
	case p.Name == s.facts.Publication:
		// VerifyStart has refused it if it is known to be newer than the slot. If it is newer after all, the server
		// reports that before anything is lost (ReadOrder).
		return true, nil
	case !s.facts.Checkpoint.Position.Cut.IsZero() || s.facts.Slot.ConfirmedFlush < s.facts.Checkpoint.Position.LSN:
		// The resent WAL was delivered without it. Seq must be the same the second time, and additional changes
		// would be mistaken for delivered ones.
		return false, nil
	case !s.facts.Checkpoint.IsZero():
		// It was created while the slot was in use, unless the catalog proves otherwise.
		return replication.ProvablyOlder(ctx, s.conn, p.Name, s.facts.SlotName)
	}
	found, err := replication.PublicationExists(ctx, s.conn, p.Name)
	if err != nil || !found {
		return false, err
	}
	// The publication and the slot exist, but no checkpoint. Either a first start ended early, or somebody created
	// them by hand.
	order, err := replication.ReadOrder(ctx, s.o.Connect, p.Name, s.facts.SlotName)
	return order != replication.OrderSlotFirst, err
}

// resumePublications returns the publications for the session's checkpoints. The subscription was chosen before
// fencing. If the final checkpoint contradicts it, resumePublications returns errPublicationsReady.
func (s *session) resumePublications(found bool) ([]checkpoint.Publication, error) {
	list, confirmed, at := s.publications(), s.facts.Slot.ConfirmedFlush, s.facts.Checkpoint.Position
	// A publication that the previous instance used must be used from the first change on.
	if found && s.subscribed.canExtend(list, confirmed) {
		return nil, errPublicationsReady
	}
	resending := !at.Cut.IsZero() || confirmed < at.LSN
	for i, p := range list {
		if !s.subscribed.has(p.Name) || p.Horizon != 0 && p.Horizon <= confirmed {
			continue
		}
		// One that it did not use must not be used while its deliveries are resent, or inside a cut transaction.
		if resending && p.Name != s.facts.Publication {
			return nil, errPublicationsReady
		}
		// The next session may use it too: from here on, either all WAL is decoded with it or the stream fails.
		list[i].Horizon = confirmed
	}
	return list, nil
}

// syncPublications makes the managed publications match p, and logs what changed.
func syncPublications(
	ctx context.Context, conn *replication.Conn, p replication.Plan, tables *capture.State, log zerolog.Logger,
) (replication.Changes, error) {
	var text string
	if err := postgres.QueryRow(ctx, conn, `SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN '0/0'
 ELSE `+catalogsql.WALEnd+`::text END`).Scan(&text); err != nil {
		return replication.Changes{}, fmt.Errorf("look up the end of the WAL: %w", err)
	}
	before, err := checkpoint.ParseLSN(text)
	if err != nil {
		return replication.Changes{}, err
	}
	c, err := replication.Sync(ctx, conn, p)
	if len(c.Created)+len(c.Altered)+len(c.Repaired) == 0 { // otherwise the tables may have been published another way
		for _, t := range c.Added {
			tables.Published(t.OID, before)
		}
	}
	if err != nil {
		return c, err
	}
	for _, name := range c.Created {
		log.Info().Str("publication", name).Msg("publication created")
	}
	for _, name := range c.Altered {
		log.Warn().Str("publication", name).Msg("publication options were changed externally and are restored; " +
			"operations that it did not publish meanwhile are missing until its tables are re-read")
	}
	for _, name := range c.Repaired {
		log.Warn().Str("publication", name).Msg("reset the managed publication's schemas, row filters or column " +
			"lists to the configuration; this is expected after a change of source.rows; " +
			"to keep changes made by hand, set source.publication-mode: existing")
	}
	logTables(log, c.Added, logmsg.TableAdded)
	logTables(log, c.Removed, logmsg.TableRemoved)
	logTables(log, c.Moved, "table moved to the other publication")
	return c, nil
}

// lockWarnings returns a status warning for each table that syncPublications has skipped. For an outbox that is not
// published yet, it returns a problem.
func lockWarnings(locked []replication.PublishedTable, surveyed *survey.Result) (warnings []problem.Problem) {
	for _, t := range locked {
		warnings = append(warnings, problem.Problem{
			ID: "table-locked", Code: problem.Setup, Warning: !surveyed.IsUnpublishedOutbox(t.OID),
			Tables: []string{t.String()}, Text: t.String() + " " + logmsg.TableLocked,
		})
	}
	return warnings
}

func logTables(log zerolog.Logger, tables []replication.PublishedTable, msg string) {
	const limit = 20
	for _, t := range tables[:min(len(tables), limit)] {
		log.Info().Str("table", t.String()).Msg(msg)
	}
	if len(tables) > limit {
		log.Info().Int("more", len(tables)-limit).Msg(msg)
	}
}
