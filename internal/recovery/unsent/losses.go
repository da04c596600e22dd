package unsent

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Purged returns the sign that rows of the gap may have been deleted, or "". Call it before AddNewRows.
func (s *Search) Purged(ctx context.Context) (string, error) {
	if s.holes > 0 {
		return fmt.Sprintf("%d numbers of column %q have neither a row nor an event", s.holes, s.Table.Order.Sequence.Column), nil
	}
	// A purge takes the oldest rows first. So it has not reached the gap if a row from before the gap is left.
	hasRecords := s.records.last.id != 0
	hadRecords := hasRecords || slices.ContainsFunc(s.records.topics, func(t *topic) bool { return !t.Uncut })
	member, wasKnown := s.o.Checkpoint.Members[s.Name]
	switch {
	case wasKnown && !s.o.Foreign && s.Table.OID != member.OID:
		return "another table has taken its name", nil
	case s.Table.After == connector.AfterDelete && slices.Contains(s.o.State.Transient, s.Name):
		return "the application deletes its rows before the connector does", nil
	case s.Table.After == connector.AfterDelete: // the connector itself has deleted those rows
	case s.Rows == 0:
		if unused, err := s.isUnused(ctx); unused || err != nil {
			return "", err
		}
		return "it has no rows, as when the application deletes each row at once", nil
	case !wasKnown: // it is newer than the checkpoint
	case s.isAlone && s.Table.EventID == s.Table.Order.Lead && s.lowest == s.records.highestID+1: // the gap's first row
	case hasRecords && s.isAlone && s.lastRow.id == 0:
		return "the row of the last delivered event is gone, because it was deleted or the server has lost its commit", nil
	case hadRecords && s.Rows == s.Send:
		return "all rows from before the gap are deleted", nil
	}
	return "", nil
}

// isUnused reports whether the outbox has never had a row. Only a vacuum or a rewrite can shorten its file. The
// statistics show a vacuum of deleted rows, but a failover resets them.
func (s *Search) isUnused(ctx context.Context) (unused bool, _ error) {
	err := postgres.QueryTable(ctx, s.o.Finder.Conn, `
SELECT relfilenode = oid AND pg_catalog.pg_relation_size(oid) = 0
   AND (reltuples < 0 OR $2 AND pg_catalog.pg_stat_get_tuples_inserted(oid) = 0)
  FROM pg_catalog.pg_class WHERE oid = $1`, s.Table.OID, s.o.SameServer).Scan(&unused)
	if err != nil {
		return false, fmt.Errorf("find out whether %s has had rows: %w", s.Name, err)
	}
	return unused && !s.o.Foreign, nil
}

// RepeatedIDs returns the warning that new events can have the ids of delivered ones, with the remedy, or "".
func (s *Search) RepeatedIDs(ctx context.Context) (string, error) {
	r, conn := &s.records, s.o.Finder.Conn
	if s.o.SameServer || s.Table.EventID == "" || r.highestID == none {
		return "", nil
	}
	var sequence string
	var last *int64
	err := postgres.QueryTable(ctx, conn, `
SELECT coalesce(s, ''), CASE WHEN pg_catalog.has_sequence_privilege(s, 'SELECT, USAGE')
       THEN coalesce(pg_catalog.pg_sequence_last_value(s::regclass), 0) END
  FROM pg_catalog.pg_get_serial_sequence($1::regclass::text, $2) s`, s.Table.OID, s.Table.EventID).Scan(&sequence, &last)
	if err != nil {
		return "", fmt.Errorf("look up the sequence of %s: %w", s.Name, err)
	}
	// Without the right to read the sequence, the rows show how far it is. The connector deletes those of after: delete.
	if last == nil && sequence != "" && s.Table.After != connector.AfterDelete {
		query := "SELECT pg_catalog.max(" + columnSQL(s.Table.EventID) + ")::int8 FROM " + s.Table.SQL()
		if err := conn.QueryRow(ctx, query).Scan(&last); err != nil {
			return "", fmt.Errorf("find the highest id of %s: %w", s.Name, err)
		}
	}
	setval := fmt.Sprintf("SELECT setval(%s, %d) FROM %s WHERE last_value <= %[2]d",
		replication.QuoteLiteral(sequence), r.highestID, sequence)
	mayBeOlder := s.o.Foreign || s.o.MayBeRestored
	if mayBeOlder && last == nil && sequence != "" {
		s.Setval = setval
	}
	lowest := r.reusedID
	if last != nil && s.isAlone {
		lowest = min(lowest, *last+1)
	}
	ids := fmt.Sprintf("ids %d to %d", lowest, r.highestID)
	switch {
	case s.reusesIDs && len(r.undone) == 0:
		ids = fmt.Sprintf("ids up to %d", r.highestID)
	case lowest > r.highestID, lowest == none:
		return "", nil
	}
	text := fmt.Sprintf("new events of outbox %s can repeat the delivered %s, and consumers skip an id that they have seen",
		s.Name, ids)
	if sequence == "" {
		return text + ": make the application continue above them", nil
	}
	return fmt.Sprintf("%s: move sequence %s past them with: %s; events that already have such an id are sent with it",
		text, sequence, setval), nil
}
