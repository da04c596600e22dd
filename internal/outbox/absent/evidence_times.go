package absent

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

const (
	// ClockMargin is how far the clocks of the application, the server and the connector may differ.
	ClockMargin = 3 * time.Second
	// MaxZoneOffset is how far a timestamp without a time zone can be from UTC.
	MaxZoneOffset = 14 * time.Hour
)

// FilledTimes finds the times that a migration has given to old rows. Such a row looks younger than its event, which
// may have expired.
//
// A default that ADD COLUMN has given to all rows at once is a single false time. Any other fill can give a row any
// time, and nothing shows when it has ended. So once there is a sign of one, a time counts only if it is in a gap, and
// the column is known to have been complete before that gap.
type FilledTimes struct {
	// GapBegins is in the zone of the rows' times. It is zero if no gap is known.
	GapBegins time.Time

	values  map[int64]bool // single false times, in Unix microseconds
	latest  time.Time      // of the rows that are younger than their events, apart from values
	several bool           // those rows have different times
	isOpen  bool           // the column has a NULL, or may have had one that an UPDATE has filled

	wasNotNull bool // since before the gap
	// mayHaveLostDefault means that a rewrite or a dump may have removed the default of ADD COLUMN from the catalog.
	mayHaveLostDefault bool
}

// timeColumnSQL describes the column $2 of the table $1 and its partitions. %s tests whether its NOT NULL precedes
// the gap. The row of a system column keeps the xmin of CREATE TABLE, which a dump gives to all columns.
var timeColumnSQL = `
SELECT pg_catalog.array_agg((a.attmissingval::text::timestamptz[])[1])
         FILTER (WHERE a.atthasmissing AND a.attmissingval::text !~ 'infinity'),
       pg_catalog.bool_or(c.oid = $1 AND ` + catalogsql.HasNoNull("a") + ` AND %s) IS TRUE,
       pg_catalog.bool_or(c.relkind = 'r' AND (c.relfilenode <> c.oid OR a.xmin = s.xmin)) IS TRUE,
       pg_catalog.bool_or(c.relfilenode = c.oid AND a.xmin <> s.xmin AND NOT a.atthasmissing
                          AND NOT ` + catalogsql.HasNoNull("a") + `) IS TRUE
  FROM pg_catalog.pg_attribute a, pg_catalog.pg_attribute s, ` + treeSQL("$1::oid") + `
   AND a.attrelid = c.oid AND a.attname = $2 AND s.attrelid = c.oid AND s.attname = 'ctid'`

// Read adds what the catalog shows. horizon precedes the gap, and is 0 if there is none.
func (f *FilledTimes) Read(
	ctx context.Context, conn *replication.Conn, t *outbox.Table, state gapstate.State, horizon checkpoint.XID,
) error {
	precedesGap := "false"
	if horizon != 0 {
		// VALIDATE CONSTRAINT writes only the row of the constraint.
		precedesGap = "NOT " + outbox.SinceSQL("a.xmin", horizon) +
			" AND NOT EXISTS (" + catalogsql.NotNullConstraint("a") + " AND " + outbox.SinceSQL("nn.xmin", horizon) + ")"
	}
	var defaults []time.Time
	var mayHaveBegunEmpty bool
	err := postgres.QueryTable(ctx, conn, fmt.Sprintf(timeColumnSQL, precedesGap), t.OID, t.Created).
		Scan(&defaults, &f.wasNotNull, &f.mayHaveLostDefault, &mayHaveBegunEmpty)
	if err != nil {
		return fmt.Errorf("look up the time column of %s: %w", t, err)
	}
	for _, created := range defaults {
		f.Add(created)
	}
	if !mayHaveBegunEmpty {
		return nil
	}
	wasUpdated, err := WasUpdated(ctx, conn, t, state)
	f.isOpen = f.isOpen || wasUpdated
	return err
}

// ObserveNull must be called if a row has no time. A fill may be on its way to that row.
func (f *FilledTimes) ObserveNull() { f.isOpen = true }

// Observe compares the time of a row with that of its event. A row that is younger than its own event shows a fill.
// ahead is how far the row's zone may be ahead of UTC.
func (f *FilledTimes) Observe(created time.Time, ahead time.Duration, written, now time.Time) {
	earliest := created.Add(-ahead)
	switch {
	case created.IsZero(), !earliest.After(written.Add(ClockMargin)), f.values[created.UnixMicro()]:
	case earliest.After(now): // the application has scheduled the event; no migration gives such a time
		f.Add(created)
	case f.latest.IsZero():
		f.latest = created
	case !created.Equal(f.latest):
		f.several, f.latest = true, later(f.latest, created)
	}
}

// Add adds a single false time.
func (f *FilledTimes) Add(created time.Time) {
	if f.values == nil {
		f.values = map[int64]bool{}
	}
	f.values[created.UnixMicro()] = true
}

// ShowsFill reports whether there is a sign of a fill, apart from the defaults that the catalog has.
func (f *FilledTimes) ShowsFill() bool { return f.isOpen || !f.latest.IsZero() }

// TrustsNone reports whether the table counts as one without a time.
func (f *FilledTimes) TrustsNone() bool { return f.ShowsFill() && !f.wasCompleteBeforeGap() }

func (f *FilledTimes) wasCompleteBeforeGap() bool {
	if f.GapBegins.IsZero() || f.isOpen {
		return false
	}
	isLostDefault := f.mayHaveLostDefault && !f.several && f.latest.Before(f.GapBegins)
	return f.wasNotNull || isLostDefault
}

// Trusted returns the time of a row, or zero if a migration may have filled it.
func (f *FilledTimes) Trusted(created time.Time) time.Time {
	mayPrecedeEndOfFill := f.ShowsFill() && !created.After(later(f.latest, f.GapBegins))
	if mayPrecedeEndOfFill || f.TrustsNone() || f.values[created.UnixMicro()] {
		return time.Time{}
	}
	return created
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
