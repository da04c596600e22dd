package guard

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

// session is a connection whose errors fail the test.
type session struct {
	testing.TB
	conn *replication.Conn
}

func connect(t testing.TB, pg *harness.PG) session {
	conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // the database is dropped next
	return session{t, conn}
}

func (s session) exec(statements ...string) {
	s.Helper()
	for _, sql := range statements {
		if err := s.conn.PgConn().Exec(s.Context(), sql).Close(); err != nil {
			s.Fatalf("%.200s: %v", sql, err)
		}
	}
}

func (s session) number(query string) (n float64) {
	s.Helper()
	if err := s.conn.QueryRow(s.Context(), query).Scan(&n); err != nil {
		s.Fatal(err)
	}
	return n
}

// forTables repeats each statement for the tables from 1 to n, whose number replaces @.
func forTables(n int, statements ...string) (all []string) {
	for _, sql := range statements {
		for i := range n {
			all = append(all, strings.ReplaceAll(sql, "@", strconv.Itoa(i+1)))
		}
	}
	return all
}

// workload is a migration in one transaction.
type workload struct {
	name, publishes   string
	before, migration []string
}

func workloads(n int) []workload {
	dump := forTables(n, "CREATE TABLE t@ (id bigint NOT NULL, parent bigint)", "CREATE SEQUENCE s@",
		"ALTER SEQUENCE s@ OWNED BY t@.id", "ALTER TABLE t@ ALTER id SET DEFAULT nextval('s@')",
		"ALTER TABLE t@ ADD PRIMARY KEY (id)", "CREATE INDEX i@ ON t@ (parent)")
	keyed := forTables(n, "CREATE TABLE t@ (id bigint PRIMARY KEY, parent bigint)", "CREATE INDEX i@ ON t@ (parent)")
	const all = "FOR ALL TABLES"
	return []workload{
		{"dump", "", nil, dump},
		{"published-dump", all, nil, dump},
		{"one-query", all, nil, []string{strings.Join(dump, ";")}},
		{"new-tables", all, nil, keyed},
		{"new-columns", all, keyed, forTables(n, "ALTER TABLE t@ ADD note int")},
		{"new-keys", all, keyed, forTables(n, "ALTER TABLE t@ DROP CONSTRAINT t@_pkey", "ALTER TABLE t@ ADD PRIMARY KEY (parent)")},
		{"dropped-indexes", all, keyed, forTables(n, "DROP INDEX i@")},
		{"partitions", all, append([]string{"CREATE TABLE tree (id bigint PRIMARY KEY, parent bigint) PARTITION BY LIST (id)"}, keyed...),
			forTables(n, "ALTER TABLE tree ATTACH PARTITION t@ FOR VALUES IN (@)")},
	}
}

// prepare returns a session in a new database that is ready for the migration.
func (w workload) prepare(t testing.TB, guarded bool) session {
	pg := harness.Postgres(t)
	pg.Exec(strings.Join(w.before, ";") + "; CREATE PUBLICATION p " + w.publishes)
	s := connect(t, pg)
	if guarded {
		s.exec(Guard{Publication: "p", Major: pg.Server.Version()}.CreateSQL())
	}
	return s
}

// The catalog rows that a migration reads stand for its time, which a busy machine would distort.
func TestTheWorkPerTableDoesNotGrowWithTheMigration(t *testing.T) {
	const few, many = 10, 50
	const rowsRead = `SELECT sum(pg_stat_get_xact_tuples_returned(oid))::float8
		FROM unnest('{pg_class, pg_class_oid_index, pg_index, pg_index_indrelid_index, pg_index_indexrelid_index}'::regclass[]) oid`
	work := func(t *testing.T, w workload) float64 {
		s := w.prepare(t, true)
		s.exec("BEGIN")
		start := s.number(rowsRead)
		s.exec(w.migration...)
		return s.number(rowsRead) - start
	}
	for i, w := range workloads(few) {
		if w.name == "partitions" { // PostgreSQL itself reads all partitions for each that is attached
			continue
		}
		t.Run(w.name, func(t *testing.T) {
			small, large := work(t, w)/few, work(t, workloads(many)[i])/many
			if small == 0 || large > 1.25*small {
				t.Errorf("%.0f rows for each of %d tables, but %.0f for each of %d", small, few, large, many)
			}
		})
	}
}

// BenchmarkMigration reports the server's CPU time with the guard, as a multiple of that without. It needs Linux.
func BenchmarkMigration(b *testing.B) {
	const cpu = `SELECT split_part(pg_read_file('/proc/self/schedstat'), ' ', 1)::float8 / 1e6`
	for _, n := range []int{100, 1000} {
		for _, w := range workloads(n) {
			b.Run(fmt.Sprint(w.name, "/", n), func(b *testing.B) {
				var plainMS, guardedMS float64
				for b.Loop() {
					plain, guarded := w.prepare(b, false), w.prepare(b, true)
					plainMS, guardedMS = plainMS-plain.number(cpu), guardedMS-guarded.number(cpu)
					// The sessions take turns, so that other load on the machine slows both alike.
					for part := range slices.Chunk(slices.Concat([]string{"BEGIN"}, w.migration, []string{"COMMIT"}), 50) {
						plain.exec(part...)
						guarded.exec(part...)
					}
					plainMS, guardedMS = plainMS+plain.number(cpu), guardedMS+guarded.number(cpu)
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(plainMS/float64(b.N), "plain-ms")
				b.ReportMetric(guardedMS/plainMS, "ratio")
			})
		}
	}
}
