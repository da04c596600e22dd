package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// While it creates a slot, PostgreSQL (14 to 18, snapbuild.c) misses commits between its first two lists of running
// transactions. A table altered, rewritten or truncated in that window is decoded with its old definition for a
// while. Rows silently lack a new column, or a file cannot be mapped to a table and the stream fails permanently.
// So a slot is recreated if the catalog changed during its creation. That is safe, because nothing has been read
// from it yet.

// createAttempts limits how often one start creates the slot.
const createAttempts = 5

// creationMemory is logical_decoding_work_mem, in kB, of the connection that creates a slot. A PostgreSQL 18.3
// server crashes if a larger transaction with a subtransaction rolls back meanwhile: pgoutput gets an unexpected
// stream abort. The memory only holds open transactions that began during the creation.
const creationMemory = 512 << 10

// prepareCreation sets up the connection that will create a slot. It returns the xmax of the current snapshot, as
// text.
func prepareCreation(ctx context.Context, conn *pgx.Conn) (since string, err error) {
	rows, err := TextResults(ctx, conn,
		fmt.Sprintf(`SELECT pg_catalog.set_config(name, '%d', false) FROM pg_catalog.pg_settings
 WHERE name = 'logical_decoding_work_mem' AND setting::int8 < %[1]d
   AND pg_catalog.current_setting('server_version_num')::int >= 180000`, creationMemory),
		`SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())::text::numeric % 4294967296`)
	if err != nil {
		return "", fmt.Errorf("prepare the creation of a slot: %w", err)
	}
	return string(rows[1][0][0]), nil
}

// alteredSince returns the tables whose definition was changed by a committed transaction with an xid of since or
// later. It must not scan the catalog on the walsender: in a standby's shutdown, that would take running transactions
// for aborted and write this into the pages.
func alteredSince(ctx context.Context, connect Connector, since string) ([]string, error) {
	conn, err := connect(ctx)
	if err != nil {
		return nil, err
	}
	defer closeQuietly(ctx, conn)
	// age() counts back from the next xid. A negative age means more than two billion transactions ago, because no
	// xid is in the future.
	recent := func(alias string) string {
		return fmt.Sprintf("pg_catalog.age(%s.xmin) BETWEEN 0 AND pg_catalog.age('%s'::pg_catalog.xid)", alias, since)
	}
	rows, err := TextRows(ctx, conn, `
SELECT DISTINCT pg_catalog.format('%I.%I', n.nspname, c.relname)
  FROM (SELECT c.oid FROM pg_catalog.pg_class c WHERE `+recent("c")+`
  UNION SELECT a.attrelid FROM pg_catalog.pg_attribute a WHERE `+recent("a")+`
  UNION SELECT i.indrelid FROM pg_catalog.pg_index i WHERE (i.indisprimary OR i.indisreplident) AND `+recent("i")+`
  UNION SELECT a.attrelid FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
    WHERE `+recent("t")+`
  UNION SELECT a.attrelid FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_enum e ON e.enumtypid = a.atttypid
    WHERE `+recent("e")+`) altered
  JOIN pg_catalog.pg_class c ON c.oid = altered.oid
  JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.relkind IN ('r', 'p', 'm') AND c.relpersistence = 'p' AND c.oid >= 16384
 ORDER BY 1`)
	if err != nil {
		return nil, fmt.Errorf("find tables that were altered while the slot was created: %w", err)
	}
	tables := make([]string, len(rows))
	for i, row := range rows {
		tables[i] = string(row[0])
	}
	return tables, nil
}

// dropAltered drops the new slot if tables were altered during its creation, or if that check fails.
func dropAltered(ctx context.Context, connect Connector, conn *pgx.Conn, slot, since string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), importTimeout)
	defer cancel()
	tables, err := alteredSince(ctx, connect, since)
	if err == nil && len(tables) == 0 {
		return nil, nil
	}
	drop := "SELECT pg_catalog.pg_drop_replication_slot(" + QuoteLiteral(slot) + ")"
	if _, dropErr := TextRows(ctx, conn, drop); dropErr != nil {
		return nil, errors.Join(err, fmt.Errorf("drop slot %s: %w", slot, dropErr))
	}
	return tables, err
}

// AlteredError means that tables were altered during every attempt to create the slot. A later start may succeed.
type AlteredError struct {
	Slot   string
	Tables []string // from the last attempt
}

// Error names the tables, the risk and the remedy.
func (e *AlteredError) Error() string {
	return fmt.Sprintf("create slot %s: tables were altered or truncated during each of %d attempts, "+
		"most recently %s; at risk: PostgreSQL would decode their first changes with their old definition; "+
		"to resolve: pause DDL on these tables until the slot exists, and end long transactions, "+
		"which delay its creation", e.Slot, createAttempts, strings.Join(e.Tables, ", "))
}
