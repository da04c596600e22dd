package partitions

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// newRequest returns the request that reads parts, and t restricted to them.
func newRequest(t snapshot.Table, parts map[uint32]attachedPart, now time.Time) (snapshot.Table, checkpoint.Request) {
	id := policy.ForPartitions.ID(checkpoint.NewRequestID(now))
	r := checkpoint.Request{ID: id, Tables: []string{t.String()}, At: now}
	oids := slices.Sorted(maps.Keys(parts))
	r.Where, r.Parts = replication.InParts(oids), oids
	t.Where, t.Estimate = pruningCondition(oids, func(oid uint32) string { return parts[oid].condition }), -1
	return t, r
}

// Restrict limits t to the attached partitions that a stored request names. For any other request, or nil, it returns
// t unchanged.
func Restrict(ctx context.Context, db Catalog, t snapshot.Table, r *checkpoint.Request) (snapshot.Table, error) {
	parts := requestedParts(r)
	if parts == nil {
		return t, nil
	}
	bounds, err := db.Bounds(ctx, parts)
	if replication.IsLocked(err) {
		err = nil // the bounds only speed up the read
	}
	t.Where, t.Estimate = pruningCondition(parts, func(oid uint32) string { return bounds[oid].Condition }), -1
	return t, err
}

// requestedParts returns the partitions of a request made by newRequest, or nil for any other request.
func requestedParts(r *checkpoint.Request) (oids []uint32) {
	switch {
	case policy.RequesterOf(r) != policy.ForPartitions:
		return nil
	case len(r.Parts) > 0:
		return r.Parts
	}
	// Before format 1.3, the OIDs were stored only as the numbers in the condition.
	for _, field := range strings.FieldsFunc(r.Where, func(c rune) bool { return c < '0' || c > '9' }) {
		if oid, err := strconv.ParseUint(field, 10, 32); err == nil {
			oids = append(oids, uint32(oid))
		}
	}
	return oids
}

// These limit the number and the length of partition constraints in a query. Beyond them, it scans every partition.
const (
	maxBounds = 100
	maxBound  = 2000 // the constraint of a default partition lists all others
)

// pruningCondition joins the constraints of partitions, so that the query planner skips all others. It returns "" if
// one of them is unknown.
func pruningCondition(oids []uint32, condition func(uint32) string) string {
	if len(oids) > maxBounds {
		return ""
	}
	var list []string
	for _, oid := range oids {
		c := condition(oid)
		if c == "" || len(c) > maxBound {
			return ""
		}
		list = append(list, "("+c+")")
	}
	return strings.Join(list, " OR ")
}
