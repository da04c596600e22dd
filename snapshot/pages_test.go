package snapshot

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

// readPages reads the table t in physical order, and runs a statement after the first row. It counts the reads by key.
func (s *stand) readPages(where, meanwhile string) (reads map[string]int, total int) {
	s.t.Helper()
	m := NewMerger(Options{ChunkRows: 50, ChunkBytes: 1 << 20, Readers: 1, Order: orderPhysical}, 0)
	table := s.mustTable("public.t")
	table.Where = where
	m.Add(table, checkpoint.TableProgress{State: checkpoint.TablePending})
	reads = map[string]int{}
	for m.Active() {
		c := s.do(m.Order(time.Now()))
		m.Reached(c.LSN)
		if err := m.Arrived(c, time.Now()); err != nil {
			s.t.Fatal(err)
		}
		for row, ok := m.Next(); ok; row, ok = m.Next() {
			reads[string(row.Tuple[0].Text)]++
			if total++; total == 1 {
				s.Exec(meanwhile)
			}
		}
	}
	return reads, total
}

func TestAConditionOnPagesMayNameTheSchema(t *testing.T) {
	s := mustStand(t, 18, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 100)")
	if _, total := s.readPages("public.t.id > 10", "SELECT"); total != 90 {
		t.Errorf("%d reads, want 90", total)
	}
}

// GRANT ON ALL TABLES does not cover a later partition.
func TestANewPartitionWithoutAGrantRepeatsNoRow(t *testing.T) {
	for _, major := range []int{14, 18} {
		s := mustStand(t, major, `CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id);
CREATE TABLE old PARTITION OF t FOR VALUES FROM (1) TO (501); INSERT INTO t SELECT generate_series(1, 500)`)
		s.Exec("GRANT SELECT ON ALL TABLES IN SCHEMA public TO pg_monitor")
		s.readers = s.mustReaders(s.DSN()+"&role=pg_monitor", 1)
		reads, total := s.readPages("",
			"CREATE TABLE new PARTITION OF t DEFAULT; INSERT INTO t SELECT generate_series(501, 999)")
		if len(reads) != 999 || total != 999 {
			t.Errorf("PostgreSQL %d: %d reads of %d keys, want each of 999 once", major, total, len(reads))
		}
	}
}

func TestPagesOfPartitionsAreReadAndARewrittenOneAgain(t *testing.T) {
	for _, major := range []int{14, 18} {
		s := mustStand(t, major, `CREATE TABLE t (id int PRIMARY KEY, note text) PARTITION BY RANGE (id);
CREATE TABLE empty PARTITION OF t FOR VALUES FROM (-9) TO (0);
CREATE TABLE "Low" PARTITION OF t FOR VALUES FROM (0) TO (500);
CREATE TABLE high (note text, id int NOT NULL); ALTER TABLE t ATTACH PARTITION high DEFAULT;
INSERT INTO t SELECT g, repeat('x', 200) FROM generate_series(1000, 1, -1) g`)
		reads, total := s.readPages("t.id <> 7", `CLUSTER "Low" USING "Low_pkey"`)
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

// In physical order, each skipped insert or update causes another read of its row, even outside of snapshot.rows.
func TestATableWhoseUpdatesAreSkippedIsReadByKey(t *testing.T) {
	all, first := []replication.Op{replication.OpUpdate}, func(Table) string { return "n > 10" }
	listed, unlisted := func(Table) bool { return true }, func(Table) bool { return false }
	for name, c := range map[string]struct {
		o     Options
		pages bool
	}{
		"skip":                     {Options{Order: orderAuto, Skip: all}, false},
		"skipped inserts":          {Options{Order: orderAuto, Skip: []replication.Op{replication.OpCreate}}, false},
		"skip-unchanged":           {Options{Order: orderAuto, MaySkip: listed}, false},
		"of another table":         {Options{Order: orderAuto, MaySkip: unlisted, FirstRows: first}, true},
		"asked for":                {Options{Order: orderPhysical, Skip: all, MaySkip: listed}, true},
		"skip, rows":               {Options{Order: orderPhysical, Skip: all, FirstRows: first}, false},
		"skip-unchanged, and rows": {Options{Order: orderPhysical, MaySkip: listed, FirstRows: first}, false},
	} {
		c.o.Readers = 1
		m := NewMerger(c.o, 0)
		m.Add(Table{OID: 1, Key: []string{"id"}}, checkpoint.TableProgress{State: checkpoint.TablePending})
		if got := m.Order(time.Now()).order != ""; got != c.pages {
			t.Errorf("%s: the plan may choose pages: %t, want %t", name, got, c.pages)
		}
	}
}

// A skipped update may move its row beyond the pages that the first chunk of a replacement has counted.
func TestASkippedUpdateBeforeTheTruncateLosesNoRow(t *testing.T) {
	rel := &replication.Relation{OID: 1, Columns: []replication.Column{{Name: "id", Identity: true}}}
	now, file := time.Unix(1000, 0), checkpoint.PageRange{Leaf: 1, File: 1, To: 1 << itemBits}
	m := NewMerger(Options{Readers: 1, Order: orderPhysical, Skips: func(*replication.Change) bool { return true }}, 100)
	m.Add(Table{OID: 1, Key: []string{"id"}},
		checkpoint.TableProgress{State: checkpoint.TablePending, Request: &checkpoint.Request{Replace: true}})
	arrive := func(o *Order, pages checkpoint.PageRange) {
		c := &Chunk{Order: o, Shape: Shape{Relation: rel, Key: []int{0}}, Snapshot: MVCC{Xmin: 10, Xmax: 10}, LSN: 100,
			Pages: &pages, Last: true}
		if err := m.Arrived(c, now); err != nil {
			t.Fatal(err)
		}
	}
	arrive(m.Order(now), checkpoint.PageRange{})
	opening := m.Order(now)
	m.Begin(10, 100)
	m.Change(&replication.Change{Op: replication.OpUpdate, Relation: rel,
		New: replication.Tuple{{Kind: replication.ValueText, Text: []byte("7")}}})
	m.Reached(200)
	arrive(opening, file)
	if row, ok := m.Next(); !ok || !row.Truncate {
		t.Fatalf("row %+v, want the truncate", row)
	}
	m.Next()
	if p, _ := m.Known(1); len(p.Again) == 0 && p.Pages[0] == file {
		t.Error("the row is not re-read, and the pages are not counted again")
	}
}

// Another order would send the delivered rows again.
func TestAResumedReadKeepsItsOrder(t *testing.T) {
	skip, first := []replication.Op{replication.OpUpdate}, func(Table) string { return "n > 10" }
	left := []checkpoint.PageRange{{Leaf: 1, File: 1, From: 5, To: 1 << itemBits}}
	for name, c := range map[string]struct {
		o     Options
		rows  int64
		left  []checkpoint.PageRange
		pages bool
	}{
		"key is asked for":      {Options{Order: "key"}, 4, left, true},
		"no row was sent":       {Options{Order: "key"}, 0, left, false},
		"auto, skip":            {Options{Order: orderAuto, Skip: skip}, 4, left, true},
		"skip, and a condition": {Options{Order: orderPhysical, Skip: skip, FirstRows: first}, 4, left, false},
		"physical is asked for": {Options{Order: orderPhysical}, 4, nil, false},
	} {
		c.o.Readers = 1
		m := NewMerger(c.o, 0)
		m.Add(Table{OID: 1, Key: []string{"id"}}, checkpoint.TableProgress{
			State: checkpoint.TableReading, Key: []string{"id"}, Ranges: []checkpoint.Range{{}}, Pages: c.left, Rows: c.rows,
		})
		o := m.Order(time.Now())
		if got := o.Pages != nil && *o.Pages == left[0]; o.Kind != OrderRange || got != c.pages {
			t.Errorf("%s: order of kind %v continues the pages: %t, want %t", name, o.Kind, got, c.pages)
		}
	}
}
