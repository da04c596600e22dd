package survey

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// This file has the checks for tables that inherit from others. Package lineage knows which those are.

// checkOutboxChildren finds the children of an outbox that no outbox entry covers. Their rows would not become events.
func (s *Surveyor) checkOutboxChildren(_ context.Context, v *Result) (found []SetAside, err error) {
	for _, t := range v.all {
		if outbox, intended := s.lineage.MissesOutbox(t.OID); outbox != "" && !intended {
			found = append(found, SetAside{
				oid: t.OID, Table: t.String(), Captured: true, noExclusion: true,
				Reason: fmt.Sprintf("it inherits from outbox %s, and no outbox entry covers it", outbox),
				Remedy: s.outboxChildRemedy(outbox, t),
			})
		}
	}
	return found, nil
}

// refuseOutboxChildren refuses a start for what checkOutboxChildren finds. A child that appears while the connector runs
// does not stop the other tables.
func (s *Surveyor) refuseOutboxChildren(v *Result) error {
	if s.streamed {
		return nil
	}
	var problems []error
	printed := map[string]bool{}
	for _, t := range v.all {
		outbox, intended := s.lineage.MissesOutbox(t.OID)
		if outbox == "" || intended || printed[seriesOf(t)] {
			continue
		}
		printed[seriesOf(t)] = true
		problems = append(problems, &checkpoint.Refusal{
			What:   fmt.Sprintf("%s inherits from outbox %s, and no outbox entry covers it", t, outbox),
			Risk:   "its rows would not be sent as events",
			Remedy: s.outboxChildRemedy(outbox, t),
		})
	}
	return errors.Join(problems...)
}

func (s *Surveyor) outboxChildRemedy(outbox string, child replication.Table) string {
	exclude := exclusion(child.String())
	if !slices.ContainsFunc(s.o.Entries, func(e Entry) bool { return e.Path == EntryTables }) {
		// A file for events has an empty list, and a list of only exclusions is invalid.
		exclude = fmt.Sprintf("set source.tables to [%s, %s]",
			quoting.YAML(quoting.Glob(outbox)), quoting.Exclusion(child.String()))
	}
	return fmt.Sprintf("repeat the outbox entry of %s with table: %s; if its rows are not events, %s",
		outbox, quoting.YAML(seriesOf(child)), exclude)
}

// numbered finds the prefix of a name such as outbox_2026_01. In _hyper_3_17_chunk, 3 is the hypertable.
var numbered = regexp.MustCompile(`^(_hyper_\d+_|.*?\D)\d[\d_]*(chunk)?$`)

// seriesOf suggests an entry for a child and for those that will follow it.
func seriesOf(child replication.Table) string {
	if m := numbered.FindStringSubmatch(child.Name); m != nil {
		return quoting.Glob(child.Schema+"."+m[1]) + "*"
	}
	return child.String()
}

// checkFollowers finds the children that would put other keys into their root's topic than source.keys asks for.
func (s *Surveyor) checkFollowers(_ context.Context, v *Result) (found []SetAside, err error) {
	for _, t := range v.Selected {
		root := s.lineage.Root(t.OID)
		if root == "" {
			continue
		}
		key := glob.Value(s.o.Router.Keys, root)
		if key == nil || slices.Equal(key, glob.Value(s.o.Router.Keys, t.String())) {
			continue
		}
		var quoted []string
		for _, column := range key {
			quoted = append(quoted, quoting.YAML(column))
		}
		found = append(found, SetAside{
			oid: t.OID, Table: t.String(),
			Reason: fmt.Sprintf("it uses the topic of %s, but lacks that table's entry in source.keys", root),
			Remedy: fmt.Sprintf("add %s: [%s] to source.keys", quoting.YAML(seriesOf(t)), strings.Join(quoted, ", ")),
		})
	}
	return found, nil
}

// filterParents returns the tables whose row filters reach a child. An entry with a child's exact name replaces the
// filters above that child.
func (s *Surveyor) filterParents(t replication.Table) []uint32 {
	parents := s.lineage.InheritsFrom(t.OID)
	var replaced []uint32
	for _, oid := range append([]uint32{t.OID}, parents...) {
		if s.o.Publications.Rows[s.lineage.Name(oid)] != "" {
			replaced = append(replaced, s.lineage.InheritsFrom(oid)...)
		}
	}
	return slices.DeleteFunc(parents, func(oid uint32) bool { return slices.Contains(replaced, oid) })
}

// filterEntries returns the entries of source.rows that cover a table, or one that it inherits from. The table's own
// come first, from the most specific on.
func (s *Surveyor) filterEntries(t replication.Table) (entries []string) {
	if len(s.o.Publications.Rows) == 0 {
		return nil
	}
	entries = glob.Covering(s.o.Publications.Rows, t.String())
	for _, parent := range s.filterParents(t) {
		for _, entry := range glob.Covering(s.o.Publications.Rows, s.lineage.Name(parent)) {
			if !slices.Contains(entries, entry) {
				entries = append(entries, entry)
			}
		}
	}
	return entries
}

// bindInheritedFilters completes bindFilters for children. A child is then set aside if it loses its parent's filter,
// by NO INHERIT or because the parent is renamed.
func (s *Surveyor) bindInheritedFilters(v *Result, filteredAs map[string]string) {
	for _, t := range v.all {
		for _, parent := range s.filterParents(t) { // the farthest has the last word
			if entry := s.filtered[parent]; entry != "" && !s.isOutbox(t) {
				s.filtered[t.OID], filteredAs[t.String()] = entry, entry
			}
		}
	}
}

// refuseNewlyInherited refuses a start that would take rows from a captured child, although the rules for its parent
// have not changed. That happens after INHERIT, and with a checkpoint from before format 1.6. The child may have been
// leaking, or its parent may be only a template, so the operator must say which.
func (s *Surveyor) refuseNewlyInherited(v *Result) error {
	if s.streamed {
		return nil
	}
	known := v.in.Checkpoint.Bindings.Clone()
	var problems []error
	for _, t := range v.all {
		newChild := len(s.lineage.InheritsFrom(t.OID)) > 0 && known.Tables[t.OID].Inherits == ""
		if !newChild || !s.selects(t.Schema, t.Name) || !s.isCurrent(v, t.OID, t.String()) {
			continue
		}
		if v.withheld[t.OID] {
			problems = append(problems, s.refuseInheritedExclusion(v, t))
		} else {
			problems = append(problems, s.refuseInheritedFilter(known, t))
		}
	}
	return errors.Join(problems...)
}

func (s *Surveyor) refuseInheritedExclusion(v *Result, t replication.Table) error {
	parent := s.lineage.WithheldBy(t.OID)
	justExcluded := s.isCurrent(v, v.in.Checkpoint.Members[parent].OID, parent)
	if parent == "" || justExcluded {
		return nil
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("%s is captured, but inherits from %s, which is excluded", t, parent),
		Risk: "its changes would be dropped",
		Remedy: fmt.Sprintf("to keep sending it, add %s to source.tables; or %s",
			quoting.YAML(quoting.Glob(t.String())), exclusion(t.String())),
	}
}

func (s *Surveyor) refuseInheritedFilter(known *checkpoint.Bindings, t replication.Table) error {
	rows := s.o.Publications.Rows
	for _, parent := range s.filterParents(t) {
		filter := rows[known.Filtered[parent]]
		if filter == "" || s.isOutbox(t) || slices.Contains(glob.All(rows, t.String()), filter) {
			continue
		}
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("%s is captured without the row filter of its parent %s", t, s.lineage.Name(parent)),
			Risk:   "the rows that the filter rejects would be deleted from its topic",
			Remedy: s.filterRemedy(t.String(), s.lineage.Name(parent)),
		}
	}
	return nil
}

// inheritanceWarnings names the children whose rows are not where the configuration may suggest.
func (s *Surveyor) inheritanceWarnings(v *Result) (warnings []problem.Problem) {
	withheld, noEvents := map[string][]string{}, map[string][]string{} // by parent
	for _, t := range v.all {
		outbox, intended := s.lineage.MissesOutbox(t.OID)
		if intended {
			noEvents[outbox] = append(noEvents[outbox], t.String())
		}
		if outbox != "" || !v.withheld[t.OID] {
			continue
		}
		if parent := s.lineage.WithheldBy(t.OID); parent != "" {
			withheld[parent] = append(withheld[parent], t.String())
		}
	}
	for _, parent := range slices.Sorted(maps.Keys(withheld)) {
		w := warnAbout("children-of-unsent-table",
			parent, "the rows of %s are not sent, and so neither are those of its inheritance children: %s; "+
				"to capture one, add its exact name to source.tables; to end this warning, exclude them too",
			parent, listTables(withheld[parent]))
		wasCaptured := func(child string) bool { return s.everCaptured(v.in.Checkpoint, child) }
		w.Standing = !slices.ContainsFunc(withheld[parent], wasCaptured)
		warnings = append(warnings, w)
	}
	for _, outbox := range slices.Sorted(maps.Keys(noEvents)) {
		w := warnAbout("outbox-children-not-sent",
			outbox, "outbox %s has inheritance children whose rows are not sent as events: %s; "+
				"if they are events, repeat the outbox entry for them", outbox, listTables(noEvents[outbox]))
		warnings = append(warnings, w)
	}
	return warnings
}
