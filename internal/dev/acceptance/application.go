package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/connector"
)

const (
	accounts = 200
	writers  = 3
	// writeInterval is each writer's. It keeps the load far below what a service's smallest plan allows.
	writeInterval = 100 * time.Millisecond
	// hiddenValue is in a column that init must hide.
	hiddenValue = "never-in-kafka"
)

// In these statements, @ stands for the trial's schema. They do not rely on search_path, which a proxy could lose.
// Every account has one event for each of its versions, so the tables show what Kafka must have. The table entries is
// partitioned, because walrelay asks the server more about such a table.
const (
	tablesSQL = `CREATE SCHEMA @;
CREATE TABLE @.accounts (id int PRIMARY KEY, version bigint NOT NULL, balance bigint NOT NULL, password_hash text);
CREATE TABLE @.entries (account int, version bigint, amount bigint NOT NULL, PRIMARY KEY (account, version))
  PARTITION BY HASH (account);
CREATE TABLE @.entries_0 PARTITION OF @.entries FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE @.entries_1 PARTITION OF @.entries FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE @.trial_outbox (
  id bigserial PRIMARY KEY, event_id uuid NOT NULL DEFAULT gen_random_uuid(), aggregate_type text NOT NULL,
  aggregate_id text NOT NULL, aggregate_seq bigint NOT NULL, event_type text NOT NULL, payload jsonb NOT NULL,
  created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz,
  UNIQUE (aggregate_type, aggregate_id, aggregate_seq))`
	openAccountsSQL = `INSERT INTO @.accounts SELECT n, 0, 0, $2 FROM generate_series(1, $1::int) n`
	firstBookingSQL = `WITH changed AS (UPDATE @.accounts SET version = 1 RETURNING id, version, 0 AS amount)` + bookSQL
	bookingSQL      = `WITH changed AS (
  UPDATE @.accounts SET version = version + 1, balance = balance + $2 WHERE id = $1
  RETURNING id, version, $2::bigint AS amount)` + bookSQL
	bookSQL = `, entered AS (INSERT INTO @.entries SELECT id, version, amount FROM changed)
INSERT INTO @.trial_outbox (aggregate_type, aggregate_id, aggregate_seq, event_type, payload)
SELECT 'account', id, version, 'booked', jsonb_build_object('amount', amount) FROM changed`
	eventsSQL = `SELECT concat_ws(' ', aggregate_id, aggregate_seq, event_id, payload) FROM @.trial_outbox`
	pruneSQL  = `DELETE FROM @.entries WHERE account = $1 AND version < (SELECT version - 5 FROM @.accounts WHERE id = $1)`
)

// application books transfers between accounts, in the trial's schema.
type application struct {
	spec connector.Spec
	id   id
}

func (a application) sql(statement string) string {
	return strings.ReplaceAll(statement, "@", a.id.schema())
}

// with calls f with a new connection. A long-lived one would idle for minutes, which some services do not allow.
func (a application) with(ctx context.Context, f func(*pgx.Conn) error) error {
	conn, err := a.spec.Connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // f has committed what matters
	return f(conn)
}

// create makes the schema, with the rows and events that exist before the first start.
func (a application) create(ctx context.Context) error {
	return a.with(ctx, func(conn *pgx.Conn) error {
		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			batch := &pgx.Batch{}
			batch.Queue(a.sql(openAccountsSQL), accounts, hiddenValue)
			batch.Queue(a.sql(firstBookingSQL))
			if _, err := tx.Exec(ctx, a.sql(tablesSQL)); err != nil {
				return fmt.Errorf("create the schema, for which the role needs CREATE on the database: %w", err)
			}
			return tx.SendBatch(ctx, batch).Close()
		})
	})
}

// writeDuring writes while f runs. All transactions have ended when it returns.
func (a application) writeDuring(ctx context.Context, f func(context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	done := make(chan struct{})
	for range writers {
		group.Go(func() error { return a.with(ctx, func(conn *pgx.Conn) error { return a.write(ctx, conn, done) }) })
	}
	group.Go(func() error {
		defer close(done)
		return f(ctx)
	})
	return group.Wait()
}

func (a application) write(ctx context.Context, conn *pgx.Conn, done <-chan struct{}) error {
	for {
		if err := a.transfer(ctx, conn); err != nil {
			return fmt.Errorf("the application cannot write: %w", err)
		}
		select {
		case <-done:
			return nil
		case <-time.After(writeInterval):
		}
	}
}

// transfer rolls one transaction in ten back.
func (a application) transfer(ctx context.Context, conn *pgx.Conn) error {
	from, to, amount := 1+rand.IntN(accounts), 1+rand.IntN(accounts), rand.Int64N(1000)
	first, second := min(from, to), max(from, to) // one order of locks, so no deadlock
	tx, err := conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.ReadCommitted})
	if err != nil {
		return err
	}
	batch := &pgx.Batch{}
	batch.Queue(a.sql(bookingSQL), first, -amount)
	batch.Queue(a.sql(bookingSQL), second, amount)
	batch.Queue(a.sql(pruneSQL), first)
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return err // the connection is closed next
	}
	if rand.IntN(10) == 0 {
		return tx.Rollback(ctx)
	}
	return tx.Commit(ctx)
}

// read returns what the tables have. Call it while nothing writes.
func (a application) read(ctx context.Context) (s source, err error) {
	s.rows = map[string][]string{}
	err = a.with(ctx, func(conn *pgx.Conn) error {
		for table, columns := range copiedColumns() {
			sql := fmt.Sprintf("SELECT concat_ws(' ', %s) FROM @.%s", strings.Join(columns, ", "), table)
			if s.rows[table], err = texts(ctx, conn, a.sql(sql)); err != nil {
				return err
			}
		}
		s.events, err = texts(ctx, conn, a.sql(eventsSQL))
		if err != nil {
			return err
		}
		return conn.QueryRow(ctx, a.sql("SELECT count(*) FROM @.trial_outbox WHERE published_at IS NULL")).Scan(&s.unmarked)
	})
	return s, err
}

// query returns the one column of a query.
func (a application) query(ctx context.Context, sql string, args ...any) (list []string, err error) {
	err = a.with(ctx, func(conn *pgx.Conn) error {
		list, err = texts(ctx, conn, a.sql(sql), args...)
		return err
	})
	return list, err
}

func texts(ctx context.Context, conn *pgx.Conn, sql string, args ...any) ([]string, error) {
	rows, err := conn.Query(ctx, sql, args...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}
