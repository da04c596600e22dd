package snapshot

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestAChunkHasNoMoreThanItNeeds(t *testing.T) {
	s := mustStand(t, 18, `CREATE TABLE t (id int PRIMARY KEY, body text);
		INSERT INTO t SELECT g, repeat('x', 100000) FROM generate_series(1, 8) g;
		CREATE FUNCTION in_time(id int) RETURNS bool LANGUAGE plpgsql AS
		$$ BEGIN IF id > 2 THEN RAISE query_canceled; END IF; RETURN true; END $$`)
	table, keys := s.mustTable("public.t"), [][]string{{"1"}, {"2"}, {"3"}}

	c := s.mustDo(&Order{Kind: OrderKeys, Table: table, Key: table.Key, Keys: keys, Bytes: 150000, rereads: []question{}})
	if c.Rows.Len() != 2 || c.Last {
		t.Errorf("a re-read has %d rows, last %t; want it cut after 2", c.Rows.Len(), c.Last)
	}

	o := &Order{Kind: OrderRange, Table: table, Key: table.Key, Rows: 1, End: true}
	o.Omits = func(*replication.Relation) []int { return []int{0, 1} }
	c = s.mustDo(o)
	if row := c.Rows.Tuple(0, nil); string(row[0].Text) != "1" || row[1].Kind != replication.ValueNull {
		t.Errorf("%d bytes are fetched, want only the key", c.Rows.Bytes())
	}
	if !slices.Equal(c.End, []string{"8"}) {
		t.Errorf("the greatest key is %v", c.End)
	}

	c = s.mustDo(&Order{Kind: OrderRange, Table: table, Key: table.Key, Rows: 8, Where: "in_time(id)"})
	if c.Rows.Len() != 2 || c.Last {
		t.Errorf("after cancelled queries, a chunk has %d rows, last %t; want 2 and more to come", c.Rows.Len(), c.Last)
	}
}

func TestARangeIsReadOnlyWhileItsKeySortsAlike(t *testing.T) {
	s := mustStand(t, 18, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	table, keyOrder := s.mustTable("public.t"), ""
	for _, step := range []struct {
		keyType string
		rows    int
	}{{"int", 1}, {"bigint", 1}, {"text", 0}, {"varchar", 1}, {`text COLLATE "C"`, 0}} {
		s.Exec("ALTER TABLE t ALTER id TYPE " + step.keyType)
		c := s.mustDo(&Order{Kind: OrderRange, Table: table, Key: table.Key, keyOrder: keyOrder})
		if keyOrder = c.keyOrder; c.Rows.Len() != step.rows {
			t.Errorf("%s sorts as %q, and %d rows are read", step.keyType, keyOrder, c.Rows.Len())
		}
	}
}

func TestReadersReturnToTheReplica(t *testing.T) {
	pg := harness.Postgres(t, harness.Dedicated())
	pg.Exec("CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION " + testPublication + " FOR ALL TABLES")
	o := replicaOptions(pg, pg.Standby(nil))
	servers := []replication.Connector{
		o.Connect, replication.NewConnector(pg.Server.Database("postgres"), "walrelay_test"), o.Replica,
	}
	var at atomic.Int32
	o.Replica = func(ctx context.Context, changes ...replication.ConnOption) (*pgx.Conn, error) {
		return servers[at.Load()](ctx, changes...)
	}
	o.OnWait = func(err error) {
		if errors.Is(err, errPromoted) {
			at.Store(1)
		} else if isUnfitServer(err) {
			at.Store(2)
		}
	}

	// A transaction of another database must not make the rows look older than their table.
	other, err := servers[1](t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = other.Close(t.Context()) }()
	if _, err := other.Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()"); err != nil {
		t.Fatal(err)
	}
	pg.Exec("INSERT INTO t VALUES (1)")

	s := &stand{t: t, PG: pg, readers: NewReaders(t.Context(), o)}
	defer s.readers.Close()
	c := s.mustDo(&Order{Kind: OrderRange, Table: s.mustTable("public.t"), Key: []string{"id"}, Xmin: true, asksXmin: true})
	if c.Rows.Len() != 1 || c.own.Xmin > c.Xmins[0] || c.rowXmin() <= c.Xmins[0] {
		t.Errorf("rows of %v under %s have the xmin %s", c.Xmins, c.own, c.rowXmin())
	}
}
