package outbox

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// Table is an outbox table as the configuration and its columns describe it.
type Table struct {
	OID          uint32
	Schema, Name string
	Entry        string // name of its outbox entry; may be a former name of the table
	After        string // Keep, Mark or connector.AfterDelete
	EventID      string // the column of the event's id; empty if the id is inside a column
	// Where is the SQL condition for rows that are events. It is empty if all are.
	Where string
	// Mark is the column that shows whether a row is published. Pending is the SQL condition for unpublished rows.
	// Published is the SQL expression that Mark is set to. All are empty if the table has no such column.
	Mark, Pending, Published string
	// Values lists the texts of Mark that count as published. It is nil for a timestamp, where any value does.
	Values []string
	// Created is the column with the row's creation time, if there is one.
	Created string
	Order   Order
	// KeyWarning, if not empty, names a column that looks like the record key, while the event id is the key.
	KeyWarning string

	// numbers returns the numbers of the columns of some rows, which may have other names than the table has now.
	numbers func(*replication.Relation) ([]int16, error)
	padded  bool    // Mark may be a char(n)
	layout  *layout // not nil if Mark is a guess; see CheckGuess

	ignoredKey *checkpoint.Refusal // KeyWarning, for a new outbox

	keyWithoutIndex []string // identifies a row if the table has no unique index; see extendKey
}

// ReadTable describes an outbox table by its entry in r and the catalog. Whatever needs to know which rows are
// published gets it from here. It returns a *checkpoint.Refusal if the entry's published does not fit the table.
func ReadTable(
	ctx context.Context, conn *replication.Conn, r *router.Router, rel *replication.Relation, after string,
) (Table, error) {
	facts, err := replication.ReadColumnFacts(ctx, conn, rel.OID)
	if err != nil {
		return Table{}, err
	}
	rel, ofPartitions, err := withPartitionsKey(ctx, conn, rel, facts)
	if err != nil {
		return Table{}, err
	}
	c, err := r.OutboxColumns(rel)
	if err != nil {
		return Table{}, err
	}
	m, err := mappedBy(r, rel)
	if err != nil {
		return Table{}, err
	}
	b, err := m.backlog(r, facts)
	if err != nil {
		return Table{}, err
	}
	entry := m.entry(r.OutboxEntry(rel))
	order := orderFacts{ColumnFacts: facts, recognised: b, columns: c, mapped: entry.Columns}
	t := Table{
		OID: rel.OID, Schema: rel.Schema, Name: rel.Name, After: after, EventID: c.EventID, Created: c.Created,
		Where: c.Where, Order: newOrder(rel, order),
	}
	t.extendKey(ofPartitions)
	if t.ignoredKey = ignoredKey(rel, c, entry); t.ignoredKey != nil {
		t.KeyWarning = t.ignoredKey.What + ": " + t.ignoredKey.Risk + "; " + t.ignoredKey.Remedy
	}
	if entry.Published.Column != "" {
		err = t.readPublished(ctx, conn, entry)
	} else {
		t.guessMark(m, b)
	}
	return t, err
}

// ignoredKey names a column that init would make the key. Using it would move the keys of a running connector.
func ignoredKey(rel *replication.Relation, c outbox.Columns, entry *outbox.Options) *checkpoint.Refusal {
	if entry.EventRouter || len(c.Key) != 1 { // the event router's only key is the aggregate id
		return nil
	}
	var others []string
	for _, column := range rel.Columns {
		if column.Name != c.EventID {
			others = append(others, column.Name)
		}
	}
	ignored := naming.IgnoredKey(others)
	if ignored == "" {
		return nil
	}
	keep := fmt.Sprintf(`, or key: "{%s}" to keep the keys`, c.EventID)
	if entry.JSONKey || entry.JSONStrings {
		keep = "" // a template would turn a number into a JSON string
	}
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("column %q of outbox table %s.%s looks like the key, but is ignored", ignored, rel.Schema, rel.Name),
		Risk:   "the key is the event id, so related events are not in order",
		Remedy: fmt.Sprintf("in its outbox entry write columns: {partition_key: %q}%s", ignored, keep),
	}
}

// IsPublished reports whether a row counts as published. text is its mark, which is not NULL.
func (t *Table) IsPublished(text string) bool {
	if t.padded {
		text = strings.TrimRight(text, " ")
	}
	return t.Values == nil || slices.Contains(t.Values, text)
}

// String returns schema.table, unquoted.
func (t *Table) String() string { return t.Schema + "." + t.Name }

// SQL returns the table's name, quoted for the statements that walrelay runs.
func (t *Table) SQL() string { return pgx.Identifier{t.Schema, t.Name}.Sanitize() }

// PrintableSQL returns the table's name, quoted for a remedy. Unlike SQL, it survives a terminal and the clipboard.
func (t *Table) PrintableSQL() string { return quoting.SQLName(t.Schema, t.Name) }

// NotPublished returns the SQL condition for unmarked events. Without a mark column it matches all events.
func (t *Table) NotPublished() string { return t.events(cmp.Or(t.Pending, "true")) }

// events narrows an SQL condition to the rows that are events.
func (t *Table) events(condition string) string {
	if t.Where == "" {
		return condition
	}
	return "(" + condition + ") AND " + t.Where
}

// mustStay returns the SQL condition for rows that are pending or no events. The table must have a mark.
func (t *Table) mustStay() string {
	if t.Where == "" {
		return t.Pending
	}
	return "(" + t.Pending + ") OR NOT (" + t.Where + ")"
}

// Set is the SQL assignment that marks a row. The table must have a mark.
func (t *Table) Set() string {
	return pgx.Identifier{t.Mark}.Sanitize() + " = " + t.Published
}

// ParseTime parses a timestamp from a session in UTC. One without a zone counts as UTC too. ok is false for infinity
// and for years that do not have four digits.
func ParseTime(text string) (at time.Time, ok bool) {
	date, clock, _ := strings.Cut(strings.TrimSuffix(text, "+00"), " ")
	at, err := time.Parse(time.RFC3339, date+"T"+clock+"Z") // several times as fast as any other layout
	return at, err == nil
}
