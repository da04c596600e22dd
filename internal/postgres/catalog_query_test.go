package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// countingConn counts the writes that ask for an answer, which are those that end with a Sync.
type countingConn struct {
	net.Conn
	roundTrips *int
}

func (c countingConn) Write(p []byte) (int, error) {
	if string(p[max(0, len(p)-5):]) == "S\x00\x00\x00\x04" {
		*c.roundTrips++
	}
	return c.Conn.Write(p)
}

func connectCounting(t *testing.T, options ...replication.ConnOption) (conn *pgx.Conn, roundTrips *int) {
	t.Helper()
	roundTrips = new(int)
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		return countingConn{c, roundTrips}, err
	}
	options = append(options, replication.WithDial(dial))
	conn, err := replication.Connect(t.Context(), harness.Postgres(t).DSN(), "walrelay_test", options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	*roundTrips = 0
	return conn, roundTrips
}

// keptRuns returns how often sql has run as a prepared statement with a kept plan, and with a plan of its own.
func keptRuns(t *testing.T, conn *pgx.Conn, sql string) (kept, planned int) {
	t.Helper()
	err := conn.QueryRow(t.Context(), `SELECT coalesce(sum(generic_plans), 0), coalesce(sum(custom_plans), 0)
		FROM pg_prepared_statements WHERE statement = $1`, sql).Scan(&kept, &planned)
	if err != nil {
		t.Fatal(err)
	}
	return kept, planned
}

const countSQL = "SELECT count(*) FROM pg_class WHERE oid = ANY ($1::oid[])"

func countClasses(t *testing.T, conn *pgx.Conn, oids []uint32) {
	t.Helper()
	const pgClass = 1259
	var n int
	if err := postgres.QueryRow(t.Context(), conn, countSQL, append(oids, pgClass)).Scan(&n); err != nil || n != 1 {
		t.Fatalf("got %d, %v; want 1", n, err)
	}
}

func TestACatalogQueryTakesOneRoundTripAndKeepsItsPlan(t *testing.T) {
	conn, roundTrips := connectCounting(t)
	for range 3 {
		countClasses(t, conn, nil)
	}
	if *roundTrips != 3 {
		t.Errorf("three queries have taken %d round trips", *roundTrips)
	}
	if kept, planned := keptRuns(t, conn, countSQL); kept != 3 || planned != 0 {
		t.Errorf("%d runs had the kept plan, and %d their own", kept, planned)
	}
	var mode string
	if err := conn.QueryRow(t.Context(), "SHOW plan_cache_mode").Scan(&mode); err != nil || mode != "auto" {
		t.Errorf("other statements have plan_cache_mode %q, %v", mode, err)
	}
}

func TestNoStatementIsKeptWhereItsPlanOrSessionMayNotFit(t *testing.T) {
	pooled, _ := connectCounting(t, postgres.ThroughPooler)
	inTransaction, withLongList := connect(t, "BEGIN"), connect(t, "SELECT")
	countClasses(t, pooled, nil)
	countClasses(t, inTransaction, nil)
	countClasses(t, withLongList, make([]uint32, 1000))
	for name, conn := range map[string]*pgx.Conn{"pooler": pooled, "transaction": inTransaction, "list": withLongList} {
		if kept, planned := keptRuns(t, conn, countSQL); kept+planned > 0 {
			t.Errorf("%s: the statement is kept", name)
		}
	}
}

func TestAFailedCatalogQueryCanBeRepeated(t *testing.T) {
	conn := connect(t, "SELECT")
	var n int
	ask := func(divisor int) error {
		return postgres.QueryRow(t.Context(), conn, "SELECT 6 / f($1)", divisor).Scan(&n)
	}
	if err := ask(1); !replication.HasCode(err, "42883") {
		t.Fatalf("got %v, want an undefined function", err)
	}
	if _, err := conn.Exec(t.Context(), "CREATE FUNCTION f(int) RETURNS int RETURN $1"); err != nil {
		t.Fatal(err)
	}
	if err := ask(0); !replication.HasCode(err, "22012") {
		t.Fatalf("got %v, want a division by zero", err)
	}
	if err := ask(2); err != nil || n != 3 {
		t.Errorf("got %d, %v; want 3", n, err)
	}
}

func TestPlansAreMadeAgainAfterASlowQuery(t *testing.T) {
	// The planner calls an immutable function, so its result shows when the plan was made.
	conn := connect(t, `CREATE FUNCTION planned() RETURNS text IMMUTABLE LANGUAGE plpgsql
		AS 'BEGIN RETURN clock_timestamp(); END'`)
	var before, after string
	err := errors.Join(
		postgres.QueryRow(t.Context(), conn, "SELECT planned(), pg_sleep($1)", 0.3).Scan(&before, nil),
		postgres.QueryRow(t.Context(), conn, "SELECT planned(), pg_sleep($1)", 0).Scan(&after, nil))
	if err != nil || before == after {
		t.Errorf("planned at %s, and then at %s; %v", before, after, err)
	}
}

func TestStepsShareRoundTripsAndKeepTheirOrder(t *testing.T) {
	conn, roundTrips := connectCounting(t)
	if _, err := conn.Exec(t.Context(), "CREATE SEQUENCE s"); err != nil {
		t.Fatal(err)
	}
	got := map[string][]int{}
	step := func(name string, queries int) func() error {
		return func() error {
			for range queries {
				var n int
				if err := postgres.QueryRow(t.Context(), conn, "SELECT nextval('s')").Scan(&n); err != nil {
					return err
				}
				got[name] = append(got[name], n)
			}
			return nil
		}
	}
	nested := func() error { return postgres.Together(t.Context(), conn, step("b", 1), step("c", 2)) }
	err := postgres.Together(t.Context(), conn, step("a", 2), nested, step("none", 0), step("d", 1))
	const want = "map[a:[1 5] b:[2] c:[3 6] d:[4]]"
	if err != nil || fmt.Sprint(got) != want || *roundTrips != 2 {
		t.Errorf("got %v in %d round trips, and %v; want %s in 2", got, *roundTrips, err, want)
	}
}

func TestAStepHasOnlyItsOwnErrorTransactionAndTables(t *testing.T) {
	conn, ctx := connect(t, "SELECT"), t.Context()
	var inside, outside string
	var own, foreign []uint32
	show := func(name *string) error { return postgres.QueryRow(ctx, conn, "SHOW application_name").Scan(name) }
	errs := postgres.EachTogether(ctx, conn, func() error {
		return postgres.QueryRow(ctx, conn, "SELECT 1 / 0").Scan(nil)
	}, func() error {
		defer postgres.ReadTogether(conn, []uint32{7}).End()
		err := show(&outside)
		own = postgres.TablesReadTogether(conn)
		return err
	}, func() error {
		foreign = postgres.TablesReadTogether(conn)
		begin := pgx.TxOptions{BeginQuery: "BEGIN; SET LOCAL application_name = inside"}
		return pgx.BeginTxFunc(ctx, conn, begin, func(pgx.Tx) error { return show(&inside) })
	})
	if !replication.HasCode(errs[0], "22012") || errs[1] != nil || errs[2] != nil {
		t.Errorf("errors: %v", errs)
	}
	if inside != "inside" || outside != "walrelay_test" {
		t.Errorf("the setting is %q in the transaction, and %q outside", inside, outside)
	}
	if !slices.Equal(own, []uint32{7}) || foreign != nil {
		t.Errorf("tables read together: %v in their step, and %v in another", own, foreign)
	}
}

func TestALostConnectionFailsEveryLaterQueryOfItsRoundTrip(t *testing.T) {
	conn := connect(t, "SELECT")
	results := postgres.QueryEach(t.Context(), conn,
		"SELECT 1", "SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)", "SELECT 3")
	var n int
	if err := results[0].Scan(&n); err != nil || n != 1 {
		t.Errorf("the first query has %d, %v", n, err)
	}
	if err := results[2].Scan(&n); !replication.HasCode(err, "57P01") {
		t.Errorf("the last query has %v, want the server's reason", err)
	}
	if err := postgres.QueryRow(t.Context(), conn, "SELECT 4").Scan(&n); err == nil || errors.Is(err, pgx.ErrNoRows) {
		t.Errorf("a query on the closed connection has %v", err)
	}
}
