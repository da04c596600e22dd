package outbox

import (
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
)

// Order is the best approximation of the order in which the rows of an outbox table were written.
type Order struct {
	// Columns orders a backlog. They are NOT NULL, and unique together if the table has a primary key. Columns is nil
	// if no column is suitable.
	Columns []string
	Primary []string // the primary key, if any
	Lead    string   // the row number, or else the time; empty if there is neither
	// PerAggregate means that Columns keeps the events of an aggregate in order, unless ByTime is set and its transactions
	// have overlapped: now() is the start of a transaction, which may then wait for a later one.
	PerAggregate bool
	ByTime       bool // Columns begins with a time
	// Nullable lists the columns that would improve the order if they were NOT NULL.
	Nullable []string
	Sequence Sequence
	Serial   bool // the server draws Lead for one row after another; see ReadSerial
	Blocks   bool // the sequence of Lead gives out several numbers at a time; see ReadSerial

	notNull []string
	time    string // the column with the rows' creation time, if it is NOT NULL
}

// orderFacts is what the order of a table's rows is chosen from.
type orderFacts struct {
	replication.ColumnFacts
	recognised outbox.Backlog // what the names of the columns suggest without seq
	columns    outbox.Columns
	mapped     map[string]string // the entry's columns
}

// hasRowNumber reports whether the recognised order begins with a number that grows with each row. That of
// PRIMARY KEY (tenant_id, uuid) does not.
func (f orderFacts) hasRowNumber() bool {
	if !f.recognised.AggregateOrdered {
		return false
	}
	lead := f.recognised.Order[0]
	return len(f.recognised.Primary) == 1 || lead == "id" || lead == "sequence_num" || slices.Contains(f.Filled, lead)
}

// newOrder orders rows by a row number. Without one it uses their time, the number within their aggregate and the
// primary key. Table.ChooseOrder corrects that if the rows need it.
func newOrder(rel *replication.Relation, f orderFacts) Order {
	c, notNull := f.columns, f.NotNull
	o := Order{Primary: f.recognised.Primary, PerAggregate: f.hasRowNumber(), notNull: notNull}
	o.Sequence = newSequence(rel, f)
	if slices.Contains(notNull, c.Created) {
		o.time = c.Created
	}
	if f.recognised.Ordered {
		o.Lead = f.recognised.Order[0]
	}
	at := f.mapped["occurred"]
	atIsTime := at == c.Created || isTime(rel, at)
	if !f.recognised.AggregateOrdered && slices.Contains(notNull, at) && atIsTime {
		o.Lead = at
	}
	columns := []string{o.Lead}
	if !o.PerAggregate {
		columns = []string{o.Lead, c.Seq}
		o.PerAggregate, o.ByTime = slices.Contains(notNull, c.Seq), o.Lead != "" && !f.recognised.AggregateOrdered
		if o.PerAggregate && f.mapped["seq"] != "" && !f.recognised.Ordered {
			// The time of an event need not be that of its row, so the number is the better evidence.
			slices.Reverse(columns)
			o.ByTime = false
		}
		o.Nullable = slices.DeleteFunc([]string{c.Seq, c.Created}, func(name string) bool {
			return name == "" || slices.Contains(notNull, name)
		})
	}
	for _, name := range append(columns, o.Primary...) {
		known := slices.Contains(notNull, name) || slices.Contains(o.Primary, name)
		if known && !slices.Contains(o.Columns, name) {
			o.Columns = append(o.Columns, name)
		}
	}
	return o
}

// isTime reports whether a column is a timestamp, or an integer that can count from the epoch.
func isTime(rel *replication.Relation, name string) bool {
	types := []uint32{pgtype.TimestampOID, pgtype.TimestamptzOID, pgtype.Int4OID, pgtype.Int8OID}
	return slices.ContainsFunc(rel.Columns, func(c replication.Column) bool {
		return c.Name == name && slices.Contains(types, c.TypeOID)
	})
}

// ByXmin reports whether no column has an order. Transaction ids then precede Columns.
func (o Order) ByXmin() bool { return o.Lead == "" && !o.PerAggregate }

// SQL returns the list for ORDER BY. A read cannot continue after a row if that has transaction ids.
func (o Order) SQL() string {
	if o.ByXmin() || o.Columns == nil {
		return catalogsql.WriteOrder
	}
	return ColumnsSQL(o.Columns)
}

// ColumnsSQL returns a list of quoted names.
func ColumnsSQL(names []string) string { return columnList(names, "") }

// Allows reports whether a backlog can still be read by the columns with which its read began.
func (o Order) Allows(begun []string) bool {
	for _, column := range begun {
		if !slices.Contains(o.notNull, column) {
			return false
		}
	}
	for _, column := range o.Primary {
		if !slices.Contains(begun, column) {
			return false
		}
	}
	return begun != nil && o.Primary != nil
}

// Explain says in which order rows are sent if the order of their commits is gone. certain reports whether that keeps
// the events of an aggregate in order. Call ReadSerial first.
func (o Order) Explain() (text string, certain bool) {
	switch {
	case o.hasSequence():
		return fmt.Sprintf("column %q keeps the events of each aggregate in order", o.Sequence.Column), true
	case o.Serial:
		return fmt.Sprintf("column %q keeps the events of an aggregate in order, if the application locks the "+
			"aggregate before its insert", o.Lead), true
	case o.timeMayLead():
		return fmt.Sprintf("column %q orders the events, or column %q if the numbers come in blocks, and events of "+
			"concurrent transactions can swap", o.Lead, o.time), false
	case o.Blocks:
		return fmt.Sprintf("only column %q orders the events, and its numbers come in blocks, so events of different "+
			"writers can swap", o.Lead), false
	case o.Lead != "":
		return fmt.Sprintf("only column %q orders the events, and those of concurrent transactions can swap", o.Lead), false
	}
	return "no column shows the order of the events", false
}
