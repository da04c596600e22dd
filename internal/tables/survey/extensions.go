package survey

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// addExtensionTables treats the tables of extensions like all others if an existing publication sends them, as one FOR
// ALL TABLES sends cron.job. walrelay publishes none itself, and none can be an outbox.
func (s *Surveyor) addExtensionTables(ctx context.Context, v *Result) error {
	ofExtension := func(r replication.OtherRelation) bool {
		return r.Kind == replication.KindExtension && !glob.Any(s.o.Publications.Outbox, r.String())
	}
	if !s.o.Existing || !slices.ContainsFunc(v.others, ofExtension) {
		return nil
	}
	list, err := snapshot.Names(ctx, v.in.Conn, []string{s.o.Publications.Publication})
	if err != nil {
		return err
	}
	published := map[string]bool{}
	for _, t := range list {
		published[t.String()] = true
	}
	for _, r := range v.others {
		if r.Kind == replication.KindPartition && published[r.String()] {
			published[r.Root] = true
		}
	}
	v.others = slices.DeleteFunc(v.others, func(r replication.OtherRelation) bool {
		added := ofExtension(r) && published[r.String()]
		if added {
			v.ofExtensions = append(v.ofExtensions, r.OID)
		}
		return added
	})
	if len(v.ofExtensions) > 0 {
		v.all, err = replication.TablesWith(ctx, v.in.Conn, v.ofExtensions)
	}
	return err
}

// compressionWarnings names the hypertables of TimescaleDB that have a captured chunk which is compressed.
func (s *Surveyor) compressionWarnings(ctx context.Context, v *Result) (warnings []problem.Problem, err error) {
	var children []string
	for _, t := range v.Selected {
		if len(s.lineage.InheritsFrom(t.OID)) > 0 {
			children = append(children, t.String())
		}
	}
	if children == nil {
		return nil, nil
	}
	var installed bool
	if err := postgres.QueryRow(ctx, v.in.Conn, "SELECT "+catalogsql.HasTimescale).Scan(&installed); err != nil {
		return nil, fmt.Errorf("list extensions: %w", err)
	}
	if !installed {
		return nil, nil
	}
	rows := postgres.Query(ctx, v.in.Conn, `SELECT DISTINCT hypertable_schema || '.' || hypertable_name
  FROM `+catalogsql.CompressedChunks+` AND chunk_schema || '.' || chunk_name = ANY ($1) ORDER BY 1`, children)
	hypertables, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return nil, fmt.Errorf("list compressed chunks: %w", err)
	}
	for _, name := range hypertables {
		warnings = append(warnings, noteAbout("compressed-chunks",
			name, "%s has compressed chunks, and TimescaleDB does not put their "+
				"changes into the stream faithfully; after a write to one, run walrelay verify --repair; "+
				"see docs/how-to/partitions.md#timescaledb", name))
	}
	return warnings, nil
}
