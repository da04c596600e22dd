package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// beginning is an outbox that begins again after a lost slot. See DESIGN.md.
type beginning struct {
	target *outbox.Target
	undelivered.Pending
}

// planBeginnings sets m.beginnings, takes them out of m.atRisk, and returns their lines for the confirmation prompt.
func (s *session) planBeginnings(ctx context.Context, o SetOptions, m *movement) (text string, err error) {
	tables := slices.DeleteFunc(advise.Outboxes(s.Live), func(table string) bool { return !s.marksShowDelivery(table) })
	if len(tables) == 0 {
		return "", nil
	}
	if o.Comparison.Assumed, err = s.assumed(ctx, *m); err != nil {
		return "", err
	}
	finder, closeFinder, err := o.Comparison.OpenFinder(ctx)
	if err != nil {
		return "", err
	}
	defer closeFinder()
	for _, table := range tables {
		b, err := s.findPending(ctx, finder, table)
		switch {
		case err != nil:
			return "", err
		case b.Rows == 0: // the application may delete each row at once, so the warning stays
		case b.Doubt == nil, !m.foreign && s.allMarked(table):
			m.beginnings = append(m.beginnings, b)
			m.atRisk = slices.DeleteFunc(m.atRisk, func(name string) bool { return name == table })
			text += fmt.Sprintf("\nInstead of a repair, outbox %s begins again: %d pending rows are sent in order, and %d "+
				"are delivered already. Rows that the application has marked or deleted in the gap are not sent.",
				table, b.Rows-len(b.Delivered), len(b.Delivered))
		case s.o.EventsWait:
			return "", &checkpoint.Refusal{
				What: fmt.Sprintf("a pending row of outbox %s may be delivered already: %v", table, b.Doubt),
				Risk: "events would be sent twice, or after newer ones",
				Remedy: "fix that, and repeat the command; or, to accept late events, run it with " +
					"dead-letter.events: on-error",
			}
		default:
			text += fmt.Sprintf("\nwarning: newer events will overtake the pending rows of outbox %s, because one may be "+
				"delivered already: %v", table, b.Doubt)
		}
	}
	return text, nil
}

// marksShowDelivery reports whether the connector had to send, and then mark or delete, each pending row of an outbox.
func (s *session) marksShowDelivery(table string) bool {
	if s.Live.After == nil || s.o.After.Of(table) == outbox.Keep || s.o.Snapshot.Never {
		return false
	}
	oid := s.Live.Members[table].OID
	p := s.Live.Tables[oid]
	inFirstBacklog := p.State != checkpoint.TableDone && p.Unpublished != outbox.BeginsAgain
	if inFirstBacklog && glob.Value(s.o.Snapshot.Outbox, table) == plan.BacklogAll { // marked rows are unsent too
		return false
	}
	marks, wasMarked := s.Live.After.Tables[oid]
	keptAreKnown := marks.KeptBelow == 0 || s.sameCluster() // the bound is a transaction id
	return wasMarked && keptAreKnown
}

// allMarked reports whether the checkpoint proves that no delivered row of an outbox is pending.
func (s *session) allMarked(table string) bool {
	member := s.Live.Members[table]
	return !s.unmarked() && len(s.Live.After.Tables[member.OID].Rows) == 0 && !member.Stale
}

// findPending compares the pending rows of an outbox with its topics. It returns no rows if the outbox cannot begin again.
func (s *session) findPending(ctx context.Context, f *undelivered.Finder, table string) (b beginning, err error) {
	named, err := replication.Named(ctx, f.Conn, []string{table})
	oid, former := named[table], s.Live.Members[table].OID
	replaced := s.sameCluster() && oid != former // its successor begins as a new outbox
	if err != nil || replaced {
		return b, err
	}
	catalog := outbox.Catalog{
		Policies: s.o.After, Conn: f.Conn, NewRouter: func() (*router.Router, error) { return f.Router, nil },
	}
	b.target, err = catalog.Target(ctx, oid, table)
	if err != nil || b.target == nil || b.target.Order.Primary == nil {
		return b, err
	}
	if !s.o.Snapshot.ReadsOutbox(table) { // the rows that snapshot: none has left out must stay unsent
		if older, err := b.target.MayHaveOlder(ctx, f.Conn, s.Live.Members[table].Began.At); err != nil || older {
			return b, err
		}
	}
	if doubt, err := b.target.CheckGuess(ctx, f.Conn); err != nil || doubt != nil {
		return b, err
	}
	// Retention may have removed the events of rows from a time with after: keep.
	if kept, err := b.target.HasKept(ctx, f.Conn, s.Live.After.Tables[former].KeptBelow); err != nil || kept {
		return b, err
	}
	b.Pending, err = f.FindPending(ctx, table, b.target.NotPublished(), b.target.Key)
	return b, err
}

// beginAgain marks the delivered rows, and then gives their tables the progress of a new outbox in cp.
func (s *session) beginAgain(ctx context.Context, cp *checkpoint.Checkpoint, beginnings []beginning) error {
	marker := outbox.NewMarker(ctx, s.o.ConnectPrimary, s.o.Logger)
	defer marker.Close()
	tables := map[uint32]checkpoint.TableProgress{}
	maps.Copy(tables, cp.Tables)
	for _, b := range beginnings {
		if err := marker.Finish(b.target, b.Delivered); err != nil {
			return err
		}
		tables[b.target.OID] = checkpoint.TableProgress{
			Table: b.target.String(), State: checkpoint.TableWaiting, Beside: true, Unpublished: outbox.BeginsAgain,
			Began: tables[b.target.OID].Began, // verify excuses the rows that were marked earlier
		}
	}
	cp.Tables = tables
	return nil
}
