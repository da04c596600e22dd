package verify

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/router/schema"
)

// decoded returns a handler that first converts records in registry formats to the JSON of c.form.
func (c *tablePass) decoded(ctx context.Context, handle func(*kgo.Record) error) func(*kgo.Record) error {
	key, value := c.form.Registered()
	if !key && !value {
		return handle
	}
	convertKey := c.form.KeyConverter()
	return func(r *kgo.Record) error {
		if err := c.o.Registry.Decode(ctx, r, key, value); err != nil {
			return err
		}
		for i, h := range r.Headers {
			switch {
			case h.Key == headerOldKey: // JSON in every format
				r.Headers[i].Value = convertKey(h.Value)
			case h.Key == schema.OverflowHeader && !c.table.Outbox:
				r = new(*r) // find shows the original
				r.Value, _ = c.form.MarkUnfit(r.Value, h.Value)
			}
		}
		return handle(r)
	}
}
