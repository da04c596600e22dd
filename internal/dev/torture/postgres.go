package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

//go:embed template.sql
var templateSQL string

// dsn has a password only to show that it never leaks. The servers trust local connections, which costs least.
func dsn(user, addr string) string { return dsnOf(user, addr, "postgres") }

func dsnOf(user, addr, database string) string {
	return fmt.Sprintf("postgres://%s:%s-password@%s/%s?sslmode=disable", user, oracle.Secret, addr, database)
}

// templates holds a stopped server per major version. A copy costs a tenth of initdb.
type templates struct {
	mu      sync.Mutex
	servers map[int]*pgserver.Server
}

func (t *templates) get(ctx context.Context, major int) (*pgserver.Server, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.servers[major]; s != nil {
		return s, nil
	}
	s, err := pgserver.Start(ctx, pgserver.Options{Major: major, Settings: map[string]string{
		"shared_buffers": "16MB", "max_connections": "60", "max_wal_senders": "10", "max_replication_slots": "10",
		"autovacuum": "off", "jit": "off", "wal_init_zero": "off",
	}})
	if err != nil {
		return nil, err
	}
	if err := prepareTemplate(ctx, s); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare PostgreSQL %d: %w", major, err), s.Close())
	}
	if t.servers == nil {
		t.servers = map[int]*pgserver.Server{}
	}
	t.servers[major] = s
	return s, nil
}

func prepareTemplate(ctx context.Context, server *pgserver.Server) error {
	const hba = "host all all 127.0.0.1/32 trust\nhost replication all 127.0.0.1/32 trust\n"
	if err := os.WriteFile(filepath.Join(server.Dir(), "data", "pg_hba.conf"), []byte(hba), 0o600); err != nil {
		return err
	}
	if err := server.Restart(ctx, nil); err != nil {
		return err
	}
	s := &session{db: databaseOn(server), user: pgserver.Superuser}
	defer s.close()
	for _, sql := range []string{ // a database fewer to copy
		"UPDATE pg_database SET datistemplate = false WHERE datname = 'template0'", "DROP DATABASE template0", templateSQL,
	} {
		if _, err := s.run(ctx, sql); err != nil {
			return err
		}
	}
	return server.Stop(pgserver.Fast)
}

func (t *templates) close() (err error) {
	for _, s := range t.servers {
		err = errors.Join(err, s.Close())
	}
	return err
}

// database is a world's PostgreSQL.
type database struct {
	server  atomic.Pointer[pgserver.Server] // the primary
	proxy   *harness.Proxy                  // walrelay connects through it
	standby *pgserver.Server                // if not nil, the proxy or snapshot.dsn leads to it
	// outages rises when an outage begins and when it ends, so it is odd during one.
	outages atomic.Int64
}

func databaseOn(server *pgserver.Server) *database {
	db := &database{}
	db.server.Store(server)
	return db
}

func (db *database) addr() string { return db.server.Load().Addr() }

func (db *database) dataDir() string { return filepath.Join(db.server.Load().Dir(), "data") }

// outage runs f, during which the application's statements may fail.
func (db *database) outage(f func(*pgserver.Server)) {
	db.outages.Add(1)
	defer db.outages.Add(1)
	f(db.server.Load())
}
