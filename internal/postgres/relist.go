package postgres

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// This file repeats a query over the whole catalog without fetching the same rows again.
//
// The server sorts the rows into buckets by their hash. The client sends a digest of each bucket that it has, and gets
// only the buckets that differ. That is one statement, so the result is that of the query itself, under one snapshot.
// Nothing is invalidated: a bucket is used again only if the server has just computed the same 64-bit digest.

const (
	// buckets is a power of two. The digests take 3 kB, and a new table among 10,000 is fetched with 40 others.
	buckets = 256
	dataKey = "relist"
)

// changedSQL takes a query, the number of buckets, and the number of the parameter with the digests. Each bucket has
// one filler row, so that it is reported even if it has become empty.
const changedSQL = `SELECT * FROM (
  SELECT (coalesce(sum(relist_hash) OVER (PARTITION BY relist_bucket), 0) %% 9223372036854775807)::int8 AS relist_sum, *
    FROM (SELECT coalesce(filler, relist_hash & (%[2]d - 1)) AS relist_bucket, hashed.*
            FROM (SELECT pg_catalog.hashtextextended(ROW(q.*)::text COLLATE "C", 0) AS relist_hash, q.*
                    FROM (SELECT * FROM (%[1]s) q OFFSET 0) q OFFSET 0) hashed
            FULL JOIN pg_catalog.generate_series(0, %[2]d - 1) filler ON false) sorted) summed
 WHERE relist_sum <> ($%[3]d::int8[])[relist_bucket + 1]`

// ownColumns precede the query's columns in changedSQL.
const ownColumns = 3

// result is the last result of one query.
type result struct {
	digests [buckets]int64
	rows    [buckets][][][]byte
	fields  []pgconn.FieldDescription
}

// EnableRelist makes Relist keep its results for as long as conn lives.
func EnableRelist(conn *pgx.Conn) { conn.PgConn().CustomData()[dataKey] = map[string]*result{} }

// Relist is pgx.CollectRows for a query whose rows may come in any order. One result is kept for each text of query.
// Without EnableRelist, it runs the query as it is.
func Relist[T any](
	ctx context.Context, conn *pgx.Conn, decode pgx.RowToFunc[T], query string, args ...any,
) ([]T, error) {
	results, enabled := conn.PgConn().CustomData()[dataKey].(map[string]*result)
	if !enabled {
		rows, _ := conn.Query(ctx, query, args...) // CollectRows returns the error
		return pgx.CollectRows(rows, decode)
	}
	r := results[query]
	if r == nil {
		r = &result{}
	}
	delete(results, query) // a failure may leave a bucket incomplete
	if err := r.update(ctx, conn, query, args); err != nil {
		return nil, err
	}
	results[query] = r
	list := []T{}
	for _, bucket := range r.rows {
		for _, values := range bucket {
			v, err := decode(row{conn.TypeMap(), r.fields, values})
			if err != nil {
				return nil, err
			}
			list = append(list, v)
		}
	}
	return list, nil
}

// RelistEach is like Relist for pgx.ForEachRow: it scans each row into dest, and calls f.
func RelistEach(ctx context.Context, conn *pgx.Conn, dest []any, f func(), query string, args ...any) error {
	_, err := Relist(ctx, conn, func(r pgx.CollectableRow) (none struct{}, err error) {
		if err = r.Scan(dest...); err == nil {
			f()
		}
		return none, err
	}, query, args...)
	return err
}

// update replaces the buckets that have changed.
func (r *result) update(ctx context.Context, conn *pgx.Conn, query string, args []any) error {
	args = append(slices.Clip(args), r.digests[:])
	parameters := len(args)
	if _, isOption := args[0].(pgx.QueryExecMode); isOption {
		parameters--
	}
	rows, err := conn.Query(ctx, fmt.Sprintf(changedSQL, query, buckets, parameters), args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var digest, bucket int64
		var hash pgtype.Int8 // null in a filler row
		fields, raw := rows.FieldDescriptions(), rows.RawValues()
		if err := pgx.ScanRow(conn.TypeMap(), fields[:ownColumns], raw[:ownColumns], &digest, &bucket, &hash); err != nil {
			return err
		}
		if r.digests[bucket] != digest {
			r.digests[bucket], r.rows[bucket], r.fields = digest, nil, slices.Clone(fields[ownColumns:])
		}
		if hash.Valid {
			values := make([][]byte, len(r.fields))
			for i := range values {
				values[i] = bytes.Clone(raw[ownColumns+i])
			}
			r.rows[bucket] = append(r.rows[bucket], values)
		}
	}
	return rows.Err()
}

// row is a kept row. It is decoded for each caller, so callers may modify what they get.
type row struct {
	types  *pgtype.Map
	fields []pgconn.FieldDescription
	values [][]byte
}

// FieldDescriptions implements pgx.CollectableRow.
func (r row) FieldDescriptions() []pgconn.FieldDescription { return r.fields }

// RawValues implements pgx.CollectableRow.
func (r row) RawValues() [][]byte { return r.values }

// Scan implements pgx.CollectableRow.
func (r row) Scan(dest ...any) error { return pgx.ScanRow(r.types, r.fields, r.values, dest...) }

// Values implements pgx.CollectableRow.
func (r row) Values() ([]any, error) {
	values, dest := make([]any, len(r.values)), make([]any, len(r.values))
	for i := range values {
		dest[i] = &values[i]
	}
	return values, r.Scan(dest...)
}
