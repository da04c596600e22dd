package outbox

import (
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// Backlog describes how to read the rows that an outbox table has before streaming starts.
type Backlog struct {
	// Mark is the column that marks published rows: published_at, or else status. It is empty if there is none.
	Mark string
	// Pending is the SQL condition for unmarked rows. It is empty if Mark is.
	Pending string
	// Primary lists the primary key columns in table order, if any.
	Primary []string
	// Order lists the columns that best approximate insertion order. They are unique together if the table has a
	// primary key. It is nil if no column is suitable.
	Order []string
	// Ordered is true if Order starts with a row number or an insertion time.
	Ordered bool
	// AggregateOrdered is true if Order preserves the order of events within an aggregate. That needs a row number
	// or an aggregate sequence number.
	AggregateOrdered bool
	// Published is the SQL expression assigned to Mark once a row is published. It is empty if Mark is.
	Published string
}

// NewBacklog derives the Backlog from the columns of an outbox table. seq is Columns.Seq and may be empty.
//
// The mark column is one of:
//
//   - published_at, if it is a timestamp that is NULL in new rows. Any value means published.
//   - status, if it is an integer (1 means published), or text or an enum ('processed' means published). Any other
//     value, including NULL, means pending.
func NewBacklog(
	rel *replication.Relation, seq string, facts replication.ColumnFacts, typeOf TypeFunc,
) (Backlog, error) {
	types := map[string]*format.Type{}
	for _, c := range rel.Columns {
		t, err := typeOf(c.TypeOID)
		if err != nil {
			return Backlog{}, fmt.Errorf("look up the type of column %s: %w", c.Name, err)
		}
		types[c.Name] = t.Underlying()
	}
	var b Backlog
	for _, i := range rel.PrimaryKey {
		b.Primary = append(b.Primary, rel.Columns[i].Name)
	}
	notNull := func(column string) bool { return slices.Contains(facts.NotNull, column) }
	if !isInteger(types[seq]) || !notNull(seq) {
		seq = ""
	}
	b.order(types, seq, notNull)
	switch status := types["status"]; {
	case isTimestamp(types[publishedAt]) && !slices.Contains(facts.Required, publishedAt) &&
		!slices.Contains(facts.Filled, publishedAt):
		b.Mark, b.Pending, b.Published = publishedAt, `"published_at" IS NULL`, "pg_catalog.now()"
	case isInteger(status):
		b.Mark, b.Pending, b.Published = "status", `"status" IS DISTINCT FROM 1`, "1"
	case isText(status):
		b.Mark, b.Pending, b.Published = "status", `"status" IS DISTINCT FROM 'processed'`, "'processed'"
	case status != nil && status.Kind == format.KindEnum:
		// Compare as text, because the comparison fails if the enum lacks this label.
		b.Mark, b.Pending = "status", `"status"::pg_catalog.text IS DISTINCT FROM 'processed'`
		b.Published = "'processed'"
	}
	return b, nil
}

const publishedAt = "published_at"

// order sets Order. It prefers a primary key that is a row number. Otherwise it uses another row number or the
// insertion time, with the primary key as tie-breaker. seq is not a row number. It orders rows with no time or the
// same time, which is usual within a transaction.
func (b *Backlog) order(types map[string]*format.Type, seq string, notNull func(string) bool) {
	orders := func(name string) bool { return isInteger(types[name]) || isTimestamp(types[name]) }
	for _, name := range []string{"sequence_num", "id", "created_at", "occurred_at"} {
		if b.Order == nil && orders(name) && notNull(name) {
			b.Order = []string{name}
		}
	}
	if len(b.Primary) > 0 && orders(b.Primary[0]) && (b.Order == nil ||
		len(b.Primary) == 1 && isInteger(types[b.Primary[0]])) {
		b.Order = b.Primary[:1:1]
	}
	b.Ordered = b.Order != nil
	b.AggregateOrdered = b.Ordered && isInteger(types[b.Order[0]])
	if seq != "" && !b.AggregateOrdered {
		b.Order, b.AggregateOrdered = append(b.Order, seq), true
	}
	for _, name := range b.Primary {
		if !slices.Contains(b.Order, name) {
			b.Order = append(b.Order, name)
		}
	}
}

func isInteger(t *format.Type) bool { return hasOID(t, pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID) }

func isTimestamp(t *format.Type) bool { return hasOID(t, pgtype.TimestampOID, pgtype.TimestamptzOID) }

func isText(t *format.Type) bool {
	return hasOID(t, pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID)
}

func hasOID(t *format.Type, oids ...uint32) bool { return t != nil && slices.Contains(oids, t.OID) }
