package kafka

import (
	"context"
	"fmt"
	"time"
)

// hiddenAfter is how long another producer's transaction may hide records before that is reported.
const hiddenAfter = 45 * time.Second

// foreignTxn is another producer's transaction that hides this connector's records. It is never ended. But Kafka may
// have dropped its marker too, and then nobody else may notice.
type foreignTxn struct {
	start  int64
	since  time.Time
	logged bool
}

// noteForeign remembers that another producer holds a partition's last stable offset at start.
func (l *leftovers) noteForeign(tp topicPartition, start int64) {
	if f := l.foreign[tp]; f == nil || f.start != start {
		l.foreign[tp] = &foreignTxn{start: start, since: l.now()}
	}
}

// reportForeign warns about those that last.
func (l *leftovers) reportForeign(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	stable, err := l.leaders.offsets(ctx, l.leaders.refreshed, keys(l.foreign), readCommitted)
	if err != nil { // the next delivery to such a partition notes it again
		l.o.Logger.Debug().Err(err).Msg("cannot follow another producer's open transaction")
	}
	var shown *warning
	for tp, f := range l.foreign {
		if offset, ok := stable[tp]; !ok || offset != f.start {
			delete(l.foreign, tp)
			continue
		}
		if l.now().Sub(f.since) < hiddenAfter {
			continue
		}
		shown = &warning{until: l.now().Add(time.Minute), text: fmt.Sprintf("consumers of %s wait at offset %d for "+
			"another producer's open transaction; let that producer finish, or resume it if it is a replay", tp, f.start)}
		if !f.logged {
			f.logged = true
			l.o.Logger.Warn().Str("topic", tp.topic).Int32("partition", tp.partition).Int64("offset", f.start).
				Msg("another producer's open transaction hides delivered records from consumers")
		}
	}
	l.metrics.foreignWarning.Store(shown)
}
