package connector

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/router/outbox"
)

// This file creates routers. A router needs callbacks and registrations to hide columns, find keys and follow
// types, and it cannot detect all that are missing. So they are made here, for the connector and for every command.

// RouterInput is what a router is made from.
type RouterInput struct {
	Options router.Options // from the configuration
	Topics  router.Topics
	Lookup  *lookup.Lookup
	// Checkpoint is the connector's. It knows former names, key layouts and partitions.
	Checkpoint checkpoint.Checkpoint
	// Lineage extends the settings of partitioned tables to their partitions. NewRouter refreshes it.
	// NewStaticRouter needs it only to apply source.secrets, which does not concern outboxes.
	Lineage *lineage.Tracker
	// Placements, if not nil, is newer than Checkpoint. Only NewStaticRouter uses it.
	Placements *bindings.Placements
	// Mappings, if not nil, replaces the outbox mappings of Checkpoint. Either needs Lookup.
	Mappings *bindings.Mappings
}

// Routing is a router with what was found out while it was created.
type Routing struct {
	Router     *router.Router
	Placements *bindings.Placements
	Keys       *lookup.Keys      // nil without `types: debezium`
	Outboxes   map[uint32]string // outbox entries by table OID; nil without a stream
}

// RouterStream describes the stream whose changes a router receives.
type RouterStream struct {
	Source *replication.Stream
	Slot   string // empty for a replay
	// SetAside lists tables that send no rows. They need not have their hidden columns.
	SetAside []string
	Logger   zerolog.Logger
}

// NewRouter returns a router that produces the connector's records. in.Options must be bound to the current names, as
// lookup.Bind does. stream is nil if all rows are read from tables.
func NewRouter(ctx context.Context, in RouterInput, stream *RouterStream) (r Routing, err error) {
	o, l, cp := in.Options, in.Lookup, in.Checkpoint
	resolveConnect(&o, cp)
	if isCommand := stream == nil || stream.Slot == ""; isCommand {
		if err := keepTextKeys(&o, cp); err != nil {
			return r, err
		}
	}
	r.Placements = bindings.NewPlacements(cp)
	o.Placer, o.Mapper = r.Placements, in.mapper()
	if o.WithholdSecrets {
		o.Secrets = in.Lineage.Secrets()
	}
	guarded, slot := maps.Clone(o.Columns), ""
	var values *lookup.ToastReader
	if stream == nil {
		o.Types = newCurrentTypes(l).lookup
	} else {
		types := l.Types(stream.Source.TypeName)
		types.WaitForAlter = len(o.Columns)+len(o.Bound) > 0
		o.Types, o.TypesAt, o.CatalogXmin = types.Lookup, types.Current, types.CatalogXmin
		values = lookup.NewToastReader(l, stream.Source, stream.Logger)
		o.Toast.Read = values.Read
		slot = stream.Slot
		for _, table := range stream.SetAside {
			delete(guarded, table)
		}
	}
	if err := l.ReadMoneyScale(&o); err != nil {
		return r, err
	}
	o.Attributes, o.Dimensions = l.Attributes(slot), l.Dimensions
	if err := l.FollowLineage(ctx, &o, in.Lineage); err != nil {
		return r, err
	}
	r.Keys = l.FollowKeys(&o, cp.Members)
	if r.Router, err = router.NewRouter(o, in.Topics); err != nil {
		return r, err
	}
	if err := l.Guard(ctx, r.Router, guarded, in.Lineage, cp.Trees); err != nil || stream == nil {
		return r, err
	}
	values.Remembers = r.Router.Remembers
	stream.Source.OnRelation(r.Router.Invalidate)
	r.Outboxes, err = l.Outboxes(ctx, r.Router, o.Outbox, cp, in.Lineage)
	return r, err
}

// NewStaticRouter returns a router for tables as they are now. It follows no rename and no ALTER, so it suits checks of
// the configuration, and rows that are read under a lock. Call Router.Check for a table before its rows are routed.
//
// The types of preload are read at once, so that Check cannot take a lost connection for a mistake in the
// configuration. Without in.Lookup, only built-in types are known.
func NewStaticRouter(in RouterInput, preload ...*replication.Relation) (*router.Router, error) {
	o := in.Options
	resolveConnect(&o, in.Checkpoint)
	o.Placer = cmp.Or(in.Placements, bindings.NewPlacements(in.Checkpoint))
	if o.WithholdSecrets && in.Lineage != nil {
		o.Secrets = in.Lineage.Secrets()
	}
	if in.Lookup != nil {
		types := newCurrentTypes(in.Lookup)
		if err := types.load(columnTypes(preload)...); err != nil {
			return nil, err
		}
		if err := in.Lookup.ReadMoneyScale(&o); err != nil {
			return nil, err
		}
		o.Types, o.Mapper, o.Dimensions = types.lookup, in.mapper(), in.Lookup.Dimensions
		if o.Encoding.Registry != nil { // it must be asked about the real key schema
			in.Lookup.FollowKeys(&o, in.Checkpoint.Members)
		}
	}
	return router.NewRouter(o, in.Topics)
}

// keepTextKeys lets a command send the bytea keys that the connector has sent last, also as the first command after an
// upgrade. The connector itself refuses to start until the file has binary-key.
func keepTextKeys(o *router.Options, cp checkpoint.Checkpoint) error {
	state, err := gapstate.Of(cp)
	if err != nil || cp.IsZero() || !state.MayHaveTextKeys(*o, cp.Bindings) {
		return err
	}
	o.Outbox = slices.Clone(o.Outbox)
	for i, entry := range o.Outbox {
		o.Outbox[i].BinaryKey = entry.BinaryKey && !entry.BinaryKeyImplied
	}
	return nil
}

// resolveConnect decides format.kafka-connect: auto. A connector that an earlier release has begun keeps its records,
// also in new topics, which its consumers may find by a pattern.
func resolveConnect(o *router.Options, cp checkpoint.Checkpoint) {
	if o.Encoding.ConnectAuto {
		o.Encoding.Connect = cp.Position.LSN == 0 || cp.Bindings != nil && cp.Bindings.Connect
	}
}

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

// currentTypes describes types as the catalog has them now. Unlike format.Cache it reads no WAL position, which a
// server without logical replication may refuse.
type currentTypes struct {
	catalog  *lookup.Lookup
	resolver *format.Resolver
}

// resolverKey lets the routers share their types while tables are read together.
type resolverKey struct{}

func newCurrentTypes(l *lookup.Lookup) *currentTypes {
	_, conn := l.Session()
	return &currentTypes{catalog: l, resolver: postgres.KeptTogether[format.Resolver](conn, resolverKey{})}
}

// lookup is for router.Options.Types.
func (t *currentTypes) lookup(oid uint32) (*format.Type, error) {
	if err := t.load(oid); err != nil {
		return nil, err
	}
	return t.resolver.Type(oid), nil
}

func columnTypes(relations []*replication.Relation) (oids []uint32) {
	for _, rel := range relations {
		for _, c := range rel.Columns {
			oids = append(oids, c.TypeOID)
		}
	}
	return oids
}

// load also reads the types of the tables that are being read together. Each tenant may have its own.
func (t *currentTypes) load(oids ...uint32) error {
	if len(t.resolver.Missing(oids)) == 0 {
		return nil
	}
	base, conn := t.catalog.Session()
	ctx, cancel := context.WithTimeout(base, lookup.Timeout)
	defer cancel()
	together, err := replication.Describe(ctx, conn, postgres.TablesReadTogether(conn))
	if err != nil {
		return err
	}
	missing := t.resolver.Missing(append(oids, columnTypes(slices.Collect(maps.Values(together)))...))
	results, err := replication.TextResults(ctx, conn, format.TypesQueryFor(missing))
	if err != nil {
		return fmt.Errorf("look up types %v: %w", missing, err)
	}
	for _, values := range results[0] {
		row, err := format.ParseTypeRow(values)
		if err != nil {
			return err
		}
		t.resolver.Add(row)
	}
	return nil
}
