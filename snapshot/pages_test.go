package snapshot

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestPagesOfPartitionsAreReadAndARewrittenOneAgain(t *testing.T) {
	for _, major := range []int{14, 18} {
		s := mustStand(t, major, `CREATE TABLE t (id int PRIMARY KEY, note text) PARTITION BY RANGE (id);
CREATE TABLE empty PARTITION OF t FOR VALUES FROM (-9) TO (0);
CREATE TABLE "Low" PARTITION OF t FOR VALUES FROM (0) TO (500);
CREATE TABLE high (note text, id int NOT NULL); ALTER TABLE t ATTACH PARTITION high DEFAULT;
INSERT INTO t SELECT g, repeat('x', 200) FROM generate_series(1000, 1, -1) g`)
		m := NewMerger(Options{ChunkRows: 50, ChunkBytes: 1 << 20, Readers: 1, Order: orderPhysical}, 0)
		table := s.mustTable("public.t")
		table.Where = "t.id <> 7"
		m.Add(table, checkpoint.TableProgress{State: checkpoint.TablePending})
		reads, total := map[string]int{}, 0
		for m.Active() {
			c := s.do(m.Order(time.Now()))
			m.Reached(c.LSN)
			if err := m.Arrived(c, time.Now()); err != nil {
				t.Fatal(err)
			}
			for row, ok := m.Next(); ok; row, ok = m.Next() {
				reads[string(row.Tuple[0].Text)]++
				if total++; total == 1 {
					s.Exec(`CLUSTER "Low" USING "Low_pkey"`)
				}
			}
		}
		if len(reads) != 999 || total != 999+50 || reads["499"] != 2 {
			t.Errorf("PostgreSQL %d: %d reads of %d keys; want 999 keys, and the first chunk twice", major, total, len(reads))
		}
	}
}

func TestAPlanChoosesPagesOnlyIfTheStreamHasEveryUpdate(t *testing.T) {
	s := mustStand(t, 18, "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE p PARTITION OF t DEFAULT")
	byPages := func(order string) bool {
		c := s.do(&Order{Kind: OrderPlan, Table: s.mustTable("public.t"), order: order})
		if c.Err != nil {
			t.Fatal(c.Err)
		}
		return c.Pages != nil
	}
	if !byPages(orderPhysical) || byPages(orderAuto) {
		t.Error("a small table must be read by pages if asked, and only then")
	}
	if s.Exec("ALTER TABLE p SET UNLOGGED"); byPages(orderPhysical) {
		t.Error("a table with an unlogged partition is read by pages")
	}
	s.Exec("ALTER TABLE p SET LOGGED; ALTER PUBLICATION " + testPublication + " SET (publish = 'insert')")
	if byPages(orderPhysical) {
		t.Error("a table whose updates are not published is read by pages")
	}
}

func TestAutoReadsByKeyIfAConditionNeedsFewPages(t *testing.T) {
	pg := harness.Postgres(t, harness.Dedicated(), harness.Setting("shared_buffers", "2MB"))
	pg.Exec(`CREATE TABLE t AS SELECT md5(g::text) AS id, g AS n FROM generate_series(1, 30000) g;
		ALTER TABLE t ADD PRIMARY KEY (id); ANALYZE t; CREATE PUBLICATION ` + testPublication + " FOR ALL TABLES")
	s := &stand{t: t, PG: pg}
	s.readers = s.mustReaders(pg.DSN(), 1)
	for where, want := range map[string]bool{"": true, "n % 2 = 0": true, "id > '1'": true, "id < '001'": false} {
		c := s.mustDo(&Order{Kind: OrderPlan, Table: s.mustTable("public.t"), Where: where, order: orderAuto})
		if got := c.Pages != nil; got != want {
			t.Errorf("where %q: by pages %t, want %t", where, got, want)
		}
	}
}
