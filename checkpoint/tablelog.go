package checkpoint

import "slices"

// tableLog is the part of a Log that holds the progress of the tables.
type tableLog struct {
	tables  map[uint32]*loggedTable // as committed
	changed map[uint32]struct{}     // those that differ from the state record
	staged  map[uint32]*loggedTable // of the current transaction
}

// loggedTable is the state of one table in a tableLog.
type loggedTable struct {
	// now is the progress as a position record carries it. State is empty for a removed table, which is kept while
	// the state record contains it.
	now   TableDelta
	again [][]string // all of Again; never altered, only replaced
	base  [][]string // Again in the state record; never altered
}

// newLoggedTable stores p. base is the Again list in the state record. It copies what the caller might modify.
func newLoggedTable(p TableProgress, base [][]string) *loggedTable {
	t := &loggedTable{now: TableDelta{TableProgress: p}, again: slices.Clone(p.Again), base: base}
	t.now.Ranges, t.now.Pages = slices.Clone(p.Ranges), slices.Clone(p.Pages)
	t.now.AgainRead, t.now.Again = diffAgain(base, t.again)
	return t
}

// rebase records that the state record is up to date for t.
func (t *loggedTable) rebase() {
	t.base, t.now.Again, t.now.AgainRead = t.again, nil, nil
}

func newTableLog(tables map[uint32]TableProgress) tableLog {
	l := tableLog{
		tables:  make(map[uint32]*loggedTable, len(tables)),
		changed: make(map[uint32]struct{}),
		staged:  make(map[uint32]*loggedTable),
	}
	for oid, p := range tables {
		l.tables[oid] = newLoggedTable(p, nil)
	}
	return l
}

// stage stores the tables that a transaction changes, and discards those of an aborted one.
func (l *tableLog) stage(tables map[uint32]TableProgress) {
	clear(l.staged)
	for oid, p := range tables {
		var base [][]string
		if old := l.tables[oid]; old != nil {
			base = old.base
		}
		l.staged[oid] = newLoggedTable(p, base)
	}
}

// delta fills into with the tables that differ from the state record.
func (l *tableLog) delta(into map[uint32]*TableDelta) {
	clear(into)
	for oid := range l.changed {
		l.tables[oid].deltaInto(into, oid)
	}
	for oid, t := range l.staged {
		t.deltaInto(into, oid)
	}
}

func (t *loggedTable) deltaInto(into map[uint32]*TableDelta, oid uint32) {
	into[oid] = nil
	if t.now.State != "" {
		into[oid] = &t.now
	}
}

// whole returns all tables as of the current transaction, with complete Again lists.
func (l *tableLog) whole() map[uint32]*TableDelta {
	all := make(map[uint32]*TableDelta, len(l.tables)+len(l.staged))
	add := func(oid uint32, t *loggedTable) {
		delete(all, oid)
		switch {
		case t.now.State == "":
		case len(t.now.AgainRead) == 0 && len(t.now.Again) == len(t.again):
			all[oid] = &t.now
		default:
			d := &TableDelta{TableProgress: t.now.TableProgress}
			d.Again = t.again
			all[oid] = d
		}
	}
	for oid, t := range l.tables {
		add(oid, t)
	}
	for oid, t := range l.staged {
		add(oid, t)
	}
	return all
}

// commit applies the staged tables. state is true if the transaction wrote a state record.
func (l *tableLog) commit(state bool) {
	for oid, t := range l.staged {
		l.tables[oid] = t
		l.changed[oid] = struct{}{}
	}
	clear(l.staged)
	if !state {
		return
	}
	for oid, t := range l.tables {
		if t.now.State == "" {
			delete(l.tables, oid)
		} else {
			t.rebase()
		}
	}
	clear(l.changed)
}
