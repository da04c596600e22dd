package replay

import (
	"context"
	"errors"
	"fmt"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/replication"
)

// keysPerFinish is how many keys are in memory at a time.
const keysPerFinish = 10_000

// pendingRows collects the unmarked rows whose events are in the live topics. A recovery would take them for unsent once
// those events have expired.
type pendingRows struct {
	target *outbox.Target // nil if no row is to be marked or deleted
	keys   *rowSpool
}

// watchPending has the reader select whether each row is pending, and its key. Rows from the time of after: keep stay as
// they are, as the connector leaves them.
func (s *outboxSession) watchPending(ctx context.Context) (*pendingRows, error) {
	p, t := &pendingRows{keys: newRowSpool()}, s.reader.table
	if t.After == connector.AfterKeep || s.o.DryRun || s.Live.After == nil {
		return p, nil
	}
	stored, marks := s.Live.After.Tables[t.OID]
	if !marks { // only the file has this after so far
		return p, nil
	}
	kept, err := outbox.KeptSQL(ctx, s.source.Conn, stored.KeptBelow)
	if err != nil {
		return nil, err
	}
	if p.target, err = outbox.NewTarget(ctx, s.source.Conn, t); err != nil {
		return nil, err
	}
	isPending := fmt.Sprintf("(%s) AND NOT (%s)", t.NotPublished(), kept)
	s.reader.extras = append([]string{isPending}, quoteAll(p.target.Key)...)
	return p, nil
}

// add takes the values of rowReader.extras for a row whose event is delivered, or is about to be.
func (p *pendingRows) add(extras replication.Tuple) error {
	if p.target == nil || string(extras[0].Text) != "t" {
		return nil
	}
	return p.keys.add(extras[1:])
}

// finish marks or deletes the rows. Their events must be committed.
func (p *pendingRows) finish(ctx context.Context, o *Options) error {
	marker := outbox.NewMarker(ctx, o.ConnectPrimary, o.Logger)
	defer marker.Close()
	var keys [][]string
	err := p.keys.each(func(key replication.Tuple) error {
		texts := make([]string, len(key))
		for i, v := range key {
			texts[i] = string(v.Text)
		}
		if keys = append(keys, texts); len(keys) < keysPerFinish {
			return nil
		}
		full := keys
		keys = nil
		return errors.Join(marker.Finish(p.target, full), context.Cause(ctx))
	})
	if err != nil {
		return err
	}
	return marker.Finish(p.target, keys)
}
