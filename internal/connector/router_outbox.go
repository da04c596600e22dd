package connector

import (
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/outbox"
)

// OutboxOf returns the outbox that a row or a logical message belongs to, or nil. o holds the options of r.
func OutboxOf(r *router.Router, o router.Options, c *replication.Change) *outbox.Options {
	if c.Relation != nil {
		return r.OutboxEntry(c.Relation)
	}
	for i := range o.Outbox {
		if entry := &o.Outbox[i]; entry.Prefix != "" && entry.Prefix == c.Message.Prefix {
			return entry
		}
	}
	return nil
}

func (in RouterInput) mapper() func(extras.OutboxRows) (extras.Mapping, error) {
	book := in.Mappings
	if book == nil {
		book = bindings.NewMappings(in.Checkpoint.Bindings)
	}
	var entries []string
	for _, o := range in.Options.Outbox {
		entries = append(entries, o.Schema+"."+o.Table)
	}
	return book.Mapper(in.Lookup, entries)
}
