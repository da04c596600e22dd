package undelivered

import (
	"context"
	"maps"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

const watchInterval = 5 * time.Second

// tally counts the open letters between two offsets.
type tally struct {
	start, end fold.Offsets
	ledger     Ledger
}

// Watch shows the open letters on a LedgerBoard until ctx ends. It is for a connector without a checkpoint.
func (l Letters) Watch(ctx context.Context, board *LedgerBoard, log zerolog.Logger) {
	var t tally
	for {
		switch next, err := l.recount(ctx, t); {
		case err == nil:
			t = next
			board.Set(t.ledger)
		case kafka.NotAuthorized(err):
			board.set(t.ledger, "undelivered events cannot be counted without the ACL Read: "+err.Error())
		default: // the session reports an outage
			log.Debug().Err(err).Msg("cannot count the undelivered events; retrying")
		}
		if connect.Sleep(ctx, watchInterval) != nil {
			return
		}
	}
}

// recount adds the records after t. It starts over if the topic has lost any.
func (l Letters) recount(ctx context.Context, t tally) (tally, error) {
	start, end, err := l.offsets(ctx)
	if err != nil {
		return t, err
	}
	continues := maps.Equal(start, t.start)
	for partition, offset := range t.end {
		continues = continues && offset <= end[partition]
	}
	next, from := tally{start, end, Ledger{}}, start
	if continues {
		from = t.end
		maps.Copy(next.ledger, t.ledger)
	}
	add := func(outbox string, n int64) {
		if next.ledger[outbox] = (Entry{Count: next.ledger[outbox].Count + n}); next.ledger[outbox].Count <= 0 {
			delete(next.ledger, outbox)
		}
	}
	onReceipt := func(x receipt, letter place) {
		if letter.offset >= start[letter.partition] {
			add(x.Outbox, -1)
		}
	}
	return next, l.scan(ctx, from, end, func(outbox string, _ *kgo.Record) { add(outbox, 1) }, onReceipt)
}
