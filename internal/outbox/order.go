package outbox

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/outboxname"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// Order is the best approximation of the order in which the rows of an outbox table were written.
type Order struct {
	// Columns orders a backlog. They are NOT NULL, and unique together if the table has a primary key. Columns is nil
	// if no column is suitable.
	Columns []string
	Primary []string // the primary key, if any
	Lead    string   // the row number, or else the time; empty if there is neither
	// PerAggregate means that Columns keeps the events of an aggregate in order.
	PerAggregate bool
	// Nullable lists the columns that would improve the order if they were NOT NULL.
	Nullable []string

	notNull []string
}

// orderFacts is what the order of a table's rows is chosen from.
type orderFacts struct {
	replication.ColumnFacts
	recognised router.Backlog // what the names of the columns suggest without seq
	columns    router.OutboxColumns
	mapped     map[string]string // the entry's columns
	seqUnique  bool              // a unique index has columns.Seq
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

// numbersEvents reports whether the column seq is known to number the events of an aggregate. One named version may
// hold that of the payload's schema, and init maps it by its name alone.
func (f orderFacts) numbersEvents() bool {
	if seq := f.columns.Seq; outboxname.Fold(seq) != "version" {
		return seq != ""
	}
	mappedWithoutRowTime := f.mapped["seq"] != "" && !f.recognised.Ordered
	return f.seqUnique || mappedWithoutRowTime
}

// isUnique reports whether a column is part of a unique index.
func isUnique(ctx context.Context, conn *replication.Conn, oid uint32, column string) (unique bool, err error) {
	if column == "" {
		return false, nil
	}
	err = conn.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_index i JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid
                WHERE i.indrelid = $1 AND i.indisunique AND a.attname = $2 AND a.attnum = ANY (i.indkey))`,
		oid, column).Scan(&unique)
	if err != nil {
		return false, fmt.Errorf("read the unique indexes of table %d: %w", oid, err)
	}
	return unique, nil
}

// newOrder orders rows by a row number. Without one it uses the number within their aggregate, their time and the
// primary key. The time comes second because now() is the start of a transaction, which may then wait for a later one.
func newOrder(rel *replication.Relation, f orderFacts) Order {
	c, notNull := f.columns, f.NotNull
	o := Order{Primary: f.recognised.Primary, PerAggregate: f.hasRowNumber(), notNull: notNull}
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
		if f.numbersEvents() {
			slices.Reverse(columns)
		}
		seqLeads := f.numbersEvents() || o.Lead == ""
		o.PerAggregate = seqLeads && slices.Contains(notNull, c.Seq)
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
