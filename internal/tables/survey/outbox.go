package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/lookup"
)

// verifyOutboxes tests the outbox entries against their tables. Unless events wait, a mapping that cannot work fails
// the start. The table cannot be set aside instead, because its dropped events would be lost.
func (s *Surveyor) verifyOutboxes(
	ctx context.Context, v *Result, tables []replication.Table,
) (problems []error, err error) {
	s.markWarnings = nil
	tables = slices.DeleteFunc(slices.Clone(tables), func(t replication.Table) bool {
		return !s.isOutbox(t) || s.unfinished.Has(t.OID, t.String())
	})
	oids := slices.DeleteFunc(replication.OIDs(tables), v.in.Spared.Has)
	if len(oids) == 0 {
		return nil, nil
	}
	defer postgres.ReadTogether(v.in.Conn, oids).End()
	described, err := replication.Describe(ctx, v.in.Conn, oids)
	if err != nil {
		return nil, err
	}
	trial, mappings, err := s.outboxRouter(ctx, v)
	if err != nil {
		return nil, err
	}
	var numbered []numberedOutbox
	for _, t := range tables {
		rel := described[t.OID]
		if rel == nil {
			continue // spared, or dropped concurrently
		}
		recognised, err := trial.Check(rel, true)
		for _, note := range mappings.Notes(t.OID) {
			w := problem.Setup.About(t.String(), note)
			w.Standing = true
			s.markWarnings = append(s.markWarnings, w)
		}
		if refusal, ok := errors.AsType[*checkpoint.Refusal](err); ok && v.in.Conn.IsClosed() {
			return nil, cmp.Or(refusal.Err, err) // Check reads the catalog
		} else if ok && s.waitsForFile(v, t) {
			s.markWarnings = append(s.markWarnings, warnAbout("outbox-entry-outdated", t.String(), "%s", err))
		} else if err != nil {
			problems = append(problems, aboutTable(t, err))
		} else if len(recognised) > 0 {
			if !s.outboxesLogged {
				s.o.Logger.Info().Str("table", rel.Schema+"."+rel.Name).Strs("columns", recognised).
					Msg(logmsg.OutboxTableRecognised)
			}
			marked, err := outbox.ReadTable(ctx, v.in.Conn, trial, rel, s.o.After.Of(t.String()))
			if err == nil {
				err = errors.Join(postgres.EachTogether(ctx, v.in.Conn,
					func() error { return s.verifyMark(ctx, v, marked) },
					func() error { return s.verifyMoves(ctx, v, trial, rel, t, marked) },
					func() error { return s.warnOfWriters(ctx, v, trial, rel, marked) })...)
			}
			numbered = appendIfNumbered(numbered, rel, marked.EventID, trial.OutboxEntry(rel))
			if marked.KeyWarning != "" {
				w := problem.Setup.About(t.String(), marked.KeyWarning)
				w.ID = "outbox-partition-key-may-change"
				s.markWarnings = append(s.markWarnings, w)
			}
			problems = append(problems, aboutTable(t, err), aboutTable(t, s.verifyPublished(ctx, v, trial, rel)))
		}
	}
	s.outboxesLogged = true
	if numbered, err = withSpared(ctx, v, trial, tables, numbered); err != nil {
		return nil, err
	}
	collisions, err := idWarnings(ctx, v, numbered)
	s.markWarnings = append(s.markWarnings, collisions...)
	return problems, err
}

// outboxRouter returns a router for testing the outbox entries with the stored mappings.
func (s *Surveyor) outboxRouter(ctx context.Context, v *Result) (*router.Router, *bindings.Mappings, error) {
	in := connector.RouterInput{
		Options: s.o.Router, Topics: v.in.Topics,
		Mappings: cmp.Or(v.in.Mappings, bindings.NewMappings(v.in.Checkpoint.Bindings)),
		Lookup:   lookup.New(context.WithoutCancel(ctx), v.in.Conn),
	}
	r, err := connector.NewStaticRouter(in)
	return r, in.Mappings, err
}

// waitsForFile reports whether a session begins although an outbox does not fit its entry. Older rows in the WAL may
// fit, and the first that does not waits. A new entry that names its table is refused, as on a first start.
func (s *Surveyor) waitsForFile(v *Result, t replication.Table) bool {
	cp := v.in.Checkpoint
	isNewEntry := !cp.Members[t.String()].Outbox && slices.Contains(s.o.Publications.Outbox, t.String())
	return s.o.EventsWait && !v.in.AllReasons && !cp.IsZero() && !isNewEntry
}

// refuseUnknownOutboxes refuses outbox tables that never existed.
func (v *Result) refuseUnknownOutboxes() error {
	var problems []error
	for _, name := range v.unknownOutboxes {
		what := fmt.Sprintf("outbox table %s does not exist in this database "+
			"(as a logged table that is not a partition)", name)
		if near := nearest(Entry{Pattern: name, Exact: name}, namesOf(v.all, nil)); near != "" {
			what += fmt.Sprintf("; did you mean %s?", near)
		}
		problems = append(problems, &checkpoint.Refusal{
			What: what,
			Risk: "the intended table would be captured as an ordinary table, " +
				"and its events would not reach their topics",
			Remedy: "create it, or correct outbox.table (for a partitioned table, name the root)",
		})
	}
	return errors.Join(problems...)
}

// VerifyOutboxNames refuses an outbox table that was renamed to a name without an entry, unless another table has
// taken its old name. It would leave the publication. known maps OIDs to their earlier names.
//
// The tables of a pattern come and go, so one of them is not refused if its marks show which rows are not sent.
func (s *Surveyor) VerifyOutboxNames(v *Result, known map[uint32]string) error {
	exists := map[string]bool{}
	for _, t := range v.all {
		exists[t.String()] = true
	}
	var problems []error
	for _, t := range v.all {
		was := known[t.OID]
		if s.isOutbox(t) {
			delete(s.configWarnings, t.OID) // it has returned
		}
		if was == "" || exists[was] || !glob.Any(s.o.Publications.Outbox, was) || s.isOutbox(t) {
			continue
		}
		remedy := "set table: %s in its outbox entry and restart; nothing is lost or sent twice"
		if !slices.Contains(s.o.Publications.Outbox, was) {
			remedy = "add an outbox entry with table: %s and restart; nothing is lost or sent twice"
			if s.o.After.Of(was) != connector.AfterKeep {
				continue // see renameProblems
			}
		}
		problems = append(problems, &checkpoint.Refusal{
			What:   fmt.Sprintf("outbox table %s was renamed to %s", was, t),
			Risk:   "events written to it would not be sent" + v.unpublished(),
			Remedy: fmt.Sprintf(remedy, t),
		})
	}
	return errors.Join(problems...)
}

// unpublished continues a sentence with the selected tables that a refusal keeps out of the managed publications.
func (v *Result) unpublished() string {
	var names []string
	for _, t := range v.Selected {
		if v.listed != nil && !v.listed[t.OID] && len(names) < 5 {
			names = append(names, t.String())
		}
	}
	if names == nil {
		return ""
	}
	return "; and until this is resolved, no new table is published, such as " + strings.Join(names, ", ")
}

// verifyPublished refuses an outbox table if its events use a column that is not published. They would be sent without
// it, possibly under another key.
func (s *Surveyor) verifyPublished(
	ctx context.Context, v *Result, trial *router.Router, rel *replication.Relation,
) error {
	publication := ""
	remedy := "make it a plain column that the application or a trigger fills; " +
		"or publish stored generated columns (PostgreSQL 18)"
	if s.o.Existing {
		if !v.in.PublicationFound {
			return nil // replication.VerifyStart refuses that
		}
		publication = s.o.Publications.Publication
		remedy = fmt.Sprintf("add it to the column list of publication %s; if it is generated, make it a plain "+
			"column or publish it (publish_generated_columns = stored, PostgreSQL 18)", publication)
	}
	unsent, err := replication.UnsentColumns(ctx, v.in.Conn, rel.OID, publication)
	if err != nil || len(unsent) == 0 {
		return err
	}
	uses, err := trial.OutboxUses(rel)
	if err != nil {
		return err
	}
	var problems []error
	for _, column := range unsent {
		if uses[column] == nil {
			continue
		}
		problems = append(problems, advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("column %q of outbox table %s.%s is used (%s), but it is not in the stream",
				column, rel.Schema, rel.Name, strings.Join(uses[column], ", ")),
			Risk: "events would be sent without it, or not at all",
		},
			remedy,
			"or choose another column with columns: in the outbox entry"))
	}
	return errors.Join(problems...)
}

// verifyMoves refuses an outbox table if an update may move a row to another partition, and the move would look like a
// new event. PostgreSQL logs a move as a delete and an insert.
func (s *Surveyor) verifyMoves(
	ctx context.Context, v *Result, trial *router.Router, rel *replication.Relation, table replication.Table,
	t outbox.Table,
) error {
	columns, err := replication.PartitionColumns(ctx, v.in.Conn, rel.OID)
	if err != nil || len(columns) == 0 {
		return err
	}
	id := t.EventID
	recognised, err := s.movesRecognised(ctx, v, rel, table, id)
	if err != nil || recognised {
		return err
	}
	if t.Mark != "" && slices.Contains(columns, t.Mark) {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("outbox table %s is partitioned by %s, which marks its published rows",
				t.String(), t.Mark),
			Risk: "marking a row moves it to another partition, which is an insert in the WAL: " +
				"each event would be sent twice",
			Remedy: "partition the table by a column that never changes, such as created_at; " +
				"or add a column published_at timestamptz to be used as the mark",
		}
	}
	uses, err := trial.OutboxUses(rel)
	if err != nil {
		return err
	}
	facts, err := replication.ReadColumnFacts(ctx, v.in.Conn, rel.OID)
	if err != nil {
		return err
	}
	for _, c := range rel.Columns {
		if !slices.Contains(columns, c.Name) || uses[c.Name] != nil || !mayChange(c, facts) {
			continue
		}
		refusal := &checkpoint.Refusal{
			What: fmt.Sprintf("outbox table %s is partitioned by %s, which an update may change", t.String(), c.Name),
			Risk: "a row whose " + c.Name + " changes moves to another partition, which is an insert in the WAL: " +
				"its event would be sent twice",
			Remedy: "partition it by a column that never changes, such as created_at; " +
				"or include the event ID in the primary key, so that moved rows are recognised" +
				addKey(rel, id, columns),
		}
		if v.in.Checkpoint.IsZero() {
			return refusal
		}
		w := warnAbout("outbox-partition-key-may-change", t.String(), "%s: %s", refusal.What, refusal.Risk)
		w.Remedy = refusal.Remedy
		s.markWarnings = append(s.markWarnings, w)
	}
	return nil
}

// addKey returns the statement that adds a primary key by which moves are recognised, or "" if the table has one
// or its event id is no column.
func addKey(rel *replication.Relation, id string, partitioned []string) string {
	if rel.PrimaryKey != nil || id == "" {
		return ""
	}
	columns := []string{id}
	for _, name := range partitioned {
		if name != id {
			columns = append(columns, name)
		}
	}
	return ": " + replication.AddPrimaryKey(rel.Schema, rel.Name, columns)
}

// mayChange reports whether a column looks like a status column: in a new row it is null, or always the same.
func mayChange(c replication.Column, facts replication.ColumnFacts) bool {
	const boolean, date, timestamp, timestamptz = 16, 1082, 1114, 1184
	filled := slices.Contains(facts.Filled, c.Name)
	switch c.TypeOID {
	case boolean:
		return true
	case date, timestamp, timestamptz:
		return !filled && !slices.Contains(facts.Required, c.Name)
	}
	return filled || !slices.Contains(facts.Required, c.Name)
}

// movesRecognised reports whether the stream has the deletes of an outbox table with their event IDs; see router.Moved.
func (s *Surveyor) movesRecognised(
	ctx context.Context, v *Result, rel *replication.Relation, table replication.Table, id string,
) (bool, error) {
	unique, err := replication.GeneratedColumns(ctx, v.in.Conn, rel.OID)
	if err != nil {
		return false, err
	}
	unique = append(unique, id)
	identifies := func(c replication.Column) bool { return c.Identity && slices.Contains(unique, c.Name) }
	if !slices.ContainsFunc(rel.Columns, identifies) {
		return false, nil
	}
	if !s.o.Existing {
		return table.DeletesPublished(), nil
	}
	deletes, _, err := replication.Removals(ctx, v.in.Conn, []string{s.o.Publications.Publication}, rel.OID)
	return deletes, err
}
