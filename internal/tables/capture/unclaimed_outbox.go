package capture

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// unclaimedOutboxes makes the stream wait for an instance with a newer file, whose script has published an outbox.
// That is needed only if the table keeps no rows. Otherwise the backlog sends them, and until then another sender may
// still mark them: a wait would then repeat its events.
type unclaimedOutboxes struct {
	planner *Planner
	passed  map[uint32]bool // the result of Planner.Unclaimed when a table was last checked
}

// check returns survey.ErrHeld if c is an event of such an outbox.
func (u unclaimedOutboxes) check(ctx context.Context, c *replication.Change) error {
	p, rel := u.planner, c.Relation
	if !p.EventsWait || p.Existing || c.Op != replication.OpCreate {
		return nil
	}
	if p.Checkpoint.Position.HasTransaction(c.Txn.CommitLSN) {
		return nil
	}
	unclaimed := p.Unclaimed(rel.OID)
	if was, checked := u.passed[rel.OID]; checked && was == unclaimed {
		return nil
	}
	u.passed[rel.OID] = unclaimed
	unexpected := unclaimed || !p.Selection.Selects(rel.OID, rel.Schema, rel.Name) // the survey may not have run yet
	if !unexpected || p.Selection.IsOutbox(rel) {
		return nil
	}
	return u.holdIfEmpty(ctx, rel.OID)
}

// holdIfEmpty may miss a row whose commit is not visible yet. The next session then finds it.
func (u unclaimedOutboxes) holdIfEmpty(ctx context.Context, oid uint32) error {
	ctx, cancel := queryContext(ctx)
	defer cancel()
	var publication, schema, name string
	var readable bool
	err := postgres.QueryRow(ctx, u.planner.Conn, `
SELECT p.pubname::text, n.nspname::text, c.relname::text, pg_catalog.has_table_privilege(c.oid, 'SELECT')
       AND pg_catalog.has_schema_privilege(n.oid, 'USAGE') AND NOT pg_catalog.row_security_active(c.oid)
  FROM pg_catalog.pg_publication p JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid
  JOIN pg_catalog.pg_class c ON c.oid = r.prrelid JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.oid = $1 AND p.pubname::text = ANY ($2) AND NOT p.pubupdate`,
		oid, u.planner.Publications).Scan(&publication, &schema, &name, &readable)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	} else if err != nil {
		return fmt.Errorf("look up the publication of table %d: %w", oid, err)
	}
	hasOtherNameNow := u.planner.Selection.Selects(oid, schema, name) && !u.planner.Unclaimed(oid)
	if hasOtherNameNow || u.planner.Selection.IsOutbox(&replication.Relation{OID: oid, Schema: schema, Name: name}) {
		return nil
	}
	if readable {
		if kept, err := replication.HasRows(ctx, u.planner.Conn, schema, name); kept || err != nil {
			return err
		}
	}
	drop := "ALTER PUBLICATION " + replication.SQLName(publication) +
		" DROP TABLE ONLY " + replication.SQLName(schema, name)
	return advise.Wrap(fmt.Errorf("%w: %s.%s is published like an outbox, and its rows cannot be read later, "+
		"but this file has no entry for it", survey.ErrHeld, schema, name),
		"restart with the file that has the entry",
		"or, only if nobody needs its events, which are then lost: "+problem.Run(drop))
}
