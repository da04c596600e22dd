package snapshot

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
)

// MVCC is an MVCC snapshot as returned by pg_current_snapshot(). It defines which transactions a query sees
// (PostgreSQL documentation, "Transaction ID and Snapshot Information Functions"). The zero value sees nothing.
type MVCC struct {
	Xmin    checkpoint.XID   // every smaller xid is seen, if it committed
	Xmax    checkpoint.XID   // no xid from here on is seen
	Running []checkpoint.XID // the xids in between that are not seen; sorted
}

// ParseMVCC reads the text form xmin:xmax:xid,xid,….
func ParseMVCC(s string) (MVCC, error) {
	bad := func() (MVCC, error) {
		return MVCC{}, fmt.Errorf("parse MVCC snapshot %q: want xmin:xmax:xid,xid", s)
	}
	parts := strings.Split(s, ":")
	if len(parts) != 3 {
		return bad()
	}
	var m MVCC
	xid := func(text string) (checkpoint.XID, bool) {
		n, err := strconv.ParseUint(text, 10, 64)
		return checkpoint.XID(n), err == nil
	}
	var ok1, ok2 bool
	m.Xmin, ok1 = xid(parts[0])
	m.Xmax, ok2 = xid(parts[1])
	if !ok1 || !ok2 {
		return bad()
	}
	// A snapshot exported by slot creation may have xmin > xmax. Nothing below xmin is running, and nothing from
	// xmax on has committed.
	m.Xmax = max(m.Xmax, m.Xmin)
	if parts[2] == "" {
		return m, nil
	}
	for _, text := range strings.Split(parts[2], ",") {
		x, ok := xid(text)
		if !ok || x < m.Xmin || x >= m.Xmax || len(m.Running) > 0 && x <= m.Running[len(m.Running)-1] {
			return bad()
		}
		m.Running = append(m.Running, x)
	}
	return m, nil
}

// Sees reports whether the top-level transaction x, if it committed, is visible in the snapshot.
func (m MVCC) Sees(x checkpoint.XID) bool {
	switch {
	case x < m.Xmin:
		return true
	case x >= m.Xmax:
		return false
	}
	_, running := slices.BinarySearch(m.Running, x)
	return !running
}

// Covers reports whether m sees every transaction that o sees.
func (m MVCC) Covers(o MVCC) bool {
	return m.Xmax >= o.Xmax && !slices.ContainsFunc(m.Running, o.Sees)
}

// IsZero reports whether m is the zero value, which sees nothing.
func (m MVCC) IsZero() bool { return m.Xmax == 0 }

// String returns the text form.
func (m MVCC) String() string {
	b := strconv.AppendUint(nil, uint64(m.Xmin), 10)
	b = append(b, ':')
	b = strconv.AppendUint(b, uint64(m.Xmax), 10)
	b = append(b, ':')
	for i, x := range m.Running {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendUint(b, uint64(x), 10)
	}
	return string(b)
}

// Current reads the current MVCC snapshot; conn must be to the primary.
func Current(ctx context.Context, conn *pgx.Conn) (MVCC, error) {
	var text string
	const sql = "SELECT pg_catalog.pg_current_snapshot()::text"
	if err := postgres.QueryRow(ctx, conn, sql).Scan(&text); err != nil {
		return MVCC{}, fmt.Errorf("read MVCC snapshot: %w", err)
	}
	return ParseMVCC(text)
}
