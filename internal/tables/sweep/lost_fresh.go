package sweep

import (
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router"
)

// lostFresh decides whether retention may hide from a truncate's sweep that a row exists again. Within one partition a
// key's old record expires first. So that takes a key whose fresh record is in another partition:
//
//	TRUNCATE a; /* the topic gets more partitions */ INSERT INTO a …; /* retention removes that record */
//
// Such a sweep has no offsets that would show whether an expired record was fresh.
type lostFresh struct {
	placement  extras.Table
	count      int32          // of the topic's partitions
	partitions map[int32]bool // that have lost records, and have no old one left
	moved      bool           // a record is in another partition than its key would get now
}

func newLostFresh(s *source) lostFresh {
	l := lostFresh{partitions: map[int32]bool{}}
	if placementOf := s.Router.Overrides; placementOf != nil {
		l.placement = placementOf(s.table.Schema, s.table.Name)
	}
	return l
}

// add must be called with each of the connector's records that may be about a row of the table. columns is the key as
// JSON.
func (l *lostFresh) add(partition int32, key, columns []byte, fresh bool) {
	if !fresh {
		delete(l.partitions, partition) // what has expired there is older still
	}
	if !l.staysIn(partition, key, columns) {
		l.moved = true
	}
}

// staysIn reports whether a new record with this key would certainly go to the same partition.
func (l *lostFresh) staysIn(partition int32, key, columns []byte) bool {
	switch {
	case len(l.placement.PartitionBy) == 0:
		return router.Partition(key, l.count) == partition
	case l.placement.JavaPartitions > 0: // that hash ignores added partitions
		return true
	}
	var hashed []byte
	for i, name := range l.placement.PartitionBy {
		value := fold.Member(columns, `"`+name+`"`)
		if len(value) == 0 { // the key spells the name differently, or has no fields
			return false
		}
		hashed = quoting.AppendPartitionValue(hashed, i, value)
	}
	return router.Partition(hashed, l.count) == partition
}

func (l *lostFresh) mayHideRows() bool { return l.moved && len(l.partitions) > 0 }
