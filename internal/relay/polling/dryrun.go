package polling

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/bindings"
)

// DryRun runs the checks of a start. It locks no rows.
type DryRun struct {
	Poller *Poller
	mapped *bindings.Mappings  // by the last call of Tables outside a transaction
	admin  *kafka.Client       // of the last call of Facts, or nil
	tables []replication.Table // of the last call of Tables
}

// Facts describes the database. Its checkpoint has only the stored mappings. store may be nil.
func (d *DryRun) Facts(ctx context.Context, conn *replication.Conn, store *kafka.Store) (replication.Facts, error) {
	db, err := replication.ReadDatabase(ctx, conn)
	f := replication.Facts{Database: db}
	d.admin = nil
	if err == nil && store != nil {
		d.admin = store.Client()
		f.Checkpoint.Bindings, err = store.LoadMappings(ctx)
	}
	return f, err
}

// Tables checks the outbox tables.
func (d *DryRun) Tables(
	ctx context.Context, conn *replication.Conn, f replication.Facts,
) (p survey.Preview, err error) {
	s := &session{p: d.Poller, log: d.Poller.o.Logger, conn: conn, catalog: kafka.NewTopics(nil)}
	s.admin, s.mappings = d.admin, bindings.NewMappings(f.Checkpoint.Bindings)
	s.storesMappings, s.stored = d.Poller.o.EventsWait, f.Checkpoint.Bindings
	// A connector that stores its mappings has made them before the migration, even if a database in CI has none.
	if conn.PgConn().TxStatus() != 'T' {
		d.mapped = s.mappings
	} else if d.mapped != nil && d.Poller.o.EventsWait {
		s.mappings = d.mapped.Copy()
	}
	if s.spared, err = outbox.FindSpared(ctx, conn); err != nil {
		return p, err
	}
	err = s.inspect(ctx)
	p.Tables = slices.DeleteFunc(slices.Clone(d.tables), func(t replication.Table) bool { return !s.spared.Has(t.OID) })
	p.Warnings = slices.DeleteFunc(s.setupWarnings(), problem.Problem.IsNote) // check judges the order by itself
	for _, t := range s.tables {
		rel := t.relation
		p.Tables = append(p.Tables, replication.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name})
	}
	d.tables = p.Tables
	return p, err
}
