package survey

import (
	"context"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// checkSnapshotRows finds tables whose first snapshot is due, but cannot be limited by their entry in snapshot.rows.
func (s *Surveyor) checkSnapshotRows(ctx context.Context, v *Result) (found []SetAside, err error) {
	for _, t := range v.Selected {
		condition := glob.Condition(s.o.Snapshot.Conditions, t.String())
		if condition == "" || s.isOutbox(t) || !s.needsSnapshot(v, t) {
			continue
		}
		problem, err := postgres.CheckCondition(ctx, v.in.Conn, t.Schema, t.Name, condition)
		if err != nil {
			return nil, err
		}
		described, err := replication.Describe(ctx, v.in.Conn, []uint32{t.OID})
		if err != nil {
			return nil, err
		}
		a := SetAside{oid: t.OID, Table: t.String()}
		switch rel := described[t.OID]; {
		case rel == nil: // dropped concurrently
			continue
		case problem != "":
			a.Reason = "its entry in snapshot.rows is not a valid condition: " + problem
			a.Remedy = "correct the entry"
		case rel.Key() == nil && glob.Value(s.o.Router.Keys, t.String()) == nil:
			a.Reason = "it has an entry in snapshot.rows, but no key, so it can only be read whole"
			a.Remedy = "remove the entry, or give the table a primary key"
		default:
			continue
		}
		found = append(found, a)
	}
	return found, nil
}
