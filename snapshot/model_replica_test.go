package snapshot_test

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

// replica is a physical standby. It applies flushed records in the order of the WAL, whether or not the primary shows
// them yet. One that is paused, away or promoted gives no results: to the Merger it only lags.
type replica struct {
	images []image
	at     int // the last image that is replayed
}

// image is the database after a WAL record that matters to a reader.
type image struct {
	start, end checkpoint.LSN
	xmin, xmax checkpoint.XID
	tables     map[*modelTable]*modelTable
}

// ship records the database after the commit of x, or after a record that changes a file or the catalog.
func (w *world) ship(x *modelTxn) {
	if w.replica == nil {
		return
	}
	i := image{start: w.end, xmax: w.first, tables: map[*modelTable]*modelTable{}}
	if x != nil {
		i.start = x.commit
	} else {
		w.end += 8
	}
	i.end = w.end
	for _, x := range w.wal {
		i.xmax = max(i.xmax, x.xid+1)
	}
	for _, t := range w.tables {
		copied := *t
		copied.rows = nil
		for _, v := range t.rows {
			if (v.made == nil || v.made.commit != 0) && (v.removed == nil || v.removed.commit == 0) {
				row := *v
				row.made, row.removed = nil, nil
				copied.rows = append(copied.rows, &row)
				if v.made != nil {
					i.xmax = max(i.xmax, v.xmin+1)
				}
			}
		}
		i.tables[t] = &copied
	}
	i.xmin = i.xmax
	for _, x := range w.open {
		if x.commit == 0 {
			i.xmin = min(i.xmin, x.xid)
		}
	}
	w.replica.images = append(w.replica.images, i)
}

// ahead returns the index of the image that is n further, as far as the WAL is flushed.
func (w *world) ahead(n int) int {
	r, at := w.replica, w.replica.at
	for ; n > 0 && at+1 < len(r.images) && r.images[at+1].end <= w.flushed; n-- {
		at++
	}
	return at
}

// replayed returns the replay LSN. Records that do not matter are replayed at once.
func (w *world) replayed() checkpoint.LSN {
	if r := w.replica; r.at+1 < len(r.images) {
		return min(r.images[r.at+1].start, w.flushed)
	}
	return w.flushed
}

// races is the number of ways in which replay continues around a snapshot.
const races = 18

// readReplica takes c's snapshot on the replica, and returns the table under it. race says how many records are
// replayed between the first LSN and the snapshot, and between that and the second. It also says whether the last of
// them has taken effect without the LSN having advanced.
func (w *world) readReplica(c *snapshot.Chunk, t *modelTable, race int) (*modelTable, bool) {
	r, before := w.replica, w.replayed()
	if c.Order.Cancelled() {
		return t, true
	}
	if before < c.Order.Needs(w.end) {
		return nil, false
	}
	first := r.at
	r.at = w.ahead(race % 3)
	seen := r.images[r.at]
	r.at = w.ahead(race / 3 % 3)
	after := w.replayed()
	if race >= races/2 && r.at > first {
		after = r.images[r.at].start
	}
	c.Snapshot, c.LSN = snapshot.CommittedBefore(before), min(after+1, w.flushed)
	c.SetOwn(snapshot.MVCC{Xmin: seen.xmin, Xmax: seen.xmax})
	return seen.tables[t], true
}

func (s *sim) standby(word string, args []string) (bool, error) {
	r, n := s.w.replica, number(args[0], 1)
	switch {
	case !slices.Contains([]string{"replay", "rewind", "conflict"}, word):
		return false, nil
	case r == nil:
		return true, errNotNow
	case word == "replay":
		r.at = s.w.ahead(n)
	case word == "rewind":
		r.at = max(0, r.at-n)
	case len(s.reads) == 0:
		return true, errNotNow
	default:
		if read := s.reads[n%len(s.reads)]; read.order.Kind != snapshot.OrderWhole {
			read.begun, read.chunks = false, nil // the reader tries again
		} else if read.begun {
			s.session() // ErrReadInterrupted
		}
	}
	return true, nil
}
