package sweep

import "github.com/walrelay/walrelay/router"

// lostFresh decides whether retention may hide from a truncate's sweep that a row exists again. Within one partition a
// key's old record expires first. So that takes a key whose fresh record is in another partition:
//
//	TRUNCATE a; /* the topic gets more partitions */ INSERT INTO a …; /* retention removes that record */
//
// Such a sweep has no offsets that would show whether an expired record was fresh.
type lostFresh struct {
	count      int32          // of the topic's partitions
	partitions map[int32]bool // that have lost records, and have no old one left
	moved      bool           // a record is in another partition than its key would get now
}

// add must be called with each of the connector's records that may be about a row of the table.
func (l *lostFresh) add(partition int32, key []byte, fresh bool) {
	if !fresh {
		delete(l.partitions, partition) // what has expired there is older still
	}
	if router.Partition(key, l.count) != partition {
		l.moved = true
	}
}

func (l *lostFresh) mayHideRows() bool { return l.moved && len(l.partitions) > 0 }
