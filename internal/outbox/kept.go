package outbox

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Kept has, by OID, the tables that ran with after: keep before their rows were marked or deleted. Rows of transactions
// below its xid are from that time. Nobody will mark them, so they do not count as pending. Kept decides nothing about
// delivery or marks.
type Kept map[uint32]checkpoint.XID

// Skipped has, by OID, when the outboxes began whose existing rows are not sent. Nobody will mark their older rows, so
// those do not count as pending either. Unlike Kept it is not stored, so a later snapshot: pending still reads them.
type Skipped map[uint32]checkpoint.CatalogPoll

// maxKeptAge is a little below the number of transactions after which the 32 bits of xmin cannot be compared.
const maxKeptAge = 2_000_000_000

// FindKept returns the stored bounds of targets, and new ones for those whose after has just changed. hasBacklog
// reports whether an entry's existing rows are sent.
func FindKept(
	ctx context.Context, conn *pgx.Conn, cp checkpoint.Checkpoint, targets []*Target, hasBacklog func(entry string) bool,
) (Kept, Skipped, error) {
	next, err := nextXID(ctx, conn)
	if err != nil {
		return nil, nil, err
	}
	var marked map[uint32]checkpoint.AfterTable
	if cp.After != nil {
		marked = cp.After.Tables
	}
	kept, skipped := Kept{}, Skipped{}
	for _, t := range targets {
		m := cp.Members[t.String()]
		streamed := m.Outbox && m.OID == t.OID && checkpoint.IsCaptured(m)
		allRead := cp.Tables[t.OID].State == checkpoint.TableDone || !hasBacklog(t.Entry)
		if stored, ok := marked[t.OID]; ok {
			kept[t.OID] = stored.KeptBelow
		} else if streamed && allRead {
			kept[t.OID] = next
		} else if cp.Tables[t.OID].Unpublished == BeginsSelected { // the bound was one of another cluster
			kept[t.OID] = next
		}
		switch {
		case hasBacklog(t.Entry), !t.readsAll:
		case m.OID == t.OID && !m.Began.IsZero():
			skipped[t.OID] = m.Began
		default: // it begins with this session
			skipped[t.OID] = checkpoint.CatalogPoll{Horizon: next}
		}
	}
	return kept, skipped, nil
}

func nextXID(ctx context.Context, conn *pgx.Conn) (checkpoint.XID, error) {
	var xid int64
	err := postgres.QueryOnce(ctx, conn, "SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())::text::int8").
		Scan(&xid)
	if err != nil {
		return 0, fmt.Errorf("read the next transaction id: %w", err)
	}
	return checkpoint.XID(xid), nil
}

// KeptSQL returns the condition for the rows below a bound of Kept.
func KeptSQL(ctx context.Context, conn *pgx.Conn, below checkpoint.XID) (string, error) {
	if below == 0 {
		return "false", nil
	}
	next, err := nextXID(ctx, conn)
	if err != nil || next < below || next-below > maxKeptAge { // a lower xid is that of another cluster
		return "false", err
	}
	return fmt.Sprintf("pg_catalog.age(xmin) > pg_catalog.age('%d'::xid)", uint32(below)), nil
}

// olderSQL returns the condition for the rows from before a poll. A time also finds those that have a newer
// xmin, as after an update or a move to another cluster. A time without a zone could be hours off.
func (t *Table) olderSQL(ctx context.Context, conn *pgx.Conn, poll checkpoint.CatalogPoll) (string, error) {
	older, err := KeptSQL(ctx, conn, poll.Horizon)
	if err != nil || t.Created == "" || poll.At.IsZero() {
		return older, err
	}
	return fmt.Sprintf("(%s OR pg_catalog.pg_typeof(%s) = 'timestamptz'::regtype AND (%[2]s < '%s') IS TRUE)",
		older, quoting.SQLName(t.Created), poll.At.UTC().Format(time.RFC3339Nano)), nil
}

// skippedNote tells the operator about the rows for which condition holds.
func skippedNote(t *Table, condition string) problem.Problem {
	note := problem.ID("outbox-rows-skipped").About(t.String(), fmt.Sprintf("outbox %s has rows from before it began, "+
		"which \"snapshot: none\" has skipped; walrelay leaves them alone, and does not count them as pending", t))
	note.Remedy = problem.Sentence("delete them once nobody needs them; this lists them: " +
		problem.Run(t.listPending(condition)))
	return note
}

// listPending returns the query for the pending rows for which condition holds. They may be unsent, so no message has
// a statement that marks them all.
func (t *Table) listPending(condition string) string {
	return "SELECT * FROM " + t.PrintableSQL() + " t WHERE (" + t.NotPublished() + ") AND " + condition
}

// keptWarning tells the operator about the rows for which condition holds. They stay in the table otherwise.
func keptWarning(t *Table, condition string) problem.Problem {
	verify := "walrelay verify -c FILE --table " + quoting.Shell(t.String())
	remedy := "find out whether each has its event, with " + problem.Run(verify) +
		"; this lists them: " + problem.Run(t.listPending(condition))
	return problem.Problem{
		Code: problem.OutboxMarks, Warning: true, Tables: []string{t.String()},
		Text: fmt.Sprintf("outbox %s has rows from before \"after: %s\" was set; walrelay leaves them alone, and does "+
			"not count them as pending", t, t.After),
		Advice:  problem.Advice{Command: verify, Remedy: problem.Sentence(remedy)},
		Message: problem.Message{Impact: "some may never have been sent", Steps: problem.Steps(remedy)},
	}
}
