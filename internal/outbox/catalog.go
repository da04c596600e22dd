package outbox

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/lookup"
)

// markedRelations describes the existing tables whose rows are marked or deleted. omits may be nil.
func markedRelations(
	ctx context.Context, conn *replication.Conn, p connector.AfterPolicies, omits func(oid uint32, table string) bool,
) ([]*replication.Relation, error) {
	tables, err := replication.Tables(ctx, conn)
	if err != nil {
		return nil, err
	}
	var oids []uint32
	for _, t := range tables {
		isOmitted := omits != nil && omits(t.OID, t.String())
		if p.Of(t.String()) != connector.AfterKeep && !isOmitted {
			oids = append(oids, t.OID)
		}
	}
	described, err := replication.Describe(ctx, conn, oids)
	if err != nil {
		return nil, err
	}
	var rels []*replication.Relation
	for _, oid := range oids {
		if rel := described[oid]; rel != nil { // nil if dropped concurrently
			rels = append(rels, rel)
		}
	}
	return rels, nil
}

// Catalog builds Targets from PostgreSQL's catalog.
type Catalog struct {
	Policies connector.AfterPolicies
	// Conn is a connection to the server that streams.
	Conn *replication.Conn
	// Primary connects to the primary. It is nil if Conn is connected to the primary.
	Primary replication.Connector
	// NewRouter returns a throwaway router, which recognises the columns of an outbox table.
	NewRouter func() (*router.Router, error)
	// Omits, if not nil, reports whether Targets must leave out a table, such as a new one that has no events yet.
	Omits func(oid uint32, table string) bool
}

// Targets returns the tables whose rows are marked or deleted. The error joins the reasons why others cannot be.
func (c Catalog) Targets(ctx context.Context) ([]*Target, error) {
	rels, err := markedRelations(ctx, c.Conn, c.Policies, c.Omits)
	if err != nil {
		return nil, err
	}
	return c.targets(ctx, rels, func(rel *replication.Relation) string { return rel.Schema + "." + rel.Name })
}

// Target loads a table of an outbox entry, whatever its current name. It returns nil if the table was dropped.
func (c Catalog) Target(ctx context.Context, oid uint32, entry string) (*Target, error) {
	ctx, cancel := context.WithTimeout(ctx, lookup.Timeout)
	defer cancel()
	described, err := replication.Describe(ctx, c.Conn, []uint32{oid})
	if err != nil || described[oid] == nil {
		return nil, err
	}
	targets, err := c.targets(ctx, []*replication.Relation{described[oid]}, func(*replication.Relation) string {
		return entry
	})
	if err != nil {
		return nil, err
	}
	return targets[0], nil
}

// targets returns those of some tables whose rows can be marked or deleted, and the reasons of the others.
func (c Catalog) targets(
	ctx context.Context, rels []*replication.Relation, entryOf func(*replication.Relation) string,
) (targets []*Target, err error) {
	defer postgres.ReadTogether(c.Conn, oidsOf(rels)).End()
	primary := c.Conn
	if c.Primary != nil && len(rels) > 0 {
		if primary, err = c.Primary(ctx); err != nil {
			return nil, err
		}
		defer closeQuietly(ctx, primary)
		defer postgres.ReadTogether(primary, oidsOf(rels)).End()
	}
	var problems []error
	for _, rel := range rels {
		if t, err := c.target(ctx, primary, rel, entryOf(rel)); err != nil {
			problems = append(problems, err)
		} else {
			targets = append(targets, t)
		}
	}
	targets, err = prepared(ctx, primary, targets)
	return targets, errors.Join(append(problems, err)...)
}

func oidsOf(rels []*replication.Relation) (oids []uint32) {
	for _, rel := range rels {
		oids = append(oids, rel.OID)
	}
	return oids
}

func (c Catalog) target(
	ctx context.Context, primary *replication.Conn, rel *replication.Relation, entry string,
) (*Target, error) {
	r, err := c.NewRouter()
	if err != nil {
		return nil, err
	}
	r.Outboxes(map[uint32]string{rel.OID: entry})
	t, err := ReadTable(ctx, c.Conn, r, rel, c.Policies.Of(entry))
	if err != nil {
		return nil, err
	}
	t.Entry, t.numbers = entry, columnNumbers(r)
	return readTarget(ctx, primary, t)
}

// Config is the part of the configuration that counting and cleaning need. Both work without a stream.
type Config struct {
	Entries  []string // names of all outbox entries
	Policies connector.AfterPolicies
	Router   router.Options
	// Mappings, if not nil, returns a copy of the stored mappings.
	Mappings func() *bindings.Mappings
}

// Tables describes the tables whose rows are marked or deleted. If some do not match their configuration,
// it returns the others together with an error.
func (c Config) Tables(ctx context.Context, conn *replication.Conn) ([]Table, error) {
	tables, invalid, err := readTables(ctx, conn, c.Policies, c)
	problems := []error{err}
	for _, name := range slices.Sorted(maps.Keys(invalid)) {
		problems = append(problems, invalid[name])
	}
	return tables, errors.Join(problems...)
}

// readTables describes the tables that have a policy. invalid holds, by name, why a table does not match its
// configuration.
func readTables(
	ctx context.Context, conn *replication.Conn, policies connector.AfterPolicies, c Config,
) (tables []Table, invalid map[string]error, err error) {
	rels, err := markedRelations(ctx, conn, policies, nil)
	if err != nil {
		return nil, nil, err
	}
	defer postgres.ReadTogether(conn, oidsOf(rels)).End()
	// It routes nothing, so it needs no topics.
	in := connector.RouterInput{Options: c.Router, Lookup: lookup.New(context.WithoutCancel(ctx), conn)}
	if c.Mappings != nil {
		in.Mappings = c.Mappings()
	}
	r, err := connector.NewStaticRouter(in)
	if err != nil {
		return nil, nil, err
	}
	invalid = map[string]error{}
	for _, rel := range rels {
		name := rel.Schema + "." + rel.Name
		if _, err := r.Check(rel, true); err != nil {
			if conn.IsClosed() { // Check looks up types
				return nil, nil, err
			}
			invalid[name] = err
			continue
		}
		t, err := ReadTable(ctx, conn, r, rel, policies.Of(name))
		if checkpoint.IsRefusal(err) {
			invalid[name] = err
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		tables = append(tables, t)
	}
	return tables, invalid, nil
}
