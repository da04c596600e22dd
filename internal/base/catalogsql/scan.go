package catalogsql

import (
	"database/sql"
	"fmt"
)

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
