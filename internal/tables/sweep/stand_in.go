package sweep

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// addStandIn notes the stand-in key of an old record of the table. Compaction never replaces that record, and a
// truncate leaves it in Kafka. So it gets a tombstone, once the whole table has been read with its real key.
func (k *keys) addStandIn(r *kgo.Record) error {
	key := fold.StandIn(r)
	readWithKey := k.only == nil && k.source.table.Key != nil
	if key == nil || !readWithKey || !k.source.Router.Tombstones {
		return nil
	}
	return k.put(entryStandIn, tablestate.EvidenceProven, r.Partition, key, key)
}
