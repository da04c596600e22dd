package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/quoting"
)

// This file checks the SQL conditions of users before they become part of a snapshot's query, and builds
// conditions from keys.

// ConditionForms returns the texts to put before and after a condition. The server must accept it in both, which it
// does not if the condition closes our parenthesis and opens another. The line break ends a comment.
func ConditionForms() [2][2]string {
	return [2][2]string{{" WHERE (", "\n)"}, {" WHERE CASE WHEN ", "\nTHEN true END"}}
}

// CheckCondition returns why condition is not a single condition on a table, or "". It evaluates nothing.
//
// It does not wait for a locked table. The server parses a statement before it takes a lock, so only the names and
// types in the condition remain unchecked then.
func CheckCondition(ctx context.Context, conn *pgx.Conn, schema, table, condition string) (problem string, err error) {
	if strings.ContainsRune(condition, 0) {
		return "it has a NUL character", nil
	}
	for _, form := range ConditionForms() {
		sql := "SELECT 1 FROM " + pgx.Identifier{schema, table}.Sanitize() + form[0] + condition + form[1]
		err := pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, "SET LOCAL lock_timeout = '20ms'; SET LOCAL statement_timeout = '10s'"); err != nil {
				return err
			}
			statement, err := conn.PgConn().Prepare(ctx, "", sql, nil) // this rejects several statements
			if err == nil && len(statement.ParamOIDs) > 0 {
				problem = "it has a parameter"
			}
			return err
		})
		const locked, conflict = "55P03", "40001" // a timeout is a problem, or the caller would retry forever
		switch e, answered := errors.AsType[*pgconn.PgError](err); {
		case err == nil, answered && e.Code == locked:
		case answered && e.SeverityUnlocalized == "ERROR" && e.Code != conflict:
			return fmt.Sprintf("%s (SQLSTATE %s)", e.Message, e.Code), nil
		default:
			return "", fmt.Errorf("check a condition on %s.%s: %w", schema, table, err)
		}
	}
	return problem, nil
}

const (
	name = `(?:[\pL_][\pL\d_$]*|"(?:[^"]|"")+")`
	// Only plain columns may follow ORDER BY. Anything else stays in the condition, where CheckCondition rejects it.
	sortKey = name + `(?:\s+(?:ASC|DESC))?`
	query   = `(?is)^\s*SELECT\s+\*\s+FROM\s+(?:ONLY\s+)?(?:(` + name + `)\.)?(` + name + `)` +
		`(?:\s+WHERE\b\s*(\S.*?))??(?:\s+ORDER\s+BY\s+` + sortKey + `(?:\s*,\s*` + sortKey + `)*)?\s*;?\s*$`
)

var selectQuery = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(query) })

// ConditionOfSelect returns the condition of SELECT * FROM table [WHERE condition] [ORDER BY columns], which is "" for
// all rows. ok is false for any other statement.
func ConditionOfSelect(statement, schema, table string) (condition string, ok bool) {
	m := selectQuery().FindStringSubmatch(statement)
	if m == nil || unquote(m[2]) != table {
		return "", false
	}
	if m[1] != "" && unquote(m[1]) != schema {
		return "", false
	}
	return m[3], true
}

func unquote(identifier string) string {
	if identifier[0] != '"' {
		return strings.ToLower(identifier)
	}
	return strings.ReplaceAll(identifier[1:len(identifier)-1], `""`, `"`)
}

// AmongKeys returns the condition for the rows with one of these keys, of which there must be at least one.
func AmongKeys(key []string, keys [][]string) string {
	var columns, rows []string
	for _, name := range key {
		// Unlike a cast to text, concat always gives the text that was read.
		columns = append(columns, "pg_catalog.concat("+quoting.SQLName(name)+")")
	}
	for _, texts := range keys {
		var values []string
		for _, text := range texts {
			values = append(values, quoting.SQLString(text))
		}
		rows = append(rows, "("+strings.Join(values, ", ")+")")
	}
	return fmt.Sprintf("(%s) IN (VALUES %s)", strings.Join(columns, ", "), strings.Join(rows, ", "))
}
