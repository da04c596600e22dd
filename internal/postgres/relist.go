package postgres

import (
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
	// fewRows are cheaper to fetch again than to compare with the digests.
	fewRows = 50

	enabledKey, listingsKey = "relist", "listings"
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

// listing is the last result of one query.
type listing struct {
	digests [buckets]int64
	rows    [buckets][][][]byte
	fields  []pgconn.FieldDescription
}

// EnableRelist makes Relist keep its results for as long as conn lives.
func EnableRelist(conn *pgx.Conn) { conn.PgConn().CustomData()[enabledKey] = true }

// Relist is pgx.CollectRows for a catalog query whose rows may come in any order. With EnableRelist, one result is kept
// for each text of query that has once had many rows. Any other query runs as it is.
func Relist[T any](
	ctx context.Context, conn *pgx.Conn, decode pgx.RowToFunc[T], query string, args ...any,
) ([]T, error) {
	listings := attached[map[string]*listing](conn, listingsKey)
	if l := listings[query]; l != nil && conn.PgConn().CustomData()[enabledKey] == true {
		delete(listings, query) // another step of Together must not use it meanwhile
		defer func() { listings[query] = l }()
		return pgx.CollectRows(l.update(ctx, conn, query, args).rows(), decode)
	}
	all := QueryRow(ctx, conn, query, args...)
	if len(all.values) > fewRows {
		listings[query] = &listing{}
	}
	return pgx.CollectRows(all.rows(), decode)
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

// update replaces the buckets that have changed, and returns the rows of all.
func (l *listing) update(ctx context.Context, conn *pgx.Conn, query string, args []any) Result {
	args = append(slices.Clip(args), l.digests[:])
	changed := QueryRow(ctx, conn, fmt.Sprintf(changedSQL, query, buckets, len(args)), args...)
	if changed.err != nil {
		return changed
	}
	for _, values := range changed.values {
		var digest, bucket int64
		var hash pgtype.Int8 // null in a filler row
		err := pgx.ScanRow(changed.types, changed.fields[:ownColumns], values[:ownColumns], &digest, &bucket, &hash)
		if err != nil {
			*l = listing{} // a bucket may be incomplete
			return Result{err: err}
		}
		if l.digests[bucket] != digest {
			l.digests[bucket], l.rows[bucket], l.fields = digest, nil, changed.fields[ownColumns:]
		}
		if hash.Valid {
			l.rows[bucket] = append(l.rows[bucket], values[ownColumns:])
		}
	}
	return Result{types: changed.types, fields: l.fields, values: slices.Concat(l.rows[:]...)}
}
