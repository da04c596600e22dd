package outbox

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/replication"
)

// Sequence describes the column that numbers the events of an aggregate.
type Sequence struct {
	Column string // empty if there is none
	// Certain is false for a column named version, which may hold the version of the payload's schema.
	Certain bool
	// SharedKey means that a column other than the aggregate's id is the record key.
	SharedKey bool

	aggregate []string // the columns that identify an aggregate; nil if unknown
	rowNumber bool     // the table has one
}

func newSequence(rel *replication.Relation, f orderFacts) Sequence {
	column := func(field string) string {
		for _, c := range rel.Columns {
			if name := cmp.Or(f.mapped[field], field); c.Name == name || c.Name == strings.ReplaceAll(name, "_", "") {
				return c.Name
			}
		}
		return ""
	}
	seq, key := f.columns.Seq, ""
	s := Sequence{Column: seq, Certain: seq != "" && naming.Fold(seq) != "version", rowNumber: f.hasRowNumber()}
	if len(f.columns.Key) > 1 { // the last is the event id
		key = f.columns.Key[0]
	}
	if id := cmp.Or(column("aggregate_id"), key); id != "" {
		s.aggregate, s.SharedKey = []string{id, cmp.Or(column("aggregate_type"), id)}, key != "" && key != id
	}
	return s
}

// BySequence reports whether Columns begins with the sequence number, followed by a column that grows with new rows.
func (o Order) BySequence() bool {
	return len(o.Columns) > 1 && o.Columns[0] == o.Sequence.Column && o.Columns[1] == o.Lead
}

// sequenceMayLead reports whether the sequence number could correct Columns.
func (o Order) sequenceMayLead() bool {
	s := o.Sequence
	if !slices.Contains(o.notNull, s.Column) || o.Primary == nil || o.Columns[0] == s.Column {
		return false
	}
	if s.rowNumber {
		return s.Certain && s.aggregate != nil
	}
	return true
}

// hasSequence reports whether each row has a number within its aggregate.
func (o Order) hasSequence() bool {
	return o.Sequence.Certain && slices.Contains(o.notNull, o.Sequence.Column)
}

// leadBy moves a column to the front of Columns.
func (o *Order) leadBy(column string) {
	rest := slices.DeleteFunc(slices.Clone(o.Columns), func(name string) bool { return name == column })
	o.Columns = append([]string{column}, rest...)
}

// ChooseOrder puts the sequence number first in Order.Columns if the pending rows would otherwise contradict it. If
// they do not, the row number or time is better: it also orders aggregates that share a key, and often has an index.
// Without a sequence number, the time corrects row numbers that come in blocks.
// complete is false if open transactions may add rows, whose times are then the most likely to mislead.
func (t *Table) ChooseOrder(ctx context.Context, conn *replication.Conn, complete bool) (err error) {
	o, s := &t.Order, t.Order.Sequence
	if !o.sequenceMayLead() {
		return t.chooseTime(ctx, conn, complete)
	}
	leads := s.Certain && !s.rowNumber && !s.SharedKey
	if complete {
		if leads, err = t.contradictsSequence(ctx, conn); err != nil {
			return err
		}
	}
	if leads {
		o.leadBy(s.Column)
		o.ByTime = false
	}
	return nil
}

// contradictsSequence reports whether Order.Columns sorts a pending row after a higher number of its aggregate.
func (t *Table) contradictsSequence(ctx context.Context, conn *replication.Conn) (contradicts bool, err error) {
	s := t.Order.Sequence
	seq, aggregate := pgx.Identifier{s.Column}.Sanitize(), s.aggregateSQL()
	pending := " FROM " + t.SQL() + " t WHERE " + t.NotPublished()
	sql := fmt.Sprintf("SELECT EXISTS (SELECT FROM (SELECT %s < pg_catalog.lag(%[1]s) OVER (PARTITION BY %s ORDER BY %s)"+
		" AS back%s) r WHERE back)", seq, aggregate, columnList(t.Order.Columns, ""), pending)
	if s.rowNumber || !s.Certain { // a number that repeats is the weaker evidence then
		sql += fmt.Sprintf(" AND NOT EXISTS (SELECT%s GROUP BY %s, %s HAVING pg_catalog.count(*) > 1)",
			pending, aggregate, seq)
	}
	if err := conn.QueryRow(ctx, sql).Scan(&contradicts); err != nil {
		return false, fmt.Errorf("compare the order of the pending rows of %s with column %s: %w", t, seq, err)
	}
	return contradicts, nil
}

// aggregateSQL returns the expressions that group rows by aggregate. If that is unknown, all rows form one group.
func (s Sequence) aggregateSQL() string {
	if s.aggregate == nil {
		return "true::text"
	}
	return columnList(s.aggregate, "::text") // not every type can be sorted
}

// columnList quotes names, and adds a suffix to each.
func columnList(names []string, suffix string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = pgx.Identifier{name}.Sanitize() + suffix
	}
	return strings.Join(quoted, ", ")
}
