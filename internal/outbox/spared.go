package outbox

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Spared knows the outboxes that a migration is proved not to affect. check --migration holds the application's locks
// while it inspects the tables, so it does not inspect those again. The zero value has none.
type Spared struct {
	proved  bool
	touched map[uint32]bool
}

// Has reports whether an outbox is as it was before the migration, with everything that its inspection reads.
func (s Spared) Has(oid uint32) bool { return s.proved && !s.touched[oid] }

// touchedSQL lists the tables that the transaction may have affected. It returns no row if that may be any table,
// because the transaction has written a catalog that is not listed here, such as those of roles, functions or
// publications.
//
// In the listed catalogs, a change of a table locks it, or writes its row, a column's or its schema's, as GRANT does. A
// table that depends on other objects always counts: by a type, a partition, a parent, a rule or a policy.
const touchedSQL = `
WITH locked AS (SELECT relation FROM pg_catalog.pg_locks WHERE pid = pg_catalog.pg_backend_pid() AND locktype = 'relation')
SELECT ARRAY(
  TABLE locked
  UNION SELECT indrelid FROM pg_catalog.pg_index WHERE indexrelid IN (TABLE locked)
  UNION SELECT attrelid FROM pg_catalog.pg_attribute WHERE atttypid >= 16384 OR pg_catalog.age(xmin) <= 0
  UNION SELECT oid FROM pg_catalog.pg_class
         WHERE pg_catalog.age(xmin) <= 0 OR relkind = 'p' OR relhassubclass OR relhasrules OR relrowsecurity
            OR oid IN (SELECT inhrelid FROM pg_catalog.pg_inherits)
            OR relnamespace IN (SELECT oid FROM pg_catalog.pg_namespace WHERE pg_catalog.age(xmin) <= 0))
 WHERE pg_catalog.current_setting('track_counts')::bool AND NOT EXISTS (
  SELECT FROM pg_catalog.pg_class
   WHERE oid < 16384 AND relkind = 'r' AND relname NOT IN (
           'pg_attrdef', 'pg_attribute', 'pg_class', 'pg_constraint', 'pg_default_acl', 'pg_depend', 'pg_description',
           'pg_enum', 'pg_index', 'pg_inherits', 'pg_namespace', 'pg_partitioned_table', 'pg_policy',
           'pg_publication_rel', 'pg_rewrite', 'pg_sequence', 'pg_shdepend', 'pg_statistic', 'pg_trigger', 'pg_type')
     AND pg_catalog.pg_stat_get_xact_tuples_inserted(oid) + pg_catalog.pg_stat_get_xact_tuples_updated(oid)
       + pg_catalog.pg_stat_get_xact_tuples_deleted(oid) > 0)`

// FindSpared judges the migration in the open transaction of conn. Without a transaction, no outbox is spared. While
// tables are read together, it answers as it did first, so the locks of the inspection itself do not count.
func FindSpared(ctx context.Context, conn *replication.Conn) (Spared, error) {
	s := postgres.KeptTogether[Spared](conn, touchedSQL)
	if s.touched != nil || conn.PgConn().TxStatus() != 'T' {
		return *s, nil
	}
	var touched []uint32
	proved, err := postgres.Optional(ctx, conn, touchedSQL, nil, &touched)
	if err != nil {
		return Spared{}, fmt.Errorf("list the tables that the migration affects: %w", err)
	}
	*s = Spared{proved: proved, touched: map[uint32]bool{}}
	for _, oid := range touched {
		s.touched[oid] = true
	}
	return *s, nil
}
