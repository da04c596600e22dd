package outbox

import (
	"context"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"
)

// The times in this file are seconds.
const (
	zoneStep  = 15 * 60 // every time zone's offset is a multiple of it
	maxOffset = 14 * 60 * 60
	// clockSlack allows for the application's clock, and for the length of its transaction.
	clockSlack = 60
)

// reading is what one count has found about the times of a table's pending rows.
type reading struct {
	rows int64
	now  float64 // by the server's clock
	// oldest and newest are nil if no row has a time. If local is set, the column has no time zone, and was read as UTC.
	oldest, newest *float64
	local          bool
}

// ager finds the age of a table's oldest pending row.
//
// A timestamp without a time zone does not say in which zone it was written: now() gives that of the writer's session,
// and applications use UTC or their own. A row that has appeared since the last count shows the zone.
type ager struct {
	last   reading
	since  float64  // when the oldest row was first seen as such
	offset *float64 // of the writer's zone, once a row has shown it
}

// age returns the age for a new reading. likely has the offsets of the zones to assume until the real one is known. It
// takes the lowest age that is possible with them, and without any the time since the row was first seen.
func (a *ager) age(r reading, likely []float64) float64 {
	a.learnZone(r)
	otherRow := r.oldest != nil && a.last.oldest != nil && *r.oldest > *a.last.oldest
	if a.last.rows == 0 || otherRow {
		a.since = r.now
	}
	a.last = r
	seen := max(r.now-a.since, 0)
	switch {
	case r.rows == 0:
		return 0
	case r.oldest == nil:
		return seen
	case !r.local:
		likely = []float64{0}
	case a.offset != nil:
		likely = []float64{*a.offset}
	}
	lowest := math.Inf(1)
	for _, offset := range likely {
		if age := r.now + offset - *r.oldest; age >= seen-clockSlack {
			lowest = min(lowest, age)
		}
	}
	if math.IsInf(lowest, 0) {
		return seen
	}
	return max(lowest, 0)
}

func (a *ager) learnZone(r reading) {
	gap := r.now - a.last.now
	if !r.local || r.newest == nil || gap > zoneStep/2 {
		return
	}
	if a.last.newest != nil && *r.newest <= *a.last.newest {
		return
	}
	offset := math.Round((*r.newest-r.now)/zoneStep) * zoneStep
	if math.Abs(offset) <= maxOffset && math.Abs(r.now+offset-*r.newest) <= gap+clockSlack {
		a.offset = &offset
	}
}

// likelyOffsets returns the offsets of UTC, and of the zones that are set for the server, the database and its roles.
// walrelay's own TimeZone hides that of the server, but initdb gives log_timezone the same value.
func likelyOffsets(ctx context.Context, conn *pgx.Conn) (offsets []float64, err error) {
	err = conn.QueryRow(ctx, `
SELECT array_agg(extract(epoch FROM (pg_catalog.now() AT TIME ZONE z) - (pg_catalog.now() AT TIME ZONE 'UTC'))::float8)
  FROM (SELECT 'UTC' UNION SELECT pg_catalog.current_setting('log_timezone') UNION
        SELECT pg_catalog.split_part(setting, '=', 2) FROM pg_catalog.pg_db_role_setting, unnest(setconfig) setting
         WHERE setting ~* '^timezone=[a-z][^ ]*$' AND setdatabase IN (
               0, (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database()))) zones (z)`).
		Scan(&offsets)
	if err != nil {
		return nil, fmt.Errorf("read the server's time zones: %w", err)
	}
	return offsets, nil
}
