package postgres

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/quoting"
)

// Settings are values of PostgreSQL's parameters, by name.
type Settings map[string]string

// AbandonedAfter is how long the server keeps the transaction of a client that is frozen or cut off. A migration waits
// for that transaction's locks, and the application waits behind the migration. So no code may leave a transaction
// idle, or a result unread, for that long.
const AbandonedAfter = time.Minute

// Defaults returns the startup parameters of every connection. They override ALTER ROLE … SET, ALTER
// DATABASE … SET and the DSN's options=-c …, so the text of a value never depends on those. The stream and the
// snapshot must use the same settings, or they would format a row differently.
func Defaults() Settings {
	abandoned := strconv.FormatInt(AbandonedAfter.Milliseconds(), 10)
	return Settings{
		"client_encoding":    "UTF8",
		"TimeZone":           "UTC",
		"DateStyle":          "ISO, MDY",
		"IntervalStyle":      "postgres",
		"bytea_output":       "hex",
		"extra_float_digits": "1", // any value above 0: the shortest text that reads back exactly
		// These change how our SQL is parsed, and how the server prints the names and expressions that we compare.
		"standard_conforming_strings": "on",
		"backslash_quote":             "safe_encoding",
		"array_nulls":                 "on",
		"quote_all_identifiers":       "off",
		"transform_null_equals":       "off",
		// A standby rejects serializable, and on a primary it can fail or delay a catalog query.
		"default_transaction_isolation": "read committed",
		// PostgreSQL 18 only warns when it skips changes (NoticeTooNew).
		"client_min_messages": "warning",
		// A role's timeouts are meant for applications. Here they would cancel slot creation, or the decoding of a
		// large transaction, on every attempt.
		"statement_timeout":    "0",
		"lock_timeout":         "0",
		"idle_session_timeout": "0",
		// The first ends a session between two statements, and the second one that is blocked in sending a result.
		"idle_in_transaction_session_timeout": abandoned,
		"tcp_user_timeout":                    abandoned,
		// The planner overestimates the catalog polls, and compiling them takes longer than running them.
		"jit": "off",
	}
}

// statements returns a SET or SET LOCAL for each setting.
func (s Settings) statements(verb string) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(s)) {
		list = append(list, verb+" "+name+" = "+quoting.SQLString(s[name]))
	}
	return strings.Join(list, "; ")
}

// localKey is where a pooled connection keeps the settings for its transactions.
const localKey = "walrelay local settings"

// ThroughPooler is the option for a connection through a pooler such as PgBouncer.
//
// A client cannot tell the pooler's mode. Each transaction may get another session, which the application uses next.
// So nothing is ever set for the session: Begin and Do apply all settings to one transaction. Any other statement runs
// with the role's settings, and must not read or change the rows of a table.
func ThroughPooler(c *pgconn.Config) {
	passedOn := []string{"client_encoding", "DateStyle", "TimeZone", "standard_conforming_strings"}
	for name := range Defaults() {
		if !slices.Contains(passedOn, name) {
			delete(c.RuntimeParams, name)
		}
	}
	c.AfterConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		local := Defaults()
		const since17 = "transaction_timeout"
		known := conn.ExecParams(ctx, "SELECT name FROM pg_catalog.pg_settings WHERE name = '"+since17+"'",
			nil, nil, nil, nil).Read()
		if len(known.Rows) > 0 {
			local[since17] = "0"
		}
		conn.CustomData()[localKey] = local
		return known.Err
	}
}

// ForPooler reports whether ThroughPooler has been applied to a configuration with the Defaults.
func ForPooler(c *pgconn.Config) bool { return c.RuntimeParams["bytea_output"] == "" }

// Pooled reports whether conn was opened with ThroughPooler.
func Pooled(conn *pgx.Conn) bool { return localSettings(conn) != nil }

func localSettings(conn *pgx.Conn) Settings {
	local, _ := conn.PgConn().CustomData()[localKey].(Settings)
	return local
}

// Set changes settings for the later transactions of conn.
func Set(ctx context.Context, conn *pgx.Conn, s Settings) error {
	if Pooled(conn) {
		maps.Copy(localSettings(conn), s)
		return nil
	}
	return conn.PgConn().Exec(ctx, s.statements("SET")).Close()
}

// BeginSQL returns the statements that begin a transaction with the settings of conn.
func BeginSQL(conn *pgx.Conn) string {
	return "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; " + localSettings(conn).statements("SET LOCAL")
}

// Begin begins a transaction with the settings of conn.
func Begin(ctx context.Context, conn *pgx.Conn) (pgx.Tx, error) {
	return conn.BeginTx(ctx, pgx.TxOptions{BeginQuery: BeginSQL(conn)})
}

// Do calls f with the settings of conn in effect. Through a pooler that takes a transaction, so f must run no statement
// after one has failed.
func Do(ctx context.Context, conn *pgx.Conn, f func() error) error {
	if !Pooled(conn) {
		return f()
	}
	tx, err := Begin(ctx, conn)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	if err := f(); err != nil {
		_ = tx.Rollback(ctx) // a failure closes the connection
		return err
	}
	if err := tx.Commit(ctx); err != nil && !errors.Is(err, pgx.ErrTxCommitRollback) { // f has handled that error
		return fmt.Errorf("commit: %w", err)
	}
	return nil
}

// Get is Do for a function with a result.
func Get[T any](ctx context.Context, conn *pgx.Conn, f func() (T, error)) (result T, err error) {
	err = Do(ctx, conn, func() (err error) {
		result, err = f()
		return err
	})
	return result, err
}
