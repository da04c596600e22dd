package snapshot

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
)

// pin pins all keys of a table, three for a chunk.
func (s *stand) pin(t Table) *Chunk {
	for c := (&Chunk{}); ; {
		c = s.mustDo(&Order{Kind: OrderRange, Table: t, Key: t.Key, Rows: 3, pins: true, pinning: c.pinning})
		if c.pinning == nil {
			return c
		}
	}
}

// pinnedRows reads the rest of a range after c, in chunks of two rows.
func (s *stand) pinnedRows(c *Chunk) (rows []string, failure string) {
	var after []string
	for !c.Last && c.pinFailure == "" {
		t := c.Order.Table
		c = s.mustDo(&Order{Kind: OrderRange, Table: t, Key: t.Key, After: after, Rows: 2, Xmin: true, pinned: c.pinned})
		if n := c.Rows.Len(); n > 0 {
			rows, after = append(rows, text(c)...), keyOf(c, n-1)
		}
	}
	return rows, c.pinFailure
}

func TestAPinnedRangeHasTheCurrentRowsOfItsKeys(t *testing.T) {
	s := mustStand(t, 18, `CREATE TYPE e AS ENUM ('a', 'b');
		CREATE TABLE t (tenant e, id numeric, v int, PRIMARY KEY (tenant, id)) PARTITION BY LIST (tenant);
		CREATE TABLE tb PARTITION OF t FOR VALUES IN ('b'); CREATE TABLE ta PARTITION OF t DEFAULT;
		INSERT INTO t SELECT n, g, 0 FROM unnest('{a,b}'::e[]) n, generate_series(1, 4) g`)
	s.Exec("ALTER PUBLICATION " + testPublication + " SET (publish_via_partition_root)")
	table := s.mustTable("public.t")
	c := s.pin(table)
	s.Exec("INSERT INTO t VALUES ('a', 5.5); DELETE FROM t WHERE id < 4; UPDATE t SET v = 1")
	if rows, failure := s.pinnedRows(c); !slices.Equal(rows, []string{"(a,4,1)", "(b,4,1)"}) {
		t.Errorf("rows %v, failure %q", rows, failure)
	}
	if n := s.readers.keyFiles.Load(); n != 0 {
		t.Errorf("%d bytes of keys are left", n)
	}
	for ddl, want := range map[string]string{
		"ALTER TABLE t ALTER id TYPE numeric(5, 0)": errAltered.Error(),
		"ALTER TABLE t ADD note text":               "",
		"ALTER TYPE e RENAME VALUE 'a' TO 'c'":      "the query failed with SQLSTATE 22P02",
	} {
		c = s.pin(table)
		s.Exec(ddl)
		if _, failure := s.pinnedRows(c); failure != want {
			t.Errorf("%s: failure %q", ddl, failure)
		}
	}
}

func TestARangeContinuesIfItsKeysFindNoRoom(t *testing.T) {
	s := mustStand(t, 18, `CREATE TABLE t (id text PRIMARY KEY);
		INSERT INTO t SELECT md5(g::text) FROM generate_series(1, 10000) g`)
	table, dir := s.mustTable("public.t"), t.TempDir()
	expect := func(failure string) {
		t.Helper()
		c := s.pin(table)
		if c.Last || !strings.Contains(c.pinFailure, failure) || (c.pinned != nil) != (failure == "") {
			t.Errorf("last %t, failure %q; want %q", c.Last, c.pinFailure, failure)
		}
	}
	s.readers.keyFiles.Add(maxKeyFiles)
	expect(errKeyFilesFull.Error())
	s.readers.keyFiles.Add(-maxKeyFiles)
	t.Setenv("TMPDIR", filepath.Join(dir, "missing"))
	expect("create a temporary file")
	t.Setenv("TMPDIR", dir)
	expect("")
}

func TestAReadThatIsOutgrownAndCannotBePinnedSaysSo(t *testing.T) {
	d := newDocs(t, Options{})
	var stall string
	attempts := 0
	for i := range 55 {
		for range 5 {
			d.stream(replication.OpCreate, "", "new"+d.xid.String()+" a b")
		}
		row := strconv.Itoa(i) + " a b"
		c := d.read(row)
		if c.Last = false; c.Order.pins {
			attempts++
			c.Rows, c.pinFailure, row = Rows{}, "no room", ""
		}
		d.arrive(c)
		d.wantRows(row, false)
		d.now = d.now.Add(time.Second)
		_, stall = d.Outlook(1, d.now)
	}
	if !strings.Contains(stall, "cannot be listed (no room)") || attempts != 4 {
		t.Errorf("%d attempts; stall %q", attempts, stall)
	}
}

func TestSlowKeysArePinnedInSeveralTransactions(t *testing.T) {
	s := mustStand(t, 18, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 5)")
	table := s.mustTable("public.t")
	table.Where = "id > 1 OR pg_sleep(0.25) IS NOT NULL"
	c := s.pin(table)
	orders := s.id
	if rows, _ := s.pinnedRows(c); orders != 2 || strings.Join(rows, "") != "(1)(2)(3)(4)(5)" {
		t.Errorf("%d orders have pinned %v", orders, rows)
	}
}

func TestOnlyInsertsWithinARangePinIt(t *testing.T) {
	for end, want := range map[string]bool{"5": false, "500": true} {
		d := newDocs(t, Options{})
		d.rel.Columns[0].TypeOID = pgtype.Int4OID
		for _, row := range []string{"1 a b", "2 a b"} {
			c := d.read(row)
			c.Last, c.End = false, []string{end}
			d.arrive(c)
			d.wantRows(row, false)
		}
		for range 20 {
			d.stream(replication.OpCreate, "", d.xid.String()+" a b")
		}
		if got := d.read().Order.pins; got != want {
			t.Errorf("a range up to %s is pinned: %t", end, got)
		}
	}
}
