package outbox

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/tablestate/memberstate"
)

// Kept has, by OID, the tables that ran with after: keep before their rows were marked or deleted. Rows of transactions
// below its xid are from that time. Nobody will mark them, so they do not count as pending. Kept decides nothing about
// delivery or marks.
type Kept map[uint32]checkpoint.XID

// maxKeptAge is a little below the number of transactions after which the 32 bits of xmin cannot be compared.
const maxKeptAge = 2_000_000_000

// FindKept returns the stored bounds of targets, and new ones for those whose after has just changed. hasBacklog
// reports whether an entry's existing rows are sent.
func FindKept(
	ctx context.Context, conn *pgx.Conn, cp checkpoint.Checkpoint, targets []*Target, hasBacklog func(entry string) bool,
) (Kept, error) {
	next, err := nextXID(ctx, conn)
	if err != nil {
		return nil, err
	}
	var marked map[uint32]checkpoint.AfterTable
	if cp.After != nil {
		marked = cp.After.Tables
	}
	kept := Kept{}
	for _, t := range targets {
		m := cp.Members[t.String()]
		streamed := m.Outbox && m.OID == t.OID && memberstate.IsCaptured(m)
		allRead := cp.Tables[t.OID].State == checkpoint.TableDone || !hasBacklog(t.Entry)
		if stored, ok := marked[t.OID]; ok {
			kept[t.OID] = stored.KeptBelow
		} else if streamed && allRead {
			kept[t.OID] = next
		} else if cp.Tables[t.OID].Unpublished == BeginsSelected { // the bound was one of another cluster
			kept[t.OID] = next
		}
	}
	return kept, nil
}

func nextXID(ctx context.Context, conn *pgx.Conn) (checkpoint.XID, error) {
	var xid int64
	err := conn.QueryRow(ctx, "SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())::text::int8").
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
