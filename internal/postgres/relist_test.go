package postgres_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/postgres"
)

func TestAKeptResultEqualsAFreshOne(t *testing.T) {
	harness.EachMajor(t, func(t *testing.T, major int) {
		pg := harness.Postgres(t, harness.Major(major))
		connect := func() *pgx.Conn {
			conn, err := pgx.Connect(t.Context(), pg.DSN())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = conn.Close(t.Context()) })
			return conn
		}
		list := func(conn *pgx.Conn, above int) ([]string, error) {
			rows, err := postgres.Relist(t.Context(), conn, func(row pgx.CollectableRow) (string, error) {
				values, err := row.Values()
				return fmt.Sprintf("%#v", values), err
			}, `SELECT id, v, v, ARRAY[v], 100 % id FROM t WHERE id > $1`, above)
			slices.Sort(rows)
			return rows, err
		}
		plain, keeping := connect(), connect()
		postgres.EnableRelist(keeping)
		for _, step := range []struct {
			sql   string
			above int
			fails bool
		}{
			{sql: `CREATE TABLE t (id int, v text)`},
			{sql: `INSERT INTO t SELECT generate_series(1, 1000)`},
			{sql: `UPDATE t SET v = '' WHERE id = 7`},
			{sql: `INSERT INTO t VALUES (7, ''), (7, '')`},
			{sql: `INSERT INTO t VALUES (0)`, above: -1, fails: true},
			{sql: `SELECT`},
			{sql: `SELECT`, above: 990},
			{sql: `DELETE FROM t WHERE id > 7`},
			{sql: `TRUNCATE t`},
		} {
			pg.Exec(step.sql)
			want, plainErr := list(plain, step.above)
			got, err := list(keeping, step.above)
			if (err != nil) != step.fails || (plainErr != nil) != step.fails || !slices.Equal(got, want) {
				t.Fatalf("after %+v: %d rows and error %v; want %d and %v", step, len(got), err, len(want), plainErr)
			}
		}
	})
}
