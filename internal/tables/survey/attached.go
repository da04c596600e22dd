package survey

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// This file handles a captured table that becomes a partition. PostgreSQL sends its changes under its own name until an
// ancestor is published. So it stays a table of the survey until its root takes over.

// attachments describes the captured tables that have become partitions.
type attachments struct {
	list     []replication.OtherRelation
	roots    map[string]replication.Table // by name
	ownName  map[uint32]bool              // the tables that are published under their own name
	warnings []problem.Problem
}

// findAttached returns the partitions that were captured under a name which the configuration still selects. An outbox
// must have kept that name, because another one makes it the old half of a replacement.
func (s *Surveyor) findAttached(v *Result) []replication.OtherRelation {
	names := map[uint32][]string{}
	for name, m := range v.in.Checkpoint.Members {
		names[m.OID] = append(names[m.OID], name)
	}
	return slices.DeleteFunc(slices.Clone(v.others), func(r replication.OtherRelation) bool {
		wanted := func(name string) bool {
			schema, table, _ := strings.Cut(name, ".")
			if name == "" || !s.selects(schema, table) {
				return false
			}
			return name == r.String() || !glob.Any(s.o.Publications.Outbox, name)
		}
		if r.Kind != replication.KindPartition || !slices.ContainsFunc(append(names[r.OID], s.capturedAs[r.OID]), wanted) {
			return true
		}
		return !s.selects(r.Schema, r.Name) && s.excludes(child{Schema: r.Schema, Name: r.Name}, false)
	})
}

// withoutRoot returns the attached tables that are not kept yet and must stay published, because their root has not
// passed the checks. Filtered rows cannot stay under a name that has no row filter.
func (s *Surveyor) withoutRoot(v *Result) (partitions []uint32) {
	if s.o.Existing {
		return nil
	}
	for _, r := range v.attached.list {
		root := v.attached.roots[r.Root]
		if !v.attached.ownName[r.OID] || !slices.Contains(v.others, r) || s.isOutbox(root) {
			continue
		}
		unfiltered := s.filtered[r.OID] != "" && glob.Condition(s.o.Publications.Rows, r.String()) == ""
		captured := slices.ContainsFunc(v.Selected, func(t replication.Table) bool { return t.OID == root.OID })
		if s.selects(r.Schema, r.Name) && !captured && !unfiltered {
			partitions = append(partitions, r.OID)
		}
	}
	return partitions
}

// keepAttached fills in v.attached. It moves the kept partitions to v.all, and the outboxes that are still sent under
// their own name.
func (s *Surveyor) keepAttached(ctx context.Context, v *Result, kept []uint32) error {
	v.attached.list = s.findAttached(v)
	if len(v.attached.list) == 0 {
		return nil
	}
	publications := []string{s.o.Publications.Publication}
	if !s.o.Existing {
		publications = append(publications, publications[0]+replication.InsertSuffix)
	}
	published, err := snapshot.Names(ctx, v.in.Conn, publications)
	if err != nil {
		return err
	}
	own := map[uint32]bool{}
	v.attached.ownName, v.attached.roots = own, map[string]replication.Table{}
	for _, t := range v.all {
		v.attached.roots[t.String()] = t
	}
	for _, p := range published {
		own[p.OID] = true
	}
	for _, r := range v.attached.list {
		root, outbox := v.attached.roots[r.Root], glob.Any(s.o.Publications.Outbox, r.String())
		switch {
		case outbox && !own[r.OID] && own[root.OID] && !s.isOutbox(root):
			return &checkpoint.Refusal{
				What:   fmt.Sprintf("outbox table %s has become a partition of %s, which is published", r, r.Root),
				Risk:   "its rows arrive as rows of that table, and not as events",
				Remedy: outboxRootRemedy(r),
			}
		case outbox && own[r.OID]:
			kept = append(kept, r.OID)
		}
	}
	if len(kept) == 0 {
		return nil
	}
	v.others = slices.DeleteFunc(v.others, func(r replication.OtherRelation) bool { return slices.Contains(kept, r.OID) })
	v.all, err = replication.TablesWith(ctx, v.in.Conn, slices.Concat(kept, v.ofExtensions))
	return err
}

func outboxRootRemedy(r replication.OtherRelation) string {
	return fmt.Sprintf("copy the outbox entry of %s for %s, with snapshot: none, and restart; once that is captured, "+
		"remove the old entry; send the rows that were inserted since the table was attached with: %s",
		r, r.Root, advise.ReplayChosenRows(r.Root))
}

// checkOutboxRoot finds tables that have an outbox as a partition. Publishing one would turn the events into its rows.
func (s *Surveyor) checkOutboxRoot(_ context.Context, v *Result) (found []SetAside, err error) {
	for _, r := range v.attached.list {
		if !v.attached.ownName[r.OID] || !glob.Any(s.o.Publications.Outbox, r.String()) {
			continue
		}
		i := slices.IndexFunc(v.Selected, func(t replication.Table) bool { return t.String() == r.Root })
		if i >= 0 && !s.isOutbox(v.Selected[i]) {
			found = append(found, SetAside{
				oid: v.Selected[i].OID, Table: r.Root, Remedy: outboxRootRemedy(r), noExclusion: true,
				Reason: fmt.Sprintf("its partition %s is an outbox, and only that partition's events are sent", r),
			})
		}
	}
	return found, nil
}

// reportAttached makes it a problem if a table's changes arrive neither under its own name nor under its root's.
func (s *Surveyor) reportAttached(v *Result) {
	selected := map[string]bool{}
	for _, t := range v.Selected {
		selected[t.String()] = true
	}
	for _, r := range v.attached.list {
		root := v.attached.roots[r.Root]
		at := slices.IndexFunc(v.SetAside, func(a SetAside) bool { return a.Table == r.Root })
		switch {
		case selected[r.Root], v.isSetAside(r.String()):
		case selected[r.String()]:
			v.attached.warnings = append(v.attached.warnings, warnAbout("partition-of-uncaptured-table",
				r.String(), "%s has become a partition of %s, "+
					"which is not captured; it is sent under its own name until then, and other partitions are not", r, r.Root))
		case s.o.Existing && v.attached.ownName[r.OID] && s.lineage.Selects(r.OID, r.Schema, r.Name):
		case at >= 0:
			v.SetAside[at].Captured = true
		case s.excludes(child{Schema: root.Schema, Name: root.Name}, false) || v.withheld[root.OID]:
			v.attached.warnings = append(v.attached.warnings, warnAbout("partition-of-excluded-table",
				r.String(), "%s was captured, and has become a "+
					"partition of %s, which is excluded; to end this warning, %s", r, r.Root, exclusion(r.String())))
		case root.OID != 0:
			v.SetAside = append(v.SetAside, SetAside{
				oid: r.OID, Table: r.String(), Reason: "it has become a partition of " + r.Root + ", which is not selected",
				Remedy: fmt.Sprintf("add %s to source.tables", quoting.YAML(quoting.Glob(r.Root))), Captured: true,
			})
		}
	}
}

// checkExcludedPartitions finds the tables with a partition that source.tables excludes by its exact name. Its rows
// would be sent as theirs. The router applies the same rule to the rows that arrive before a survey.
func (s *Surveyor) checkExcludedPartitions(_ context.Context, v *Result) (found []SetAside, err error) {
	byLeaf := s.lineage.ByLeaf()
	for _, r := range v.others {
		if r.Root == "" || !s.lineage.ExcludesByName(r.Schema, r.Name) {
			continue
		}
		at := slices.IndexFunc(v.Selected, func(t replication.Table) bool { return t.String() == r.Root })
		if at < 0 || s.isOutbox(v.Selected[at]) { // source.tables does not apply to events
			continue
		}
		root := v.Selected[at]
		if _, ownNames := byLeaf[root.OID]; !ownNames {
			a, _ := FromRefusal(root.OID, r.Root, router.RefuseExcludedPartition(r.Root, r.String()))
			found = append(found, a)
		}
	}
	return found, nil
}
