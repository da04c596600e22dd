package lookup

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
)

// Selection is the router.Selection that extends source.tables to partitions.
type Selection struct {
	*lineage.Tracker
	l *Lookup
}

// Selection returns a Selection that keeps t up to date with the stream.
func (l *Lookup) Selection(t *lineage.Tracker) *Selection { return &Selection{Tracker: t, l: l} }

// Inspect finds the ancestors of a table that transaction xid has written to, and notes the name that it had then.
func (s *Selection) Inspect(rel *replication.Relation, xid checkpoint.XID) error {
	if s.Matters(rel.OID) {
		if err := s.lookUp(rel, xid); err != nil {
			return err
		}
	}
	s.Streamed(rel)
	return nil
}

// WaitForDDL is Lookup.WaitForDDL for a caller that must go on after the timeout, because walrelay may be the
// synchronous standby that the transaction waits for.
func (s *Selection) WaitForDDL(rel *replication.Relation, xid checkpoint.XID) error {
	_, err := s.l.WaitForDDL(rel.OID, xid)
	return err
}

func (s *Selection) lookUp(rel *replication.Relation, xid checkpoint.XID) error {
	visible, err := s.l.WaitForDDL(rel.OID, xid)
	if err != nil {
		return err
	}
	if !visible && s.Partitioned() {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("transaction %d altered %s.%s and is not yet visible", xid, rel.Schema, rel.Name),
			Risk:   "if it made the table a partition, the settings of the partitioned table would not apply",
			Remedy: "check that the servers in synchronous_standby_names are running",
		}
	}
	ctx, cancel := context.WithTimeout(s.l.base, Timeout)
	defer cancel()
	return s.Tracker.Inspect(ctx, s.l.conn, rel)
}

// PossibleRoots is lineage.Tracker.PossibleRoots if a table in the stream was dropped unseen, and otherwise nil.
func (s *Selection) PossibleRoots(rel *replication.Relation, xid checkpoint.XID) ([]uint32, error) {
	if s.Seen(rel.OID) {
		return nil, nil
	}
	if err := s.Inspect(rel, xid); err != nil {
		return nil, err
	}
	if exists, _ := s.Exists(rel.OID); exists {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(s.l.base, Timeout)
	defer cancel()
	return s.Tracker.PossibleRoots(ctx, s.l.conn, rel)
}

// FollowLineage refreshes t, and makes a router select tables by it. Hidden columns then also follow to current and
// former partitions. o.Bound must be set already.
func (l *Lookup) FollowLineage(ctx context.Context, o *router.Options, t *lineage.Tracker) error {
	o.Selection = l.Selection(t)
	o.Ancestors = func(oid uint32) ([]uint32, error) {
		ctx, cancel := context.WithTimeout(l.base, Timeout)
		defer cancel()
		above, err := replication.PartitionAncestors(ctx, l.conn, oid)
		return append(above, t.Ancestors(oid)...), err
	}
	t.Hide(o.Bound)
	return t.Refresh(ctx, l.conn)
}
