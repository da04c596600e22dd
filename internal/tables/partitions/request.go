package partitions

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// newRequest returns the request that reads parts, and t without the size of all its partitions.
func newRequest(t snapshot.Table, parts map[uint32]attachedPart, now time.Time) (snapshot.Table, checkpoint.Request) {
	id := tablestate.ForPartitions.ID(checkpoint.NewRequestID(now))
	r := checkpoint.Request{ID: id, Tables: []string{t.String()}, At: now}
	r.Parts = slices.Sorted(maps.Keys(parts))
	r.Where, t.Estimate = within(r.Parts, func(oid uint32) string { return parts[oid].condition }), -1
	return t, r
}

// Restrict gives a stored request for attached partitions their bounds, which the checkpoint lacks. Any other read
// stays unchanged.
func Restrict(ctx context.Context, db Catalog, t *snapshot.Table, p *checkpoint.TableProgress) error {
	parts := requestedParts(p.Request)
	if parts == nil {
		return nil
	}
	bounds, err := db.Bounds(ctx, parts)
	if replication.IsLocked(err) {
		err = nil // the bounds only speed up the read
	}
	r := *p.Request
	r.Parts, r.Where = parts, within(parts, func(oid uint32) string { return bounds[oid].Condition })
	p.Request, t.Estimate = &r, -1
	return err
}

// requestedParts returns the partitions of a request made by newRequest, or nil for any other request.
func requestedParts(r *checkpoint.Request) []uint32 {
	if tablestate.RequesterOf(r) != tablestate.ForPartitions {
		return nil
	}
	return r.Parts
}

// These limit the number and the length of partition constraints in a query. Beyond them, it scans every partition.
const (
	maxBounds = 100
	maxBound  = 2000 // the constraint of a default partition lists all others
)

// within returns the condition for the rows of partitions. If all their constraints are known, it repeats them, so that
// the query planner skips all other partitions.
func within(oids []uint32, constraint func(uint32) string) string {
	var list []string
	for _, oid := range oids {
		c := constraint(oid)
		if c == "" || len(c) > maxBound || len(oids) > maxBounds {
			return replication.InParts(oids)
		}
		list = append(list, "("+c+")")
	}
	return replication.InParts(oids) + " AND (" + strings.Join(list, " OR ") + ")"
}
