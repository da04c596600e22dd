package capture

import "time"

// A Kafka transaction costs time for each topic that the client knows, above all if one is new: the client then reloads
// the metadata of all. With a transaction for every few tables, a snapshot of small tables would take quadratic time.
// So a batch stays open in proportion to the tables, and the number of transactions does not grow with them.
const (
	fillPerTable = 100 * time.Microsecond
	maxFill      = 2 * time.Second
)

// prioritizedFill is how long changes wait for rows to fill their batch, under snapshot.priority: snapshot. Otherwise
// each change would end a batch, and the fixed costs of Kafka's transactions would take the time of the rows.
const prioritizedFill = 100 * time.Millisecond

// FillTime returns how long the current batch, which has this many bytes, should wait for more snapshot rows. Unless
// the snapshot has priority, it is 0 if the batch has anything else, so that no change of the stream waits.
func (e *Emitter) FillTime(bytes int) time.Duration {
	switch {
	case e.bytes == 0 || !e.merger.Active():
		return 0
	case e.bytes == bytes:
		return min(time.Duration(len(e.schedule.Published))*fillPerTable, maxFill)
	case e.pace.prioritized:
		return prioritizedFill
	}
	return 0
}
