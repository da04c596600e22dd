package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/pgsetup"
)

//go:embed schema.sql
var schema string

// backlogSlot stays at the start of a backlog. Each subject reads a copy of it, so all read the same WAL.
const backlogSlot = "backlog"

// database is the PostgreSQL server, with a connection to its database "bench".
type database struct {
	server *pgserver.Server
	conn   *pgx.Conn
	dsn    string
}

func startDatabase(ctx context.Context, dir string, o options) (*database, error) {
	shards := o.shards
	// Checkpoints and autovacuum would disturb one subject and not the others.
	settings := map[string]string{
		"shared_buffers": "256MB", "max_wal_size": "8GB", "checkpoint_timeout": "1h", "autovacuum": "off",
		"max_replication_slots": strconv.Itoa(20 + 2*shards), "max_wal_senders": strconv.Itoa(20 + 2*shards),
		"max_connections": strconv.Itoa(100 + 8*shards), "jit": "off",
	}
	if slices.Contains(o.only, "commands") {
		settings["shared_preload_libraries"], settings["pg_stat_statements.track_planning"] = "pg_stat_statements", "on"
		settings["pg_stat_statements.max"] = "50000" // the counts of evicted statements are lost
	}
	server, err := pgsetup.Start(ctx, pgserver.Options{Major: o.postgres, Dir: dir, Settings: settings})
	if err != nil {
		return nil, err
	}
	db := &database{server: server, dsn: server.Database("bench")}
	if err := db.connect(ctx, server.DSN()); err != nil {
		return nil, errors.Join(err, server.Close())
	}
	if err := db.admitOtherNamespace(ctx); err != nil {
		return nil, errors.Join(err, db.close())
	}
	return db, nil
}

// admitOtherNamespace lets the readers of namespaces.sh connect.
func (db *database) admitOtherNamespace(ctx context.Context) error {
	file := filepath.Join(db.server.Dir(), "data", "pg_hba.conf")
	rules, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := os.WriteFile(file, append(rules, "host all all 192.0.2.2/32 scram-sha-256\n"...), 0o600); err != nil {
		return err
	}
	return db.exec(ctx, `SELECT pg_reload_conf()`)
}

func (db *database) close() error {
	return errors.Join(db.conn.Close(context.Background()), db.server.Close())
}

// connect replaces the connection.
func (db *database) connect(ctx context.Context, dsn string) error {
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return err
	}
	if db.conn != nil {
		err = db.conn.Close(ctx)
	}
	db.conn = conn
	return err
}

// reset recreates the database with its schema, and runs the statements in it.
func (db *database) reset(ctx context.Context, statements ...string) error {
	if err := errors.Join(db.dropSlots(ctx, "%"), db.connect(ctx, db.server.DSN())); err != nil {
		return err
	}
	if err := db.exec(ctx, `DROP DATABASE IF EXISTS bench (FORCE)`, `CREATE DATABASE bench`); err != nil {
		return err
	}
	if err := db.connect(ctx, db.dsn); err != nil {
		return err
	}
	return db.exec(ctx, append([]string{schema}, statements...)...)
}

func (db *database) exec(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if _, err := db.conn.Exec(ctx, sql); err != nil {
			return fmt.Errorf("run %.60q: %w", sql, err)
		}
	}
	return nil
}

func createSlot(name string) string {
	return `SELECT pg_create_logical_replication_slot('` + name + `', 'pgoutput')`
}

func copySlot(from, name string) string {
	return `SELECT pg_copy_logical_replication_slot('` + from + `', '` + name + `')`
}

// waitUntil polls a query that returns a boolean.
func (db *database) waitUntil(ctx context.Context, what, sql string, args ...any) error {
	return waitFor(ctx, what, func() (done bool, err error) {
		// A canceled query would close the connection, which the next subject needs.
		err = db.conn.QueryRow(context.WithoutCancel(ctx), sql, args...).Scan(&done)
		return done, err
	})
}

// walsenderOfSlot follows FROM, and selects the walsender that streams the slot $1.
const walsenderOfSlot = `pg_stat_replication JOIN pg_replication_slots ON pid = active_pid
	WHERE slot_name = $1 AND state IN ('catchup', 'streaming')`

// awaitStream waits until a client streams from a slot.
func (db *database) awaitStream(ctx context.Context, slot string) error {
	return db.waitUntil(ctx, "the stream of "+slot, `SELECT count(*) > 0 FROM `+walsenderOfSlot, slot)
}

// dropSlots drops the slots that match a LIKE pattern, once their walsenders have exited.
func (db *database) dropSlots(ctx context.Context, like string) error {
	from := ` FROM pg_replication_slots WHERE slot_name LIKE '` + like + `'`
	if err := db.waitUntil(ctx, "inactive slots", `SELECT count(*) = 0`+from+` AND active`); err != nil {
		return err
	}
	return db.exec(ctx, `SELECT pg_drop_replication_slot(slot_name)`+from)
}
