package sweep

import (
	"bytes"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// census lists the tables of the connector that have records in a topic below certain offsets. A shard that joins a
// topic with a thousand tenants then reads it once, not once for each. The zero value knows nothing.
type census struct {
	prefix  []byte // of the connector's extras.SharingHeader
	offsets []int64
	expired bool            // the topic has lost records
	tables  map[string]bool // nil once a record has no header, because it could be any table's
}

func newCensus(connector string, offsets []int64) census {
	return census{prefix: []byte(connector + "."), offsets: offsets, tables: map[string]bool{}}
}

// add must be called with every record of the topic. A repair's records count at any offset: compaction may have
// left nothing else of a sweep that was interrupted before its last search.
func (c *census) add(r *kgo.Record) {
	if c.tables == nil {
		return
	}
	old := int(r.Partition) < len(c.offsets) && r.Offset < c.offsets[r.Partition]
	if !old && fold.Header(r, "repair") == nil {
		return
	}
	id := fold.Header(r, extras.SharingHeader)
	if table, ours := bytes.CutPrefix(id, c.prefix); id == nil {
		c.tables = nil
	} else if ours && !c.tables[string(table)] {
		c.tables[string(table)] = true
	}
}

// lacks reports whether a table is known to have no record below offsets.
func (c census) lacks(t Table, offsets []int64) bool {
	return c.tables != nil && offsets != nil && slices.Equal(offsets, c.offsets) && !c.tables[t.String()] &&
		!slices.ContainsFunc(t.OtherNames, func(name string) bool { return c.tables[name] })
}
