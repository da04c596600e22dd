package verify

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// Compaction keeps only the last record of a key. A value that this record lacks is lost to new consumers, or will be.

// compaction is what a comparison of columns requires of a key's last record.
type compaction struct {
	active bool
	// promised means that the connector keeps last records whole, so one that is not is a difference.
	promised bool
	sought   bool // see audit.Search.Incomplete
	// superseded has the keys with a record that the snapshot does not see.
	superseded *keySet
}

// noteCompaction must precede the read of the topic.
func (c *tablePass) noteCompaction(ctx context.Context) error {
	promised := c.o.Router.WholeRows
	search := c.audit.search()
	if search != nil && search.Renamed {
		c.comparison.compaction = compaction{active: true, sought: true, superseded: newKeySet(c.maxDeferred())}
		return nil
	}
	sought := search != nil && search.Incomplete
	needless := search != nil && !promised && !sought
	if c.digests || c.keyless || needless {
		return nil
	}
	config, err := c.TopicConfig(ctx, c.comparison.topic)
	if errors.Is(err, kerr.TopicAuthorizationFailed) { // verify needs only Read, and then finds what is removed already
		return nil
	}
	c.comparison.compaction = compaction{
		active: strings.Contains(config["cleanup.policy"], "compact"), promised: promised, sought: sought,
		superseded: newKeySet(c.maxDeferred()),
	}
	return err
}

// supersede notes a key whose last record is newer than the snapshot.
func (c *comparison) supersede(key []byte) {
	if c.compaction.active {
		c.compaction.superseded.add(c.hash(key), true)
	}
}

// judgeLast counts a row whose last record lacks a value, and reports whether that is a difference. The row must be
// expanded in w.
func (c *comparison) judgeLast(w *worker, r row, last change) (differs bool) {
	k := &c.compaction
	excused := r.leftOut && !k.sought
	if !k.active || excused || last.flags&flagUncertain != 0 || k.superseded.has(c.hash(r.key)) {
		return false
	}
	c.fill(w, []change{last})
	d := Difference{Kind: kindDiffering, Key: r.key, id: r.id, Where: last.order.in(c.topic)}
	for i := range w.columns {
		column := &w.columns[i]
		if column.topic == nil && !fold.IsNull(column.table) {
			d.Columns = append(d.Columns, unquote(column.name))
		}
		column.topic = nil
	}
	switch {
	case d.Columns == nil:
	case k.sought, k.promised && !k.superseded.overflow:
		c.addMismatch(w, d, false)
		return true
	default:
		w.report.perishable++
	}
	return false
}
