package format

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/replication"
)

// Cache holds the descriptions of types that are not built in. It queries the catalog once per type, and refreshes
// composite types as the WAL advances. It is not safe for concurrent use.
type Cache struct {
	// Query runs queries and returns the rows of each in text format.
	Query func(queries ...string) ([][][][]byte, error)
	// TypeName returns a type's name from the stream's TYPE messages. It is nil until there is a stream.
	TypeName func(oid uint32) (name replication.TypeName, ok bool)

	resolver Resolver
	missing  map[uint32]bool // not in the catalog: dropped in the meantime
	// asOf is the LSN up to which the cached composite types are valid.
	asOf checkpoint.LSN
	// WaitForAlter makes Current wait for a transaction that alters a type and is not visible yet. Set it if types
	// contain hidden columns, because their values would be withheld otherwise.
	WaitForAlter bool
	// seen maps each transaction that altered attributes to an end-of-WAL position after its commit.
	seen map[checkpoint.XID]checkpoint.LSN
	// catalogXmin is read together with the first type.
	catalogXmin checkpoint.XID
	xminLoaded  bool
}

// CatalogXmin returns the oldest catalog_xmin of the active slots. All earlier transactions had ended when the
// oldest change that a stream can still send was written.
func (c *Cache) CatalogXmin() checkpoint.XID { return c.catalogXmin }

// CatalogXminQuery selects the current value for CatalogXmin, or NULL if no slot is active.
const CatalogXminQuery = `
SELECT min(next.xid - ((next.xid - s.catalog_xmin::pg_catalog.text::pg_catalog.int8) & 4294967295))
  FROM pg_catalog.pg_replication_slots s,
       (SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())
           ::pg_catalog.text::pg_catalog.int8 AS xid) next
 WHERE s.database = pg_catalog.current_database() AND s.active AND s.catalog_xmin IS NOT NULL`

// loadCatalogXmin reads catalogXmin on the first call.
func (c *Cache) loadCatalogXmin() error {
	if c.xminLoaded {
		return nil
	}
	results, err := c.Query(CatalogXminQuery)
	if err != nil {
		return fmt.Errorf("read the oldest transaction of the slots: %w", err)
	}
	if oldest := results[0][0][0]; oldest != nil {
		xid, err := strconv.ParseUint(string(oldest), 10, 64)
		if err != nil {
			return fmt.Errorf("read the oldest transaction of the slots: %w", err)
		}
		c.catalogXmin = checkpoint.XID(xid)
	}
	c.xminLoaded = true
	return nil
}

// readTypes reads types from the catalog. For each attribute it records the LSN from which values are certain to
// reflect its last change.
func (c *Cache) readTypes(oids []uint32) ([]TypeRow, error) {
	if err := c.loadCatalogXmin(); err != nil {
		return nil, err
	}
	results, err := c.Query(TypesQueryFor(oids), catalogsql.WALEndQuery)
	if err != nil {
		return nil, err
	}
	rows, err := parseTypes(results[0])
	if err != nil {
		return nil, err
	}
	end, err := checkpoint.ParseLSN(string(results[1][0][0]))
	if err != nil {
		return nil, fmt.Errorf("read end of WAL: %w", err)
	}
	if c.seen == nil {
		c.seen = map[checkpoint.XID]checkpoint.LSN{}
	}
	for i := range rows {
		for j := range rows[i].Row.Attributes {
			a := &rows[i].Row.Attributes[j]
			if _, ok := c.seen[a.Since]; !ok {
				c.seen[a.Since] = end
			}
			a.Seen = c.seen[a.Since]
		}
	}
	return rows, nil
}

// While a type is being altered, it is read again up to maxAlterRetries times, after pauseQuery. A commit that the
// stream has sent normally becomes visible to queries almost immediately, unless it waits for a synchronous
// standby.
const (
	pauseQuery       = "SELECT pg_catalog.pg_sleep(0.05)"
	synchronousQuery = "SELECT pg_catalog.current_setting('synchronous_standby_names') <> ''"
	maxAlterRetries  = 40
)

// readStableTypes is like readTypes, but waits while a transaction that is not visible yet alters one of the types.
// A transaction that outlasts the retries has not committed, so no value reflects its change. With a synchronous
// standby that is not certain, and the type stays marked as changing.
func (c *Cache) readStableTypes(oids []uint32) ([]TypeRow, error) {
	rows, err := c.readTypes(oids)
	changing := func(row TypeRow) bool { return row.Row.Changing }
	for n := 0; err == nil && c.WaitForAlter && slices.ContainsFunc(rows, changing); n++ {
		results, err := c.Query(pauseQuery, synchronousQuery)
		if err != nil {
			return nil, err
		}
		if n == maxAlterRetries {
			for i := range rows {
				rows[i].Row.Changing = rows[i].Row.Changing && string(results[1][0][0]) == "t"
			}
			break
		}
		if rows, err = c.readTypes(oids); err != nil {
			return nil, err
		}
	}
	return rows, err
}

// Lookup returns the type with this OID. A type that cannot be found has KindUnknown.
func (c *Cache) Lookup(oid uint32) (*Type, error) {
	if len(c.resolver.Missing([]uint32{oid})) > 0 && !c.missing[oid] {
		rows, err := c.readTypes([]uint32{oid})
		if err != nil {
			return nil, fmt.Errorf("look up type %d: %w", oid, err)
		}
		for _, row := range rows {
			// Do not replace known types here. Only Current does, because it reports the change.
			if len(c.resolver.Missing([]uint32{row.OID})) > 0 {
				c.resolver.Add(row)
			}
		}
		if len(rows) == 0 {
			if c.missing == nil {
				c.missing = map[uint32]bool{}
			}
			c.missing[oid] = true
		}
		c.asOf = 0 // it does not cover the new types
	}
	if c.TypeName != nil {
		if name, ok := c.TypeName(oid); ok && c.missing[oid] {
			c.resolver.Learn(oid, name.Schema, name.Name)
		}
	}
	return c.resolver.Type(oid), nil
}

// Current refreshes the composite types so that they are at least as new as lsn. Type.Altered shows whether a later
// transaction changed one. changed reports that previously returned types are stale.
//
// ALTER TYPE changes the format of values in other tables, and the stream does not announce it. So Current queries
// the catalog whenever a change is newer than the last result. It reads the end of WAL before the catalog, so one
// result covers everything written until then. A lagging stream therefore needs one query for many transactions.
//
// The commit of an ALTER TYPE can be decoded before the catalog shows its effect. Its lock is held until then; see
// AlteringQueryFor.
func (c *Cache) Current(lsn checkpoint.LSN) (changed bool, err error) {
	if lsn < c.asOf {
		return false, nil
	}
	oids := c.resolver.Composites()
	results, err := c.Query(catalogsql.WALEndQuery, AlteringQueryFor(oids))
	if err != nil {
		return false, fmt.Errorf("refresh composite types: %w", err)
	}
	if len(results[0]) != 1 {
		return false, fmt.Errorf("read end of WAL: %d rows, want 1", len(results[0]))
	}
	end, err := checkpoint.ParseLSN(string(results[0][0][0]))
	if err != nil {
		return false, fmt.Errorf("read end of WAL: %w", err)
	}
	rows, err := c.readStableTypes(oids)
	if err != nil {
		return false, fmt.Errorf("refresh composite types: %w", err)
	}
	for _, altering := range results[1] {
		for i := range rows {
			if strconv.FormatUint(uint64(rows[i].OID), 10) == string(altering[0]) {
				rows[i].Altered = Altering
			}
		}
	}
	c.asOf = end
	return c.resolver.Add(rows...), nil
}

func parseTypes(rows [][][]byte) ([]TypeRow, error) {
	types := make([]TypeRow, 0, len(rows))
	for _, values := range rows {
		row, err := ParseTypeRow(values)
		if err != nil {
			return nil, err
		}
		types = append(types, row)
	}
	return types, nil
}
