package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
)

// Without published in its entry, a table's column status is its mark: 1 or 'processed' means published. Frameworks
// use the same column otherwise, and 1 may mean "scheduled" or "failed". So whatever skips, marks or deletes rows by
// status first calls CheckGuess, which compares the table with the documented layouts.

// guessMark sets the mark that the names of the columns suggest.
func (t *Table) guessMark(m mapped, b outbox.Backlog) {
	t.Mark, t.Pending, t.Published = b.Mark, b.Pending, b.Published
	if t.Mark == "" || t.Published == markTime {
		return
	}
	t.Values, t.padded = []string{strings.Trim(b.Published, "'")}, true
	t.layout = &layout{
		documented: m.had("payload") && m.had("id", "event_id") &&
			m.had("event_type", "type", "aggregate_type", "aggregatetype"),
		retries: m.had("next_retry_at"),
	}
}

// layout is what a table's other columns say about its column status.
type layout struct{ documented, retries, noNumbers bool }

// IsGuess reports whether the mark is a column status that the entry does not describe.
func (t *Table) IsGuess() bool { return t.layout != nil }

// RefuseGuesses is for the first start with an outbox. It refuses what init does not guess either: what a number in
// status means, and that the event id is the key although a column looks like one. A connector that has sent events of
// the outbox must keep its guesses. readsMark means that the mark selects the rows to send.
func (t *Table) RefuseGuesses(ctx context.Context, conn *replication.Conn, readsMark bool) error {
	var refusals []error
	if needsMark := readsMark || t.After != connector.AfterKeep; needsMark && t.IsGuess() && t.Published == "1" {
		strict := *t
		strict.layout = &layout{noNumbers: true}
		doubt, err := strict.SampleGuess(ctx, conn) // the values only help the user
		if err != nil {
			return err
		}
		refusals = append(refusals, doubt.Refusal("in some frameworks 1 means scheduled or failed, so pending events "+
			"would be skipped"))
	}
	if t.ignoredKey != nil {
		refusals = append(refusals, t.ignoredKey)
	}
	return errors.Join(refusals...)
}

// Doubt explains why the column status may not mean what it does in the documented layouts.
type Doubt struct {
	table, reason string
	found         []string
	// AllNew means that the column is not an integer, and that every row has the value of a new row.
	AllNew bool
}

// String describes the doubt.
func (d *Doubt) String() string {
	found := "none"
	if len(d.found) > maxFound {
		found = quoteAll(d.found[:maxFound]) + " and more"
	} else if len(d.found) > 0 {
		found = quoteAll(d.found)
	}
	return fmt.Sprintf("cannot tell which rows of outbox table %s are published: its column status %s "+
		"(values found: %s)", d.table, d.reason, found)
}

// NameTheMark resolves a Doubt. It suggests no value: PUBLISHED means pending in one framework.
const NameTheMark = "in its outbox entry write published: {column: status, value: VALUE}, " +
	"with the value that a row has once its event is sent; list further such values under also"

// Refusal returns the error for an action that would rely on the guess.
func (d *Doubt) Refusal(risk string) *checkpoint.Refusal {
	return &checkpoint.Refusal{What: d.String(), Risk: risk, Remedy: NameTheMark}
}

// Warning returns the text for a connector that keeps running.
func (d *Doubt) Warning() string {
	return d.String() + `; 1 or "processed" still counts as published, but outbox clean deletes nothing; to resolve: ` +
		NameTheMark
}

const (
	maxFound = 10 // values in a message
	// sampleRows limits the work that a warning adds to the start of a running connector.
	sampleRows = 100_000
)

// CheckGuess reads the whole mark column. It returns nil if the mark is configured, absent or as documented.
func (t *Table) CheckGuess(ctx context.Context, conn *replication.Conn) (*Doubt, error) {
	return t.checkGuess(ctx, conn, false)
}

// SampleGuess is like CheckGuess, but does not delay a start. It reads a sample, and no rows if the table is locked.
// Use it only to warn.
func (t *Table) SampleGuess(ctx context.Context, conn *replication.Conn) (*Doubt, error) {
	return t.checkGuess(ctx, conn, true)
}

func (t *Table) checkGuess(ctx context.Context, conn *replication.Conn, sample bool) (*Doubt, error) {
	if !t.IsGuess() {
		return nil, nil
	}
	c, exists, err := readMarkColumn(ctx, conn, t.OID, t.Mark)
	if err != nil {
		return nil, err
	}
	if !exists {
		return nil, fmt.Errorf("read the mark of %s: its columns changed concurrently", t.String())
	}
	var found []string
	if c.readable { // otherwise the action itself is refused, with the GRANT that it needs
		if found, err = t.foundValues(ctx, conn, sample); err != nil && !(sample && isLocked(err)) {
			return nil, fmt.Errorf("read the values of column %s of %s: %w", t.Mark, t.String(), err)
		}
	}
	reason := c.doubt(t.layout, found)
	if reason == "" {
		return nil, nil
	}
	initial, _ := c.newValue()
	allNew := c.integerBits() == 0 && initial != t.Values[0] &&
		!slices.ContainsFunc(found, func(v string) bool { return v != initial && !isPendingText(v) })
	return &Doubt{table: t.String(), reason: reason, found: found, AllNew: allNew}, nil
}

// foundValues returns distinct values of the mark column, one more than a message lists.
func (t *Table) foundValues(ctx context.Context, conn *replication.Conn, sample bool) ([]string, error) {
	settings, limit := "", "ALL"
	if sample {
		settings, limit = fmt.Sprintf("SET LOCAL lock_timeout = %d; ", LockWait.Milliseconds()), fmt.Sprint(sampleRows)
	}
	results, err := conn.PgConn().Exec(ctx, settings+fmt.Sprintf(`SELECT DISTINCT status::pg_catalog.text
FROM (SELECT %s AS status FROM %s WHERE %s LIMIT %s) t WHERE status IS NOT NULL ORDER BY 1 LIMIT %d`,
		replication.SQLName(t.Mark), t.SQL(), t.events("true"), limit, maxFound+1)).ReadAll()
	if err != nil {
		return nil, err
	}
	var found []string
	for _, row := range results[len(results)-1].Rows {
		found = append(found, string(row[0]))
	}
	return found, nil
}

func isPendingText(value string) bool { return value == "pending" || value == "new" }

// doubt returns how a column status differs from the documented layouts, or "".
func (c *markColumn) doubt(l *layout, found []string) string {
	integer := c.integerBits() > 0
	published, pending, documented := "processed", isPendingText, []string{"pending", "new", "processed"}
	if integer {
		published, pending, documented = "1", func(v string) bool { return v == "0" }, []string{"0", "1"}
	}
	initial, _ := c.newValue()
	switch {
	case l.noNumbers:
		return "is a number"
	case slices.ContainsFunc(found, func(v string) bool { return v != published && !pending(v) }):
		return "holds other values than " + strings.Join(documented, ", ")
	case len(c.labels) > 0 && !slices.Contains(c.labels, published):
		return "is an enum without the label processed, only with " + quoteAll(c.labels)
	case c.initial != "" && !pending(initial):
		return "has the default " + c.initial
	case !l.documented:
		return "is not part of a documented layout"
	case integer && c.initial == "" && slices.Equal(found, []string{"1"}) && !l.retries:
		return "has no default, so 1 may be the value of a new row"
	}
	return ""
}
