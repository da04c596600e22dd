package snapshot

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// Schedule is the narrow view of the Merger for code that orders reads: requests, partitions and membership.
// It belongs to the goroutine that owns the Merger.
type Schedule struct {
	// Published lists the captured tables as of the last catalog poll.
	Published []Table
	// Wanted reports whether a table is read without a request.
	Wanted func(Table) bool

	merger *Merger
}

// NewSchedule returns a Schedule that adds reads to m.
func NewSchedule(m *Merger, published []Table, wanted func(Table) bool) *Schedule {
	return &Schedule{Published: published, Wanted: wanted, merger: m}
}

// Table finds a published table.
func (s *Schedule) Table(oid uint32) (Table, bool) {
	i := slices.IndexFunc(s.Published, func(t Table) bool { return t.OID == oid })
	if i < 0 {
		return Table{}, false
	}
	return s.Published[i], true
}

// Progress returns how far a table is read, and whether it was ever scheduled.
func (s *Schedule) Progress(oid uint32) (checkpoint.TableProgress, bool) { return s.merger.Known(oid) }

// Unfinished reports whether a table is being read or waits to be read.
func (s *Schedule) Unfinished(oid uint32) bool {
	p, known := s.merger.Known(oid)
	return known && p.State != checkpoint.TableDone
}

// Set replaces a table's progress. The next checkpoint stores it.
func (s *Schedule) Set(t Table, p checkpoint.TableProgress) {
	s.merger.Add(t, p)
	s.merger.Note(t.OID)
}

// Read schedules a read for a request. It starts once all transactions that are running now have ended.
func (s *Schedule) Read(t Table, r checkpoint.Request) {
	r.Tables = []string{t.String()} // with the whole list in each table's progress, the checkpoint grows quadratically
	s.Set(t, checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableWaiting, Request: &r})
}
