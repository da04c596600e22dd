package relay

import (
	"cmp"
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/lookup"
)

// DryRun runs the checks of a start, and continues after a refusal. It neither streams from the slot nor fences.
type DryRun struct {
	Options Options
	store   *kafka.Store          // from Facts, for Tables
	started checkpoint.Checkpoint // from the last call of Tables outside a transaction
	mapped  *bindings.Mappings    // likewise
}

func (d *DryRun) session(ctx context.Context, conn *replication.Conn) *session {
	o := d.Options
	o.Registerer = prometheus.NewRegistry()
	r := New(o)
	s := &session{services: r.services, o: r.o, log: r.o.Logger}
	s.conn, s.lookup, s.catalog = conn, lookup.New(ctx, conn), kafka.NewTopics(nil)
	return s
}

// Facts checks the server, the slot and the checkpoint. If store is nil, it omits what depends on the checkpoint.
func (d *DryRun) Facts(ctx context.Context, conn *replication.Conn, store *kafka.Store) (replication.Facts, error) {
	s := d.session(ctx, conn)
	s.store, d.store = store, store
	f := &s.facts
	noWalsender := s.openWalsender(ctx)
	defer s.closeStream(ctx)
	if err := s.readFacts(ctx); f.Database.Name == "" {
		return *f, err
	} else if err != nil || store == nil && (f.SlotFound || f.AnchorFound) {
		return *f, errors.Join(replication.VerifyServer(*f), err)
	}
	if s.o.Existing && !f.PublicationFound {
		tables, err := replication.Tables(ctx, conn)
		if err != nil {
			return *f, err
		}
		f.Create = replication.CreatePublicationSQL(tables, s.o.Publications)
	}
	if err := cmp.Or(replication.VerifyStart(*f), noWalsender); err != nil {
		return *f, err
	}
	err := s.tryResume(ctx)
	return *f, err
}

// tryResume compares the checkpoint with the server.
func (s *session) tryResume(ctx context.Context) error {
	f := &s.facts
	// Positions are compared only at rest. A running connector moves them, and has passed these checks.
	if f.Checkpoint.IsZero() || f.Slot.Active {
		return nil
	}
	if err := s.readDatabase(ctx); err != nil {
		return err
	}
	if s.historyErr != nil && f.Database.Timeline != f.Checkpoint.Source.Timeline {
		return s.historyErr
	}
	if err := s.verifyKafka(ctx); err != nil {
		return err
	}
	return replication.VerifyResume(*f)
}

// FirstTables is Tables for a first start, which knows no former names of tables and hidden columns. Outboxes keep
// their mappings, because no entry can fit both the former and the new name of a column.
func (d *DryRun) FirstTables(ctx context.Context, conn *replication.Conn, f replication.Facts) (survey.Preview, error) {
	first := DryRun{Options: d.Options, mapped: d.mapped}
	f.Checkpoint = checkpoint.Checkpoint{}
	return first.Tables(ctx, conn, f)
}

// Tables checks the tables and publications. conn may be in a transaction that has altered them.
func (d *DryRun) Tables(ctx context.Context, conn *replication.Conn, f replication.Facts) (survey.Preview, error) {
	trial := *d
	if !f.Database.InRecovery {
		trial.Options.Snapshot.PrimaryDSN = "" // a second connection would wait for that transaction
	}
	s := trial.session(ctx, conn)
	s.facts, s.store = f, d.store
	spared, err := outbox.FindSpared(ctx, conn)
	if err != nil {
		return survey.Preview{}, err
	}
	s.spared = spared
	migrated := conn.PgConn().TxStatus() == 'T'
	// A database in CI has no checkpoint. In production, the connector has mapped the outboxes before the migration.
	if book := s.mappings(); !migrated {
		d.mapped = book
	} else if d.mapped != nil {
		s.memory.mappings.book.Store(d.mapped.Copy())
	}
	if err := s.readSlot(ctx); err != nil {
		return survey.Preview{}, err
	}
	identities, identified, err := s.previewIdentities(ctx)
	if err != nil {
		return survey.Preview{}, err
	}
	in := s.surveyInput()
	in.AllReasons, in.CheckTopics, in.Identified = true, nil, identified
	in.Migrated, in.Before, in.Mappings, in.Spared = migrated, d.started, s.mappings(), spared
	v, err := s.surveyor.Run(ctx, in)
	if err != nil {
		return survey.Preview{}, err
	}
	p, err := s.surveyor.Preview(ctx, v)
	if err != nil {
		return p, err
	}
	if !in.Migrated {
		d.started = p.Started
	}
	if f.PublicationFound && !s.facts.PublicationFound {
		return p, replication.VerifyStart(s.facts)
	}
	s.columns = v.Columns
	_ = s.tables.SetAside.SetSurveyed(v.SetAside) // the Preview lists a table that a start would wait for
	refused := s.surveyor.VerifyStart(ctx, v)
	if s.o.Existing && !f.PublicationFound {
		return p, refused // Facts has reported the publication
	}
	s.plan, p.Warnings, err = s.surveyor.Plan(ctx, v)
	p.Identities, p.FullEverywhere = identities, s.o.Identities["*.*"] == "full"
	if f.Managed && !f.Database.InRecovery {
		s.plan.Known = f.Claims.Trust(f.Checkpoint, f.Database).Known
		_, syncErr := replication.InSync(ctx, conn, f.Database, s.plan)
		err = errors.Join(err, syncErr)
	}
	if checkpoint.IsRefusal(refused) { // the remaining checks would repeat a mistake in an outbox entry
		return p, errors.Join(refused, err)
	}
	var role string // a migration may be tried as another role, whose view of the rows says nothing
	unreadable := postgres.QueryRow(ctx, conn, "SELECT current_user::text").Scan(&role)
	if role == f.Database.Role.Name {
		unreadable = s.planner().VerifyReadable(ctx, s.capturedPlan(), f.PublicationFound)
	}
	return p, errors.Join(refused, err, unreadable, s.loadTargets(ctx))
}
