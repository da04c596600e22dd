package snapshot

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/replication"
)

// description is a table under the snapshot of a transaction that holds its lock.
type description struct {
	snapshot MVCC
	replayed checkpoint.LSN // on a replica, before the snapshot
	lsn      checkpoint.LSN
	time     time.Time

	gone   bool // dropped, or not published
	table  Published
	shape  Shape
	filter string      // the publications' row filter; empty: none
	where  string      // Table.Where, unless it is outdated
	keys   []keyColumn // of shape.Key
	// history lists the transactions that wrote the catalog rows of the table and its publications, if requested.
	history   string
	unbroken  bool   // see Chunk.Unbroken
	xmin      bool   // read each row's xmin
	updates   bool   // the stream has all updates
	leaf      string // the quoted partition whose pages are read, if it is read by its own name
	omitted   []int  // see Chunk.omitted
	fitsCache bool   // see fitsCacheSQL
	// identity holds the key columns for an OrderKeys.
	identity []keyColumn

	mayCompress, compressed bool // see readCompression
}

type attribute struct {
	Number    int    `json:"number"`
	Name      string `json:"name"`
	Type      uint32 `json:"type"`
	Mod       int32  `json:"mod"`
	Generated string `json:"generated"`
}

// nowSQL selects the snapshot, an LSN after every commit that it sees, and the time. The statement's snapshot is
// taken before its functions run. A transaction only stops counting as running after its commit record is in the
// WAL. On a replica the LSN is that of the replay; see reader.bracket.
func nowSQL(replica bool) string {
	lsn := catalogsql.WALEnd
	if replica {
		lsn = replayedSQL
	}
	return `pg_catalog.pg_current_snapshot()::text, ` + lsn + `::text,
       pg_catalog.current_setting('wal_block_size'),
       pg_catalog.pg_size_bytes(pg_catalog.current_setting('wal_segment_size'))::text,
       (extract(epoch FROM pg_catalog.clock_timestamp()) * 1000000)::int8::text`
}

// describeSQL describes the table whose OID is $1. If since is set, it includes the input for unbroken.
func describeSQL(major int, publications []string, since, replica bool) string {
	history := "NULL"
	if since {
		history = unbrokenSQL(major)
	}
	return publishedSQL(major, publications, oneTable) + "\nSELECT " + nowSQL(replica) + ",\n" + shapeSQL + ",\n" +
		history + ",\n" + fitsCacheSQL
}

// shapeSQL selects the columns for parseShape. It must follow publishedSQL.
const shapeSQL = `(SELECT pg_catalog.row_to_json(tables)::text FROM tables),
       (SELECT json_agg(json_build_object('number', a.attnum, 'name', a.attname, 'type', a.atttypid::int8,
                 'mod', a.atttypmod,
                 'generated', a.attgenerated::text) ORDER BY a.attnum)::text
          FROM pg_catalog.pg_attribute a WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped),
       ` + keyColumnsSQL

// parseNow reads the columns of nowSQL.
func parseNow(values [][]byte) (d description, err error) {
	if len(values) < 5 {
		return d, fmt.Errorf("query returned %d columns", len(values))
	}
	if d.snapshot, err = ParseMVCC(string(values[0])); err != nil {
		return d, err
	}
	insert, err := checkpoint.ParseLSN(string(values[1]))
	if err != nil {
		return d, err
	}
	block, err1 := strconv.ParseUint(string(values[2]), 10, 64)
	segment, err2 := strconv.ParseUint(string(values[3]), 10, 64)
	micros, err3 := strconv.ParseInt(string(values[4]), 10, 64)
	if err := errors.Join(err1, err2, err3); err != nil {
		return d, err
	}
	d.lsn = replication.RecordEnd(insert, block, segment)
	d.time = time.UnixMicro(micros).UTC()
	return d, nil
}

// parseDescription reads the row of describeSQL.
func parseDescription(values [][]byte, t Table) (d description, err error) {
	if d, err = parseNow(values); err != nil {
		return d, err
	}
	d.history, d.fitsCache = string(values[8]), string(values[9]) == "t"
	err = d.parseShape(values[5:], t)
	return d, err
}

// parseShape reads the columns of shapeSQL.
func (d *description) parseShape(values [][]byte, t Table) (err error) {
	if values[0] == nil {
		d.gone = true
		return nil
	}
	var (
		r       row
		columns []attribute
		keys    []keyColumn
	)
	if err := json.Unmarshal(values[0], &r); err != nil {
		return err
	}
	if values[1] != nil {
		if err := json.Unmarshal(values[1], &columns); err != nil {
			return err
		}
	}
	if values[2] != nil {
		if err := json.Unmarshal(values[2], &keys); err != nil {
			return err
		}
	}
	if d.table, err = r.published(); err != nil {
		return err
	}
	d.mayCompress = r.MayCompress
	if d.updates = r.Updates; r.Filter != nil {
		d.filter = *r.Filter
	}
	rel, err := relationOf(&r, d.table, columns)
	if err != nil {
		return err
	}
	d.shape = Shape{Relation: rel, Estimate: d.table.Estimate}
	d.chooseKey(t, keys)
	return nil
}

// relationOf returns the table as the stream's RELATION message does.
func relationOf(r *row, p Published, columns []attribute) (*replication.Relation, error) {
	rel := &replication.Relation{OID: p.OID, Schema: p.Schema, Name: p.Name, Identity: p.Identity}
	var list map[int]bool
	if r.Attrs != nil {
		list = map[int]bool{}
		for _, field := range strings.Fields(*r.Attrs) {
			n, err := strconv.Atoi(field)
			if err != nil {
				return nil, fmt.Errorf("column list %q of %s: %w", *r.Attrs, p, err)
			}
			list[n] = true
		}
	}
	var identity []string
	if p.Identity == replication.IdentityDefault || p.Identity == replication.IdentityIndex {
		identity = p.Key
	}
	for _, a := range columns {
		switch {
		case list != nil && !list[a.Number],
			list == nil && a.Generated != "" && (!r.Generated || a.Generated != "s"):
			continue
		}
		if slices.Contains(p.PrimaryKey, a.Name) {
			rel.PrimaryKey = append(rel.PrimaryKey, len(rel.Columns))
		}
		rel.Columns = append(rel.Columns, replication.Column{
			Name: a.Name, TypeOID: a.Type, TypeMod: a.Mod,
			Identity: p.Identity == replication.IdentityFull || slices.Contains(identity, a.Name),
		})
	}
	// As in the stream, PrimaryKey is nil if RELATION's flags identify the key, or if a key column is not
	// published.
	if identity != nil || p.Identity == replication.IdentityDefault || p.Identity == replication.IdentityIndex ||
		len(rel.PrimaryKey) < len(p.PrimaryKey) {
		rel.PrimaryKey = nil
	}
	return rel, nil
}

// chooseKey sets Shape.Key and the key columns.
func (d *description) chooseKey(t Table, columns []keyColumn) {
	key, keyIndex, whole := d.table.choose(t.Configured)
	if t.Identity != nil && sameSet(key, t.Identity) {
		// The table has a custom read order. It is total, because it ends with the key.
		key, keyIndex, whole = t.Key, nil, false
	}
	at := columnsOf(d.shape.Relation, key)
	if len(at) < len(key) {
		key, whole = nil, true // not in the column list, or dropped
	}
	d.shape.Key, d.shape.Whole, d.keys = at, whole, nil
	find := func(names []string) (list []keyColumn) {
		for _, name := range names {
			k := keyColumn{Name: name}
			for _, c := range columns {
				if c.Name == name && (keyIndex == nil || c.Index == keyIndex.OID) {
					k = c
					break
				}
			}
			list = append(list, k)
		}
		return list
	}
	d.keys = find(key)
	d.identity = d.keys
	if t.Identity != nil && key != nil {
		d.identity = find(t.Identity)
	}
}

func sameSet(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func sameRelation(a, b *replication.Relation) bool {
	return a.OID == b.OID && a.Schema == b.Schema && a.Name == b.Name && a.Identity == b.Identity &&
		slices.Equal(a.Columns, b.Columns) && slices.Equal(a.PrimaryKey, b.PrimaryKey)
}

// tableRef is how SQL refers to a table.
type tableRef struct {
	schema, name string
	partitioned  bool
}

func (p Published) ref() tableRef { return tableRef{p.Schema, p.Name, p.Partitioned} }

// String returns schema.table, unquoted.
func (p tableRef) String() string { return p.schema + "." + p.name }

func (p tableRef) sql() string { return pgx.Identifier{p.schema, p.name}.Sanitize() }

// from returns the table for FROM or LOCK. It includes partitions but not inheritance children, which a publication
// treats as separate tables.
func (p tableRef) from() string {
	if p.partitioned {
		return p.sql()
	}
	return "ONLY " + p.sql()
}
