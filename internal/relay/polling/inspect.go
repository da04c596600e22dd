package polling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// schema holds the catalog's description of the configured tables.
type schema struct {
	router    *router.Router
	outboxes  []Outbox                // with each pattern replaced by its tables
	oids      []uint32                // parallel to outboxes; 0 for a missing table
	relations []*replication.Relation // parallel to outboxes; nil for a missing table
}

// loadSchema looks up the configured tables.
func (p *Poller) loadSchema(
	ctx context.Context, conn *replication.Conn, catalog *kafka.Topics, database string, mappings *bindings.Mappings,
	sender *ownership.Sender,
) (f schema, err error) {
	if f.outboxes, f.oids, err = p.findTables(ctx, conn); err != nil {
		return schema{}, err
	}
	relations, err := replication.Describe(ctx, conn, f.oids)
	if err != nil {
		return schema{}, err
	}
	in := connector.RouterInput{Options: p.o.Router, Topics: catalog, Lookup: lookup.New(ctx, conn), Mappings: mappings}
	in.Options.Database = database
	if sender != nil { // otherwise nothing is sent
		in.Options.HoldEvent = p.o.HoldEvent(catalog, sender.Hold)
	}
	if f.router, err = connector.NewStaticRouter(in, slices.Collect(maps.Values(relations))...); err != nil {
		return schema{}, err
	}
	for _, oid := range f.oids {
		f.relations = append(f.relations, relations[oid])
	}
	return f, nil
}

// describe determines how a table's rows are ordered, identified and marked.
func (f *schema) describe(
	ctx context.Context, conn *replication.Conn, o Outbox, rel *replication.Relation,
) (outbox.Table, error) {
	after := connector.AfterMark
	if o.Delete {
		after = connector.AfterDelete
	}
	return outbox.ReadTable(ctx, conn, f.router, rel, after)
}

// pendingTables is an outbox.TableLister.
func (p *Poller) pendingTables(ctx context.Context, conn *replication.Conn) ([]outbox.Table, error) {
	f, err := p.loadSchema(ctx, conn, kafka.NewTopics(nil), "", p.mappings.Load().Copy(), nil)
	if err != nil {
		return nil, err
	}
	defer postgres.ReadTogether(conn, f.oids).End()
	var out []outbox.Table
	var problems []error
	for i, rel := range f.relations {
		if rel == nil {
			continue // the session reports it
		}
		t, err := f.describe(ctx, conn, f.outboxes[i], rel)
		if err != nil {
			problems = append(problems, err)
			continue
		}
		out = append(out, t)
	}
	return out, errors.Join(problems...)
}

// inspect checks the configured tables and refuses those that cannot be polled.
func (s *session) inspect(ctx context.Context) error {
	db, err := replication.ReadDatabase(ctx, s.conn)
	if err != nil {
		return err
	}
	if db.InRecovery {
		return &checkpoint.Refusal{
			What:   "source.dsn leads to a standby, on which no row can be marked or deleted",
			Risk:   "every event would be published repeatedly",
			Remedy: "set source.dsn to the primary",
		}
	}
	if slot, found, err := replication.ReadSlot(ctx, s.conn, s.p.o.Slot); err != nil {
		return err
	} else if found {
		s.leftoverSlot = true
		text := "slot " + slot.Name + ": " + logmsg.PollingLeftoverSlot
		s.warnings = append(s.warnings, problem.ID("polling-beside-slot").Warnings(text)...)
	}
	f, err := postgres.Get(ctx, s.conn, func() (schema, error) {
		return s.p.loadSchema(ctx, s.conn, s.catalog, db.Name, s.mappings, s.sender)
	})
	if err != nil {
		return err
	}
	defer postgres.ReadTogether(s.conn, slices.DeleteFunc(slices.Clone(f.oids), s.spared.Has)).End()
	s.router = f.router
	s.warnUnmatched(f.outboxes)
	var problems []error
	for i, o := range f.outboxes {
		rel := f.relations[i]
		if rel != nil && s.spared.Has(rel.OID) {
			continue
		}
		isNew := rel != nil && !s.mappings.Has(rel.OID)
		t, err := postgres.Get(ctx, s.conn, func() (*table, error) { return s.inspectTable(ctx, &f, o, rel) })
		if err != nil {
			if isNew {
				err = s.excuseUnfinished(ctx, rel, err)
			}
			problems = append(problems, err)
			continue
		}
		s.tables = append(s.tables, t)
	}
	if err := s.checkPrivileges(ctx); err != nil {
		problems = append(problems, err)
	}
	if err := errors.Join(problems...); err != nil {
		return err
	}
	if err := s.preferIndexOrder(ctx); err != nil {
		return err
	}
	for _, t := range s.tables {
		problems = append(problems, s.prepare(ctx, t))
	}
	return errors.Join(problems...)
}

func (s *session) inspectTable(ctx context.Context, f *schema, o Outbox, rel *replication.Relation) (*table, error) {
	if rel == nil {
		return nil, &checkpoint.Refusal{
			What:   "outbox table " + o.name() + " does not exist, or is not visible to the database role",
			Risk:   "its events would not be published",
			Remedy: "create the table, or correct outbox[].table",
		}
	}
	isNew := !s.mappings.Has(rel.OID)
	recognised, err := s.router.Check(rel, true)
	if refusal, ok := errors.AsType[*checkpoint.Refusal](err); ok && s.conn.IsClosed() {
		return nil, cmp.Or(refusal.Err, err) // Check reads the catalog
	} else if ok && s.waitsForFile {
		s.warnings = append(s.warnings, problem.ID("outbox-entry-outdated").About(o.name(), err.Error()))
	} else if err != nil {
		return nil, err
	}
	s.notes = append(s.notes, s.mappings.Notes(rel.OID)...)
	facts, err := replication.ReadColumnFacts(ctx, s.conn, rel.OID)
	if err != nil {
		return nil, err
	}
	c, err := s.router.OutboxColumns(rel)
	if err != nil {
		return nil, err
	}
	mark, err := f.describe(ctx, s.conn, o, rel)
	if err != nil {
		return nil, err
	}
	if err := checkMark(o, mark, facts); err != nil {
		return nil, outbox.NoMark(err)
	}
	if err := s.checkGuess(ctx, mark, isNew); err != nil {
		return nil, err
	}
	if err := s.checkBinaryKey(ctx, o, rel); err != nil {
		return nil, err
	}
	s.logOnce(o.name(), func() {
		e := s.log.Info().Str("table", o.name()).Strs("columns", recognised)
		if mark.Order.Lead != "" {
			e.Str("order", mark.Order.Lead)
		}
		if len(c.Key) == 0 {
			e.Bool("one_instance_at_a_time", true)
		}
		e.Msg("outbox table recognised")
	})
	if mark.KeyWarning != "" {
		s.warnings = append(s.warnings, problem.ID("outbox-partition-key-may-change").About(o.name(), mark.KeyWarning))
	}
	if mark.Order.Lead == "" {
		w := problem.ID("polling-without-order").About(o.name(),
			"outbox "+o.name()+" has no sequence or time column, so its rows are published in transaction id order")
		w.Remedy = "for an exact order, add a column such as id bigint GENERATED ALWAYS AS IDENTITY"
		s.warnings = append(s.warnings, w)
	}
	subscriptions, err := mark.SubscriptionWarnings(ctx, s.conn)
	if err != nil {
		return nil, err
	}
	s.warnings = append(s.warnings, subscriptions...)
	return newTable(o, mark, rel, c, s.p.o.Limits.Records), nil
}

// checkMark refuses a table in which published and pending rows cannot be distinguished.
func checkMark(o Outbox, mark outbox.Table, facts replication.ColumnFacts) error {
	if mark.Mark != "" || o.Delete {
		return nil
	}
	if slices.Contains(slices.Concat(facts.Required, facts.Filled), "published_at") {
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("column published_at of outbox table %s is NOT NULL, or has a default, "+
				"so every row counts as published", o.name()),
			Risk: "no event would ever be published",
		},
			fmt.Sprintf("ALTER TABLE %s ALTER COLUMN published_at DROP NOT NULL, ALTER COLUMN published_at "+
				"DROP DEFAULT", mark.PrintableSQL()),
			"or set outbox[].after: delete")
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("outbox table %s has no column that could mark a published row: "+
			"published_at, a timestamp, or status, a number or a text", o.name()),
		Risk: "every event would be published repeatedly",
	},
		fmt.Sprintf("ALTER TABLE %s ADD COLUMN published_at timestamptz", mark.PrintableSQL()),
		"or set outbox[].after: delete",
		"or name the mark with outbox[].published")
}

// checkPrivileges refuses tables that the role may not read, lock and mark.
func (s *session) checkPrivileges(ctx context.Context) error {
	var oids []uint32
	for _, t := range s.tables {
		oids = append(oids, t.relation.OID)
	}
	refused, err := snapshot.Access(ctx, s.conn, oids)
	if err != nil {
		return err
	}
	var problems []error
	for _, t := range s.tables {
		if err := refused[t.relation.OID]; err != nil {
			problems = append(problems, err)
		}
		rights := "UPDATE" // FOR UPDATE needs it too
		if t.Delete {
			rights = "UPDATE, DELETE"
		}
		var role, grantee string
		var may bool
		if err := postgres.QueryTable(ctx, s.conn, `
SELECT quote_ident(current_user), quote_ident(`+catalogsql.Grantee("current_user")+`),
       (SELECT bool_and(has_table_privilege($1::oid, trim(p))) FROM unnest(string_to_array($2, ',')) p)`,
			t.relation.OID, rights).Scan(&role, &grantee, &may); err != nil {
			return fmt.Errorf("read privileges on %s: %w", t.name(), err)
		}
		if !may {
			grant := fmt.Sprintf("GRANT %s ON %s TO %s", rights, t.mark.PrintableSQL(), grantee)
			problems = append(problems, advise.With(&checkpoint.Refusal{
				What: fmt.Sprintf("role %s may not lock and mark the rows of %s", role, t.name()),
				Risk: "its events would not be published", SQL: grant,
			}, problem.Run(grant)))
		}
	}
	return errors.Join(problems...)
}

// prepare has the server check the names and types of all statements. An invalid one then fails the start, instead
// of failing each round after publishing. With after: delete only dead letters are marked, so the mark is optional.
func (s *session) prepare(ctx context.Context, t *table) error {
	for _, sql := range []string{t.shardsSQL, t.listSQL, t.lockRowSQL, t.readSQL, t.markSQL, t.deleteSQL} {
		if sql == "" {
			continue
		}
		err := postgres.Do(ctx, s.conn, func() error {
			_, err := s.conn.PgConn().Prepare(ctx, "", sql, nil)
			return err
		})
		switch {
		case err == nil:
		case replication.CauseOf(err).Transient():
			return fmt.Errorf("prepare to poll %s: %w", t.name(), err)
		case t.Delete && sql == t.markSQL:
			t.markSQL = ""
			s.logOnce(t.name()+" unmarked", func() {
				s.log.Warn().Err(err).Str("table", t.name()).Str("column", t.mark.Mark).
					Msg("the mark column cannot be set; dead-lettered rows are deleted like published ones")
			})
		default:
			return t.refuseStatement(err)
		}
	}
	return nil
}

func (t *table) refuseStatement(err error) error {
	remedy := "correct the table"
	if !t.Delete {
		remedy = "correct the table or outbox[].published, or set outbox[].after: delete"
	}
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("the rows of outbox table %s cannot be read, or marked or deleted", t.name()),
		Risk:   "its events would not be published, or be published repeatedly",
		Remedy: remedy,
		Err:    err,
	}
}
