package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// abandonedSQL reports whether an insert that sets only the column $3 leaves the column $2 without the event's value:
// NULL, or for the payload ($4) a default. A trigger that names $2 may copy the value.
var abandonedSQL = `
SELECT CASE WHEN used.atthasdef OR used.attidentity <> '' THEN $4 ELSE NOT ` + catalogsql.RejectsNull("used") + ` END
       AND used.attgenerated = '' AND other.attgenerated = ''
       AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger t JOIN pg_catalog.pg_proc p ON p.oid = t.tgfoid
                        WHERE t.tgrelid = $1 AND t.tgenabled <> 'D' AND t.tgtype & 7 = 7 -- BEFORE INSERT FOR EACH ROW
                          AND pg_catalog.strpos(p.prosrc, $2) > 0)
  FROM pg_catalog.pg_attribute used JOIN pg_catalog.pg_attribute other USING (attrelid)
 WHERE attrelid = $1 AND used.attname = $2::text AND other.attname = $3::text`

// checkSwaps finds the outboxes whose events use a renamed column, while new rows fill the column with its former name.
// No such row can be delivered.
func (t *trial) checkSwaps(ctx context.Context, s *schema, tables []replication.Table) error {
	defer postgres.ReadTogether(t.conn, replication.OIDs(tables)).End()
	r, err := connector.NewStaticRouter(connector.RouterInput{Options: t.o.Router, Lookup: lookup.New(ctx, t.conn), Mappings: t.mappings})
	if err != nil {
		return err
	}
	for _, table := range tables {
		rel := s.relations[table.OID]
		if rel == nil || !t.o.isOutbox(table.String()) {
			continue
		}
		// The preview has reported an entry that does not fit.
		if uses, misfit := r.OutboxUses(rel); misfit == nil {
			if err := t.checkNamesakes(ctx, s, table, uses); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *trial) checkNamesakes(ctx context.Context, s *schema, table replication.Table, uses map[string][]string) error {
	for _, n := range t.mappings.Namesakes(table.OID) {
		var abandoned bool
		isPayload := slices.Contains(uses[n.Used], "payload")
		if err := t.conn.QueryRow(ctx, abandonedSQL, table.OID, n.Used, n.Other, isPayload).Scan(&abandoned); err != nil {
			return fmt.Errorf("read how column %s of %s is filled: %w", n.Used, table, err)
		}
		if !abandoned {
			continue
		}
		drop := "ALTER TABLE " + quoting.SQLName(table.Schema, table.Name) + " DROP COLUMN " + quoting.SQLName(n.Used)
		s.addAbout("migration-swaps-outbox-column", table.String(), Problem,
			"after the migration, no new event of outbox %s can be delivered: events keep using the renamed column %q, "+
				"but new rows fill %q", table, n.Used, n.Other).
			SetRemedy("end the migration with: " + problem.Run(drop) + "; or keep filling that column: with a trigger, " +
				"or from the application, with NOT NULL and no default")
	}
	return nil
}
