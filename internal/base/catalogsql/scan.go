package catalogsql

import (
	"context"
	"database/sql"
	"fmt"
)

// Querier is a connection or a transaction of pgx. R is pgx.Rows.
type Querier[R any] interface {
	Query(ctx context.Context, query string, args ...any) (R, error)
}

// Query returns rows for pgx.CollectRows or pgx.ForEachRow. If the query fails, the rows hold its error, and those
// functions return it.
func Query[R any](ctx context.Context, q Querier[R], query string, args ...any) R {
	rows, _ := q.Query(ctx, query, args...)
	return rows
}

// Parsed returns a destination for Scan that stores a text column in v, converted by parse.
func Parsed[T any](v *T, parse func(string) (T, error)) sql.Scanner {
	return scanner(func(column any) (err error) {
		text, ok := column.(string)
		if !ok {
			return fmt.Errorf("want text, got %T", column)
		}
		*v, err = parse(text)
		return err
	})
}

type scanner func(column any) error

// Scan implements sql.Scanner.
func (s scanner) Scan(column any) error { return s(column) }
