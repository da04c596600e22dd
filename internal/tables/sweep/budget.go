package sweep

import (
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// Progress returns that of a table's fold, or nil if it has none.
func (s *Sweeper) Progress(table string) *fold.Progress {
	if f := s.folding; f != nil && f.repair == s.repairs[table] {
		return &f.keys.progress
	}
	return nil
}

// rowSize is about what the old and the fresh record of one row take in a fold.
const rowSize = 60

// checkRoom fails before a topic is read if its keys would not fit on the disk.
func (k *keys) checkRoom(records int64) error {
	if len(k.read) > 0 || k.only != nil {
		return nil
	}
	return onDisk(fold.CheckRoom(k.dir, min(records, k.source.table.Rows)*rowSize-k.memory/3))
}

// Shelf keeps the fold of a Sweeper that is closed, so that the next session reads only the rest of the topic.
type Shelf struct{ keys *keys }

// Close releases the fold's temporary files.
func (s *Shelf) Close() error {
	k := s.keys
	s.keys = nil
	if k == nil {
		return nil
	}
	return k.close()
}

// shelve moves the current fold to the Shelf, and reports whether it did.
func (s *Sweeper) shelve() bool {
	f := s.folding
	if s.o.Shelf == nil || f.dropped || f.keys.damaged {
		return false
	}
	s.clearShelf()
	s.o.Shelf.keys, s.folding = f.keys, nil
	return true
}

func (s *Sweeper) clearShelf() {
	if err := s.o.Shelf.Close(); err != nil {
		s.o.Logger.Warn().Err(err).Msg("cannot release the temporary files of a sweep")
	}
}

// keysFor returns the fold from the Shelf if it is that of r, and otherwise a new one. Its search begins again, because
// the last deletes may not have been committed.
func (s *Sweeper) keysFor(r *repair) *keys {
	if shelf := s.o.Shelf; shelf != nil && shelf.keys != nil {
		if k := shelf.keys; k.belongsTo(r) {
			shelf.keys, k.source, k.repair, k.part = nil, s.source(r), r.Repair, 0
			return k
		}
		s.clearShelf()
	}
	k := newKeys(s.source(r), r.Repair, s.o.TempDir, s.o.Limits.Memory)
	k.progress.Rate = s.o.Rate
	return k
}

// belongsTo reports whether a fold takes the same records for old as r.
func (k *keys) belongsTo(r *repair) bool {
	was, t := k.repair, k.source.table
	return t.OID == r.table.OID && t.String() == r.table.String() && slices.Equal(t.OtherNames, r.table.OtherNames) &&
		was.Request == r.Request && was.Topic == r.Topic && was.Truncate == r.Truncate &&
		slices.Equal(was.Offsets, r.Offsets) && maps.Equal(k.only, r.only)
}

// Pause stops or continues the read of the current fold. A fold that would hold up other tables is discarded instead.
// Host.Reading must be true for a table that is paused.
func (s *Sweeper) Pause(isPaused func(table string) bool) {
	f := s.folding
	if f == nil {
		return
	}
	paused := isPaused(f.repair.table.String())
	f.keys.progress.Paused.Store(paused)
	if paused && len(s.repairs) > 1 {
		s.Refold(f.repair.table.String())
	}
}
