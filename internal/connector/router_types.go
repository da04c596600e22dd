package connector

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/lookup"
)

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
