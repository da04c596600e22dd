package unsent

import (
	"math"
	"unicode/utf8"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/absent"
)

// maxListed limits the bytes of the keys that a Selection lists, because the checkpoint stores them.
const maxListed = 4 << 20

// Selection tells the connector which rows to send before the outbox's new events. It may also match rows that the new
// slot has, which the connector leaves to the stream.
type Selection struct {
	// ByMark means the pending rows, once Tally.Delivered are marked. Otherwise they are Rows, or none if it is nil.
	ByMark bool
	Rows   *gapstate.Rows
	// Obstacle, if not empty, is why the rows cannot be selected.
	Obstacle string
	// Where, if not empty, is an SQL condition with which outbox replay sends the rows in spite of the Obstacle.
	Where string
}

// Select describes the rows to send. Most follow all other rows in their row number or time, and need not be listed.
func (s *Search) Select() (Selection, error) {
	order := s.Table.Order
	switch {
	case s.Target != nil && !s.marksMislead && order.Primary != nil:
		return Selection{ByMark: true}, nil
	case s.Send == 0:
		return Selection{}, nil
	case order.Primary == nil:
		return Selection{Obstacle: "it has no primary key"}, nil
	case s.hidesKey():
		return Selection{Obstacle: "source.columns hides its key"}, nil
	}
	ordered := !s.unordered
	var listed [][]string
	size, lowestXmin := 0, int64(math.MaxInt64)
	err := eachEntry(s.open.Parts[:], func(e entry) error {
		lowestXmin = min(lowestXmin, e.xmin)
		if followsOthers := ordered && e.lead > s.highest; !followsOthers && size <= maxListed {
			listed, size = append(listed, e.keyTexts()[:len(order.Primary)]), size+len(e.keys)+len(`[""],`)
		}
		return nil
	})
	if err != nil || size > maxListed {
		tooMany := Selection{Obstacle: "no row number or time separates so many rows from the delivered ones"}
		if s.history.youth != absent.NoEvidence && s.Unjudged == 0 {
			tooMany.Where = outbox.SinceSQL("xmin", checkpoint.XID(lowestXmin))
		}
		return tooMany, err
	}
	rows := &gapstate.Rows{}
	if len(listed) > 0 {
		rows.Key, rows.Keys = order.Primary, listed
	}
	if ordered {
		rows.Lead, rows.Time = order.Lead, s.leadIsTime()
		rows.From, rows.After = s.lowest, max(s.highest, s.lowest-1)
	}
	if !utf8.ValidString(rows.SQL()) { // the checkpoint could not store it
		return Selection{Obstacle: "its keys are not UTF-8"}, nil
	}
	return Selection{Rows: rows}, nil
}
