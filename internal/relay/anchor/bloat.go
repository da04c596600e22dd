package anchor

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Bloat counts the dead rows of the system catalogs, by the server's statistics.
type Bloat struct {
	Dead int64
	// Held is the part of Dead that is worth a warning; see bloatSQL.
	Held int64
}

// bloatSQL reads the catalogs that temporary tables, migrations and ANALYZE fill. Dead rows count as held if they are
// many, vacuum has run since $3, and the anchor slot $2 needs older rows than the slot $1.
const bloatSQL = `
SELECT sum(dead)::int8, coalesce(sum(dead) FILTER (
         WHERE dead >= greatest(10000, pg_catalog.pg_stat_get_live_tuples(c) / 2)
           AND greatest(pg_catalog.pg_stat_get_last_vacuum_time(c), pg_catalog.pg_stat_get_last_autovacuum_time(c)) > $3
           AND (SELECT max(age(catalog_xmin)) FILTER (WHERE slot_name = $2) >
                       max(age(catalog_xmin)) FILTER (WHERE slot_name = $1) FROM pg_catalog.pg_replication_slots)
       ), 0)::int8
  FROM unnest('{pg_class, pg_attribute, pg_attrdef, pg_type, pg_depend, pg_index, pg_constraint,
                pg_statistic}'::pg_catalog.regclass[]) c, pg_catalog.pg_stat_get_dead_tuples(c) dead`

// ReadBloat measures the bloat. slot is the connector's slot, and since is the time of the anchor slot's position.
func ReadBloat(ctx context.Context, conn *replication.Conn, slot string, since time.Time) (b Bloat, err error) {
	if err = postgres.QueryRow(ctx, conn, bloatSQL, slot, replication.AnchorName(slot), since).Scan(&b.Dead, &b.Held); err != nil {
		return Bloat{}, fmt.Errorf("count the dead rows of the system catalogs: %w", err)
	}
	return b, nil
}

// Problems returns a warning if the anchor slot bloats the catalogs.
func (b Bloat) Problems() []problem.Problem {
	if b.Held == 0 {
		return nil
	}
	return []problem.Problem{{
		ID: "anchor-bloats-catalogs", Code: problem.CatalogBloat, Warning: true,
		Text:   fmt.Sprintf("the anchor slot keeps vacuum from removing about %d dead rows of the system catalogs", b.Held),
		Advice: problem.Advice{Remedy: "lower replay.retain-time, or set it to 0s to turn replay off"},
	}}
}
