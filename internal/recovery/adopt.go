package recovery

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/router/lookup"
)

// adopt removes state that is valid only on the previous server, such as horizons. It matches tables and columns by
// name, because restoring a dump changes their numbers. sameCluster means that only the timeline differs.
func adopt(ctx context.Context, conn *replication.Conn, cp *checkpoint.Checkpoint, sameCluster bool) error {
	names := storedNames(*cp)
	wanted := slices.Concat(slices.Collect(maps.Values(names)), slices.Collect(maps.Keys(cp.Members)))
	if cp.Bindings != nil {
		wanted = slices.AppendSeq(wanted, maps.Keys(cp.Bindings.Hidden))
	}
	tables, err := replication.NumberedColumns(ctx, conn, wanted, nil)
	if err != nil {
		return err
	}
	newAdoption(names, tables).apply(cp, sameCluster)
	return nil
}

// storedNames returns the last known name of each table in a checkpoint, by OID.
func storedNames(cp checkpoint.Checkpoint) map[uint32]string {
	names := map[uint32]string{}
	for _, tree := range cp.Trees {
		for oid, part := range tree {
			names[oid] = part.Name
		}
	}
	for oid, p := range cp.Tables {
		names[oid] = p.Table
	}
	for table, m := range cp.Members {
		if checkpoint.IsCaptured(m) {
			names[m.OID] = table
		}
	}
	for oid, t := range cp.Bindings.Clone().Tables {
		if t.Name != "" {
			names[oid] = t.String()
		}
	}
	return names
}

// adoption translates the tables of the previous server to those of the current one.
type adoption struct {
	names  map[uint32]string                    // on the previous server
	tables map[string]replication.NumberedTable // on the current one
}

func newAdoption(names map[uint32]string, tables []replication.NumberedTable) adoption {
	a := adoption{names: names, tables: map[string]replication.NumberedTable{}}
	for _, t := range tables {
		a.tables[t.String()] = t
	}
	return a
}

// oid returns the current OID of a table of the previous server, or 0.
func (a adoption) oid(former uint32) uint32 { return a.tables[a.names[former]].OID }

func (a adoption) apply(cp *checkpoint.Checkpoint, sameCluster bool) {
	pubs := make([]checkpoint.Publication, len(cp.Publications))
	for i, p := range cp.Publications {
		pubs[i] = checkpoint.Publication{Name: p.Name}
	}
	cp.Publications, cp.SlotSnapshot = pubs, ""
	kept := map[uint32]checkpoint.TableProgress{}
	for oid, p := range cp.Tables {
		// A finished table is not read again under its new OID.
		if here := a.tables[p.Table].OID; here == oid || here != 0 && p.State == checkpoint.TableDone {
			kept[here] = p
		}
	}
	cp.Members, cp.LastPoll = a.members(cp.Members), checkpoint.CatalogPoll{}
	if cp.Bindings != nil && !sameCluster {
		cp.Bindings = a.bindings(cp.Bindings)
	}
	// Partition history and outbox marks refer to LSNs and transaction ids.
	cp.Tables, cp.Trees, cp.After = kept, nil, nil
}

// members keeps what describes the topics. It drops the publication details, which refer to OIDs and transaction ids.
// An outbox table that this server publishes later counts as new.
func (a adoption) members(members map[string]checkpoint.Member) map[string]checkpoint.Member {
	kept := map[string]checkpoint.Member{}
	for table, m := range members {
		if m.Outbox {
			continue
		}
		here := checkpoint.Member{
			OID: a.tables[table].OID, Topic: m.Topic, Marks: m.Marks, Audit: tablestate.AuditDecisions(m.Audit),
			KeyForm: m.KeyForm, Placement: m.Placement,
			FormerKeyTypes: m.FormerKeyTypes, WasOutbox: m.WasOutbox,
		}
		if checkpoint.HasLeft(m) { // a former name stays with its table
			here.OID = cmp.Or(a.oid(m.OID), here.OID)
		}
		for _, layout := range m.Layouts {
			if layout.OID == m.OID {
				here.Layouts = append(here.Layouts, checkpoint.KeyLayout{OID: here.OID, Columns: layout.Columns})
			}
		}
		if checkpoint.HasLeft(m) || m.Repair != nil || here.OID == 0 {
			here.Left = &checkpoint.CatalogPoll{}
		}
		kept[table] = here
	}
	return kept
}

// bindings returns b with the OIDs and column numbers of the current server.
func (a adoption) bindings(b *checkpoint.Bindings) *checkpoint.Bindings {
	here := b.Clone()
	here.Hidden, here.Filtered = map[string][]checkpoint.HiddenTable{}, map[uint32]string{}
	here.Tables, here.Retired = map[uint32]checkpoint.BoundTable{}, nil // this server does not have that WAL
	exists := func(oid uint32) bool { return b.Tables[oid].Dropped == 0 && a.oid(oid) != 0 }
	for oid, entry := range b.Filtered {
		if exists(oid) {
			here.Filtered[a.oid(oid)] = entry
		}
	}
	here.Secrets, here.KnownColumns = a.secrets(b.Secrets), maps.Clone(b.KnownColumns)
	clear(here.KnownColumns)
	for oid, names := range b.KnownColumns {
		if exists(oid) {
			here.KnownColumns[a.oid(oid)] = names
		}
	}
	here.Outboxes = bindings.AdoptMappings(b, func(name string) uint32 { return a.tables[name].OID })
	here.EventTables, here.Children = nil, nil
	for _, oid := range b.EventTables {
		if exists(oid) {
			here.EventTables = append(here.EventTables, a.oid(oid))
		}
	}
	for _, c := range b.Children {
		// A child that is missing may only have another name here, so its rows must not be deleted.
		if c.Departed || exists(c.OID) {
			c.Root, c.OID = a.oid(c.Root), a.oid(c.OID)
			here.Children = append(here.Children, c)
		}
	}
	// A dropped parent still passes on its exclusion. A protected table that is missing may have been renamed, and is
	// then recognized like a copy. Both get a number that no user table has.
	placeholders := map[uint32]uint32{}
	var add func(oid uint32) uint32
	add = func(oid uint32) uint32 {
		t, number := b.Tables[oid], a.oid(oid)
		if !exists(oid) {
			if placeholders[oid] == 0 {
				placeholders[oid] = uint32(len(placeholders) + 1)
			}
			number, t.Dropped = placeholders[oid], min(t.Dropped, 1)
		}
		if _, added := here.Tables[number]; !added {
			if here.Tables[number] = t; t.Parent != 0 {
				t.Parent = add(t.Parent)
			}
			here.Tables[number] = lineage.RenumberParents(t, add)
		}
		return number
	}
	for _, oid := range slices.Sorted(maps.Keys(b.Tables)) {
		if t := b.Tables[oid]; exists(oid) || t.Dropped == 0 && t.Columns != "" {
			add(oid)
		}
	}
	for entry, tables := range b.Hidden {
		for _, h := range tables {
			t, found := a.tables[a.names[h.OID]]
			if _, named := a.names[h.OID]; !named && len(tables) == 1 && b.Tables[h.OID].Dropped == 0 {
				t, found = a.tables[entry]
			}
			switch {
			case b.Tables[h.OID].Dropped != 0:
			case found:
				here.Hidden[entry] = append(here.Hidden[entry], renumber(h, t))
			case glob.IsPattern(entry): // the next start refuses a name that has no table
				h.OID = add(h.OID)
				here.Hidden[entry] = append(here.Hidden[entry], h)
			}
		}
	}
	return here
}

// secrets finds the columns of checkpoint.Bindings.Secrets by their last known names.
func (a adoption) secrets(
	stored map[uint32]map[int16]checkpoint.SecretColumn,
) map[uint32]map[int16]checkpoint.SecretColumn {
	here := maps.Clone(stored)
	clear(here)
	for oid, columns := range stored {
		t, found := a.tables[a.names[oid]], map[int16]checkpoint.SecretColumn{}
		for _, c := range columns {
			if at := slices.Index(lookup.Layout(t), c.Name); at >= 0 {
				found[int16(at+1)] = c
				here[t.OID] = found
			}
		}
	}
	return here
}

// renumber binds the hidden columns of h to the columns of t that have their last known names. A column that t lacks
// loses its binding, so that the next start refuses its entry.
func renumber(h checkpoint.HiddenTable, t replication.NumberedTable) checkpoint.HiddenTable {
	numbers := map[string]int16{}
	for n, name := range t.Columns {
		numbers[name] = n
	}
	here := h
	here.OID, here.Layout, here.Columns = t.OID, lookup.Layout(t), map[string][]int16{}
	here.Names = map[int16][]string{0: h.Names[0]}
	for name, former := range h.Columns {
		bound, missing := []int16{}, false
		for _, n := range former {
			last := name // an older release stored no layout
			if int(n) <= len(h.Layout) {
				last = h.Layout[n-1]
			}
			number, ok := numbers[last] // the former names of a dropped column go to number 0
			if missing = missing || !ok && last != ""; ok {
				bound = append(bound, number)
			}
			here.Names[number] = slices.Concat(here.Names[number], h.Names[n])
		}
		if len(bound) > 0 || !missing {
			here.Columns[name] = bound
		}
	}
	maps.DeleteFunc(here.Names, func(_ int16, names []string) bool { return len(names) == 0 })
	return here
}
