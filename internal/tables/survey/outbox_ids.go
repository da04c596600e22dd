package survey

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// numberedOutbox is an outbox whose event id is an integer.
type numberedOutbox struct {
	rel       *replication.Relation
	id, topic string // its column, and its TopicShape
}

// appendIfNumbered adds an outbox to list if its column id is an integer.
func appendIfNumbered(
	list []numberedOutbox, rel *replication.Relation, id string, o *outbox.Options,
) []numberedOutbox {
	integers := []uint32{pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID}
	isNumericID := func(c replication.Column) bool { return c.Name == id && slices.Contains(integers, c.TypeOID) }
	if !slices.ContainsFunc(rel.Columns, isNumericID) {
		return list
	}
	topic := TopicShape(cmp.Or(o.Topic, "outbox.event.{aggregate_type}"), rel.Schema, rel.Name)
	return append(list, numberedOutbox{rel, id, cmp.Or(o.Route.Replacement, topic)})
}

// withSpared adds the numbered outboxes that a migration has spared, because another one may collide with them.
func withSpared(
	ctx context.Context, v *Result, trial *router.Router, tables []replication.Table, list []numberedOutbox,
) ([]numberedOutbox, error) {
	spared := slices.DeleteFunc(replication.OIDs(tables), func(oid uint32) bool { return !v.in.Spared.Has(oid) })
	if len(list) == 0 || len(spared) == 0 {
		return list, nil
	}
	defer postgres.ReadTogether(v.in.Conn, spared).End()
	described, err := replication.Describe(ctx, v.in.Conn, spared)
	if err != nil {
		return nil, err
	}
	for _, rel := range described {
		if _, misfit := trial.Check(rel, true); misfit != nil { // it was reported before the migration
			continue
		}
		columns, err := trial.OutboxColumns(rel)
		if err != nil {
			return nil, err
		}
		list = appendIfNumbered(list, rel, columns.EventID, trial.OutboxEntry(rel))
	}
	slices.SortFunc(list, func(a, b numberedOutbox) int {
		return cmp.Or(cmp.Compare(a.rel.Schema, b.rel.Schema), cmp.Compare(a.rel.Name, b.rel.Name))
	})
	return list, nil
}

// TopicShape returns an outbox's topic template without the names of its columns. Outboxes with the same shape can have
// the same topic.
func TopicShape(topic, schema, table string) (shape string) {
	parts, err := naming.ParseTemplate(topic)
	if err != nil { // the check of the entry reports that
		return topic
	}
	constants := map[string]string{"prefix": "{prefix}", "schema": schema, "table": table}
	for _, part := range parts {
		shape += cmp.Or(part.Literal, constants[part.Field], "{}")
	}
	return shape
}

// sharesSequenceSQL is true if one sequence fills all the columns. pg_get_expr would lock a table if it got its OID.
const sharesSequenceSQL = `
SELECT count(DISTINCT initial) = 1 AND bool_and(initial LIKE 'nextval(%')
  FROM (SELECT coalesce(pg_catalog.pg_get_expr(d.adbin, 0), '') AS initial
          FROM unnest($1::oid[], $2::text[]) k (relid, name)
          JOIN pg_catalog.pg_attribute a ON a.attrelid = k.relid AND a.attname = k.name AND a.attgenerated = ''
          LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum) defaults`

// idWarnings names the outboxes that can give one topic the same event id.
func idWarnings(ctx context.Context, v *Result, all []numberedOutbox) (warnings []problem.Problem, err error) {
	for _, sharing := range wording.GroupBy(all, func(o numberedOutbox) string { return o.topic }) {
		if len(sharing) == 1 {
			continue
		}
		var oids []uint32
		var ids, tables []string
		for _, o := range sharing {
			oids, ids, tables = append(oids, o.rel.OID), append(ids, o.id), append(tables, o.rel.Schema+"."+o.rel.Name)
		}
		var shared bool
		if err := postgres.QueryRow(ctx, v.in.Conn, sharesSequenceSQL, oids, ids).Scan(&shared); err != nil {
			return nil, fmt.Errorf("read the defaults of event ids: %w", err)
		}
		if !shared {
			w := warnAbout("outbox-ids-collide", tables[0], "the outboxes %s can give one topic the same event id, "+
				"so a consumer that skips repeated ids drops events", wording.List(tables, 5))
			w.Kind, w.Remedy = "", "add {schema} or {table} to the topic in their entries, and subscribe the consumers to "+
				"the new topics; or name a uuid column with columns: {id: NAME}"
			warnings = append(warnings, w)
		}
	}
	return warnings, nil
}
