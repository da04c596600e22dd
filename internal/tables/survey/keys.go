package survey

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// checkKeySent finds tables whose record key has a column that the stream does not send. Their updates and deletes
// would not identify a row. Under REPLICA IDENTITY FULL such a primary key is ignored, and the table is keyless.
func (s *Surveyor) checkKeySent(ctx context.Context, v *Result) (found []SetAside, err error) {
	tables := tablesWith(v.Selected, func(t replication.Table) bool {
		mayBeUnsent := slices.Contains(v.generatedKeys, t.OID) || len(glob.Value(s.o.Router.Keys, t.String())) > 0
		return !s.isOutbox(t) && mayBeUnsent
	})
	if len(tables) == 0 {
		return nil, nil
	}
	keys, err := s.recordKeys(ctx, v, tables)
	if err != nil {
		return nil, err
	}
	publication := ""
	exists := v.in.PublicationFound || v.in.Streaming
	if s.o.Existing && exists {
		publication = s.o.Publications.Publication
	}
	defer postgres.ReadTogether(v.in.Conn, oidsOf(tables)).End()
	for oid, key := range keys {
		unsent, err := replication.UnsentColumns(ctx, v.in.Conn, oid, publication)
		if err != nil {
			return nil, err
		}
		if at := slices.IndexFunc(key, func(c string) bool { return slices.Contains(unsent, c) }); at >= 0 {
			a, err := s.unsentKey(ctx, v, tables[oid], key[at])
			if err != nil {
				return nil, err
			}
			found = append(found, a)
		}
	}
	return found, nil
}

// unsentKey describes a table whose key column is not in the stream.
func (s *Surveyor) unsentKey(ctx context.Context, v *Result, t replication.Table, column string) (SetAside, error) {
	a := SetAside{oid: t.OID, Table: t.String()}
	if len(glob.Value(s.o.Router.Keys, t.String())) > 0 {
		a.Reason = fmt.Sprintf("source.keys names column %q, which is generated or not published, "+
			"so the stream does not send it", column)
		a.Remedy, a.mistake = "name other columns under source.keys", true
		return a, nil
	}
	a.cause = "a generated key column"
	a.Reason = fmt.Sprintf("the stream does not send its generated key column %q, "+
		"so changes would not identify their rows", column)
	if replication.ServerMajor(v.in.Conn.PgConn()) >= 18 {
		return a.fixedBy(unlocked("ALTER PUBLICATION %s SET (publish_generated_columns = stored)",
			replication.SQLName(s.o.Publications.Publication))), nil
	}
	a.Reason += " (with REPLICA IDENTITY FULL its records have no key, unless source.keys names other columns)"
	parts, err := replication.Partitions(ctx, v.in.Conn, t.OID)
	var leaves []pgx.Identifier
	for _, r := range v.others {
		if slices.Contains(parts, r.OID) {
			leaves = append(leaves, pgx.Identifier{r.Schema, r.Name})
		}
	}
	return a.fixedBy(setIdentity(t, nil, leaves)...), err
}
