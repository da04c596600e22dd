package harness

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/pgsetup"
)

// Null represents SQL NULL in the results of Query.
const Null = "<null>"

const (
	startTimeout = 5 * time.Minute // may include a download
	queryTimeout = time.Minute
)

// PG is a test's database on a real server. Its query methods fail the test on an error, reconnect after a server
// restart, and are safe for concurrent use.
type PG struct {
	// Server hosts the database. Stop it only if it is Dedicated; otherwise later tests reuse it.
	Server *pgserver.Server
	// Name of the database.
	Name string

	t         testing.TB
	dedicated bool
	mu        sync.Mutex // guards conn
	conn      *pgconn.PgConn
}

type pgOptions struct {
	major     int
	release   string
	dedicated bool
	fsync     bool
	settings  map[string]string
}

// PGOption is an option of Postgres.
type PGOption func(*pgOptions)

// Major selects a major version instead of DefaultMajor.
func Major(major int) PGOption { return func(o *pgOptions) { o.major = major } }

// Release selects an exact release, such as 17.4.0.
func Release(release string) PGOption {
	return func(o *pgOptions) {
		o.release = release
		o.major, _ = strconv.Atoi(release[:2]) // an invalid release fails the download
	}
}

// Setting adds a line to postgresql.conf. A server is reused only for the same version and settings.
func Setting(name, value string) PGOption {
	return func(o *pgOptions) { o.settings[name] = value }
}

// Dedicated requests a new server that is not reused and has no background WAL. Use it if the test stops, kills or
// reconfigures the server, or depends on exact WAL positions. No other server of the test has its system identifier.
func Dedicated() PGOption { return func(o *pgOptions) { o.dedicated = true } }

// Fsync requests a server with fsync enabled.
func Fsync() PGOption { return func(o *pgOptions) { o.fsync = true } }

// Majors returns the versions in WALRELAY_TEST_PG: a list such as 14,18, or "all". The default is
// pgserver.DefaultMajor.
func Majors(t testing.TB) []int {
	t.Helper()
	value := os.Getenv("WALRELAY_TEST_PG")
	switch value {
	case "":
		return []int{pgserver.DefaultMajor}
	case "all":
		return pgserver.Majors()
	}
	var majors []int
	for _, field := range strings.Split(value, ",") {
		major, err := strconv.Atoi(strings.TrimSpace(field))
		if err != nil || !slices.Contains(pgserver.Majors(), major) {
			t.Fatalf("WALRELAY_TEST_PG=%s: want all, or a list of %v", value, pgserver.Majors())
		}
		majors = append(majors, major)
	}
	return majors
}

// DefaultMajor is the newest version that WALRELAY_TEST_PG names.
func DefaultMajor(t testing.TB) int { return slices.Max(Majors(t)) }

// EachMajor runs a test once per version that WALRELAY_TEST_PG names.
func EachMajor(t *testing.T, test func(t *testing.T, major int)) {
	for _, major := range Majors(t) {
		t.Run("postgres "+strconv.Itoa(major), func(t *testing.T) { test(t, major) })
	}
}

// Postgres returns an empty database on a server that no other running test uses. Calls with the same options in
// one test share the server, unless it is Dedicated.
//
// The database and its slots are dropped when the test ends. Start anything that streams from it after this call,
// so that its cleanup runs first.
func Postgres(t testing.TB, options ...PGOption) *PG {
	t.Helper()
	SkipInShort(t)
	o := &pgOptions{major: DefaultMajor(t), settings: map[string]string{}}
	for _, option := range options {
		option(o)
	}
	server, err := o.server(t)
	if err != nil {
		t.Fatal(err)
	}
	pg := &PG{Server: server, Name: "test_" + strings.ToLower(rand.Text()[:10]), t: t, dedicated: o.dedicated}
	create := "create database " + pg.Name
	if o.major >= 15 {
		create += " strategy file_copy" // the default writes the whole database to the WAL
	}
	if err := execOn(server.DSN(), create); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pg.close)
	if shared.backgroundWAL && !o.dedicated && len(o.settings) == 0 {
		writeBackgroundWAL(t, server.DSN())
	}
	return pg
}

func (o *pgOptions) server(t testing.TB) (*pgserver.Server, error) {
	template := "pooled"
	if o.dedicated {
		template = fmt.Sprint("dedicated ", shared.pool.countDedicated(t))
	}
	start := func() (*pgserver.Server, error) {
		ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
		defer cancel()
		settings := map[string]string{
			// Autovacuum would take locks and xids, and write WAL, at moments that no test controls.
			"autovacuum": "off",
			// By default, each new WAL file is first filled with 16 MB of zeros.
			"wal_init_zero": "off",
			// With the default, a killed server leaves files in /dev/shm, outside of its own directory.
			"dynamic_shared_memory_type": "mmap",
		}
		maps.Copy(settings, o.settings)
		dir, err := serverDir()
		if err != nil {
			return nil, err
		}
		return pgsetup.StartCopy(ctx, template, pgserver.Options{
			Major: o.major, Release: o.release, Dir: dir, Settings: settings, Fsync: o.fsync,
		})
	}
	if !o.dedicated {
		key := fmt.Sprintf("postgres %d %s %t", o.major, o.release, o.fsync)
		for _, name := range slices.Sorted(maps.Keys(o.settings)) {
			key += fmt.Sprintf(" %s=%q", name, o.settings[name])
		}
		key += fmt.Sprint(" #", shared.pool.reserve(t, key))
		return get(shared, key, start, (*pgserver.Server).Dir)
	}
	server, err := start()
	if err != nil {
		return nil, err
	}
	reapOnExit(t, server.Dir())
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Errorf("close the test's PostgreSQL: %v", err)
		}
	})
	return server, nil
}

// Standby starts a streaming standby of a dedicated server and returns the same database on it. This restarts the
// primary. The standby stops when the test ends.
func (pg *PG) Standby(settings map[string]string) *PG {
	pg.t.Helper()
	if !pg.dedicated {
		pg.t.Fatal("a standby needs a dedicated server")
	}
	pg.close() // the restart ends the connection
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	server, err := pgsetup.Standby(ctx, pg.Server, settings)
	if err != nil {
		pg.t.Fatal(err)
	}
	reapOnExit(pg.t, server.Dir())
	pg.t.Cleanup(func() {
		if err := server.Close(); err != nil {
			pg.t.Errorf("close the standby: %v", err)
		}
	})
	standby := &PG{Server: server, Name: pg.Name, t: pg.t, dedicated: true}
	pg.t.Cleanup(standby.close)
	return standby
}

// DSN is the URL of the test's database, for the superuser.
func (pg *PG) DSN() string { return pg.Server.Database(pg.Name) }

// ProxyDSN is DSN with the address of a Proxy in front of the server.
func (pg *PG) ProxyDSN(addr string) string {
	return strings.Replace(pg.DSN(), pg.Server.Addr(), addr, 1)
}

// Exec runs statements separated by semicolons, by default in one implicit transaction. With arguments, sql must be
// a single statement.
func (pg *PG) Exec(sql string, args ...any) {
	pg.t.Helper()
	pg.Query(sql, args...)
}

// Query runs a statement and returns the rows of the last result as text, with Null for NULL. Arguments are sent as
// text: nil as NULL, []byte unchanged, and anything else as fmt prints it.
func (pg *PG) Query(sql string, args ...any) [][]string {
	pg.t.Helper()
	rows, err := pg.TryQuery(sql, args...)
	if err != nil {
		pg.t.Fatalf("%s: %v", sql, err)
	}
	return rows
}

// Value is Query for one row with one column.
func (pg *PG) Value(sql string, args ...any) string {
	pg.t.Helper()
	rows := pg.Query(sql, args...)
	if len(rows) != 1 || len(rows[0]) != 1 {
		pg.t.Fatalf("%s: %d rows, want one with one column", sql, len(rows))
	}
	return rows[0][0]
}

// TryQuery is Query for statements that may fail.
func (pg *PG) TryQuery(sql string, args ...any) ([][]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if pg.conn == nil || pg.conn.IsClosed() {
		conn, err := pgconn.Connect(ctx, pg.DSN())
		if err != nil {
			return nil, fmt.Errorf("connect: %w", err)
		}
		pg.conn = conn
	}
	if len(args) == 0 {
		results, err := pg.conn.Exec(ctx, sql).ReadAll()
		if err != nil || len(results) == 0 {
			return nil, err
		}
		return text(results[len(results)-1].Rows), nil
	}
	result := pg.conn.ExecParams(ctx, sql, params(args), nil, nil, nil).Read()
	return text(result.Rows), result.Err
}

func params(args []any) [][]byte {
	out := make([][]byte, len(args))
	for i, arg := range args {
		switch v := arg.(type) {
		case nil:
		case []byte:
			out[i] = v
		default:
			out[i] = []byte(fmt.Sprint(v))
		}
	}
	return out
}

func text(rows [][][]byte) [][]string {
	var out [][]string
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = string(cell)
			if cell == nil {
				cells[i] = Null
			}
		}
		out = append(out, cells)
	}
	return out
}

// WaitValue waits until a single-value query returns want.
func (pg *PG) WaitValue(want, sql string, args ...any) {
	pg.t.Helper()
	last := ""
	defer func() {
		if pg.t.Failed() {
			pg.t.Logf("%s: last %s", sql, last)
		}
	}()
	WaitFor(pg.t, fmt.Sprintf("%s to return %s", sql, want), DefaultTimeout, func() (bool, error) {
		last = pg.Value(sql, args...)
		return last == want, nil
	})
}

// CleanupSlots terminates the walsenders of this database and drops its replication slots. It runs when the test
// ends. Call it earlier to let the server remove WAL.
func (pg *PG) CleanupSlots() {
	pg.t.Helper()
	WaitFor(pg.t, "the slots to be dropped", DefaultTimeout, pg.dropSlots)
}

// dropSlots makes one attempt. A slot whose walsender has not exited yet is left for the next one.
func (pg *PG) dropSlots() (bool, error) {
	if _, err := pg.TryQuery(`select pg_terminate_backend(active_pid) from pg_replication_slots
		where database = current_database() and active_pid is not null`); err != nil {
		return false, err
	}
	if _, err := pg.TryQuery(`select pg_drop_replication_slot(slot_name) from pg_replication_slots
		where database = current_database() and active_pid is null and not temporary`); err != nil {
		return false, nil // acquired again concurrently
	}
	left, err := pg.TryQuery(`select 1 from pg_replication_slots where database = current_database()`)
	return len(left) == 0, err
}

// close drops the database. On a dedicated server, which may be down, it only disconnects.
func (pg *PG) close() {
	if !pg.dedicated {
		pg.CleanupSlots()
	}
	pg.Disconnect()
}

// Disconnect closes the test's own connection. The next query opens another.
func (pg *PG) Disconnect() {
	pg.mu.Lock()
	if pg.conn != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_ = pg.conn.Close(ctx) // the server may be gone
		cancel()
		pg.conn = nil
	}
	pg.mu.Unlock()
	if pg.dedicated {
		return
	}
	if err := execOn(pg.Server.DSN(), "drop database "+pg.Name+" with (force)"); err != nil {
		pg.t.Errorf("drop the test's database: %v", err)
	}
}

// execOn runs one statement on a new connection.
func execOn(dsn, sql string) error {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	conn, err := pgconn.Connect(ctx, dsn)
	if err != nil {
		return fmt.Errorf("%s: %w", sql, err)
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, sql).ReadAll(); err != nil {
		return fmt.Errorf("%s: %w", sql, err)
	}
	return nil
}
