package outbox

import (
	"errors"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

func (s *stand) clean(t Table, o CleanOptions) (Cleaned, error) {
	if o.CheckTimeout == 0 {
		o.CheckTimeout = 20 * time.Second // a busy machine can exceed the default
	}
	return s.cleaner().clean(s.t.Context(), t, o)
}

func (s *stand) cleaner() *cleaner {
	c := &cleaner{primary: replication.NewConnector(s.dsn, "walrelay_test")}
	s.t.Cleanup(func() { closeQuietly(s.t.Context(), c.conn) })
	return c
}

func TestOneTablesErrorLeavesTheNextToBeCleaned(t *testing.T) {
	for name, fault := range map[string]string{
		"error": "RAISE 'no'", "lost connection": "PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60)",
	} {
		t.Run(name, func(t *testing.T) {
			s := newStand(t, schema+`; UPDATE outbox SET published_at = now() WHERE id > 1; CREATE TABLE faulty AS TABLE outbox;
				CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN `+fault+`; END$$;
				CREATE TRIGGER fail BEFORE DELETE ON faulty FOR EACH ROW EXECUTE FUNCTION fail()`)
			session, o, next := s.cleaner(), CleanOptions{Batch: 100}, byPublishedAt(s, connector.AfterMark)
			faulty := next
			faulty.Name, faulty.OID = "faulty", s.oid("faulty")
			if c, err := session.clean(t.Context(), faulty, o); err == nil || c.Deleted != 0 {
				t.Fatalf("%+v, %v; want an error", c, err)
			}
			if c, err := session.clean(t.Context(), next, o); err != nil || c.Deleted != 9 {
				t.Errorf("%+v, %v; want 9 deleted rows", c, err)
			}
		})
	}
}

func TestWhichRowsAreCleaned(t *testing.T) {
	for name, tt := range map[string]struct {
		table Table
		want  string
	}{
		"published_at": {Table{Mark: "published_at", Published: markTime, Pending: `"published_at" IS NULL`, Created: "created_at"},
			`NOT ("published_at" IS NULL) AND "published_at" <= pg_catalog.now() - pg_catalog.make_interval(secs => 3600.000000)`},
		"status": {Table{Mark: "status", Pending: `"status" IS DISTINCT FROM 1`, Created: "Created"},
			`NOT ("status" IS DISTINCT FROM 1) AND "Created" <= pg_catalog.now() - pg_catalog.make_interval(secs => 3600.000000)`},
	} {
		if got, err := tt.table.cleanable(time.Hour); err != nil || got != tt.want {
			t.Errorf("%s: %s, %v; want %s", name, got, err, tt.want)
		}
	}
	var refusal *checkpoint.Refusal
	for _, table := range []Table{{Created: "created_at"}, {Mark: "status", Pending: "true"}} {
		if _, err := table.cleanable(time.Hour); !errors.As(err, &refusal) {
			t.Errorf("%+v: error %v, want a refusal", table, err)
		}
	}
	table := Table{Mark: "status", Pending: "x"}
	if got, err := table.cleanable(0); err != nil || got != "NOT (x)" {
		t.Errorf("of any age: %s, %v", got, err)
	}
}

func TestAGrantOnThePartitionedTableIsEnoughToClean(t *testing.T) {
	s := newStand(t, `CREATE TABLE outbox (id int PRIMARY KEY, published_at timestamptz) PARTITION BY RANGE (id);
		CREATE TABLE early PARTITION OF outbox FOR VALUES FROM (0) TO (20) PARTITION BY HASH (id);
		CREATE TABLE even PARTITION OF early FOR VALUES WITH (MODULUS 2, REMAINDER 0);
		CREATE TABLE odd PARTITION OF early FOR VALUES WITH (MODULUS 2, REMAINDER 1);
		CREATE SCHEMA private; CREATE TABLE private.rest PARTITION OF outbox DEFAULT;
		INSERT INTO outbox SELECT g, CASE WHEN g % 10 > 0 THEN now() END FROM generate_series(1, 40) g`)
	role := "walrelay_cleaner_" + strings.ToLower(s.Name)
	s.Exec("CREATE ROLE " + role + " LOGIN PASSWORD 'x'")
	t.Cleanup(func() { s.Exec("DROP OWNED BY " + role + "; DROP ROLE " + role) })
	dsn, err := url.Parse(s.dsn)
	if err != nil {
		t.Fatal(err)
	}
	dsn.User = url.UserPassword(role, "x")
	s.dsn = dsn.String()

	grant := `GRANT SELECT, DELETE ON "public"."outbox" TO "` + role + `"`
	if _, err := s.clean(byPublishedAt(s, connector.AfterMark), CleanOptions{Batch: 3}); err == nil || !strings.Contains(err.Error(), grant) {
		t.Fatalf("error %v, want %s", err, grant)
	}
	s.Exec(grant)
	if c, err := s.clean(byPublishedAt(s, connector.AfterMark), CleanOptions{Batch: 3}); err != nil || c.Deleted != 36 {
		t.Errorf("%+v, %v; want 36 deleted rows", c, err)
	}
	if got := s.Value("SELECT string_agg(id::text, ',' ORDER BY id) FROM outbox"); got != "10,20,30,40" {
		t.Errorf("left: %s, want the pending rows", got)
	}
}

// A locked row is left for the next run. The rest of the table is cleaned.
func TestCleaningLeavesWhatIsLocked(t *testing.T) {
	s := newStand(t, schema+`; ALTER TABLE outbox ADD COLUMN filler text;
		UPDATE outbox SET published_at = now() - interval '1 day' WHERE id > 1;
		INSERT INTO outbox (id, published_at, filler) SELECT g, now() - interval '1 day', repeat(md5(g::text), 60) FROM generate_series(11, 6000) g`)
	app := s.connect()
	if _, err := app.Exec(t.Context(), "BEGIN; SELECT FROM outbox WHERE id = 2 FOR UPDATE"); err != nil {
		t.Fatal(err)
	}
	c, err := s.clean(byPublishedAt(s, connector.AfterMark), CleanOptions{OlderThan: time.Hour, Batch: 1000})
	if err != nil || len(c.Left) != 1 || !strings.Contains(c.Left[0], "locked") || c.Deleted == 0 {
		t.Fatalf("%+v, %v; want that some are locked, and some deleted", c, err)
	}
	if _, err := app.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	first := c.Deleted
	c, err = s.clean(byPublishedAt(s, connector.AfterMark), CleanOptions{OlderThan: time.Hour, Batch: 1000})
	if err != nil || len(c.Left) != 0 || first+c.Deleted != 5999 {
		t.Errorf("%+v, %v; want the rest of 5999, %d are deleted already", c, err, first)
	}
	if got := s.Value("SELECT string_agg(id::text, ',') FROM outbox"); got != "1" {
		t.Errorf("left: %s, want the row that is not published", got)
	}
}

func TestCleaningKeepsPartitionsThatOthersNeed(t *testing.T) {
	s := newStand(t, `CREATE TABLE outbox (event_id int, published_at timestamptz, created_at date, PRIMARY KEY (event_id, created_at)) PARTITION BY RANGE (created_at);
		CREATE TABLE "O 1" PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO ('2020-02-01');
		CREATE TABLE o2 PARTITION OF outbox FOR VALUES FROM ('2020-02-01') TO ('2020-03-01');
		CREATE TABLE o3 PARTITION OF outbox FOR VALUES FROM ('2020-03-01') TO (MAXVALUE);
		CREATE VIEW seen AS SELECT * FROM o2;
		INSERT INTO outbox SELECT g, '2020-06-01', date '2020-01-15' + 31 * (g % 3) FROM generate_series(0, 8) g`)
	c, err := s.clean(byPublishedAt(s, connector.AfterMark), CleanOptions{OlderThan: time.Hour, Batch: 2, DropPartitions: true})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(c.Dropped, []string{`public."O 1"`}) || c.Deleted != 6 || len(c.Left) != 2 || !strings.Contains(c.Left[0], "public.o2: something depends on it") || !strings.Contains(c.Left[1], "public.o3: it is not a time range") {
		t.Errorf("%+v", c)
	}
}

// byMonth is an outbox with two expired partitions of one published row each.
const byMonth = `CREATE TABLE outbox (event_id int, published_at timestamptz, created_at date) PARTITION BY RANGE (created_at);
	CREATE TABLE o1 PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO ('2020-02-01');
	CREATE TABLE o2 PARTITION OF outbox FOR VALUES FROM ('2020-02-01') TO ('2020-03-01');
	INSERT INTO outbox VALUES (1, '2020-06-01', '2020-01-15'), (2, '2020-06-01', '2020-02-15')`

var dropAll = CleanOptions{OlderThan: time.Hour, Batch: 1000, DropPartitions: true}

// Checking a partition that is kept neither blocks others nor waits for writers.
func TestCleaningLooksAtAPartitionWithoutALock(t *testing.T) {
	s := newStand(t, byMonth+"; DROP TABLE o2; INSERT INTO outbox VALUES (3, NULL, '2020-01-16')")
	app := s.connect()
	if _, err := app.Exec(t.Context(), "BEGIN; UPDATE o1 SET event_id = 4 WHERE event_id = 3"); err != nil {
		t.Fatal(err)
	}
	c, err := s.clean(byPublishedAt(s, connector.AfterMark), dropAll)
	if err != nil || c.Deleted != 1 || len(c.Left) != 1 || !strings.Contains(c.Left[0], "public.o1: it holds rows that are not published") {
		t.Errorf("%+v, %v; want that o1 holds an unpublished row", c, err)
	}
}

// A row written after the check but before writers were locked out is detected.
func TestCleaningDetectsARowInsertedAfterItsCheck(t *testing.T) {
	s := newStand(t, byMonth)
	app := s.connect()
	if _, err := app.Exec(t.Context(), "BEGIN; INSERT INTO outbox VALUES (3, NULL, '2020-01-16')"); err != nil {
		t.Fatal(err)
	}
	type result struct {
		Cleaned
		err error
	}
	done := make(chan result, 1)
	go func() {
		c, err := s.clean(byPublishedAt(s, connector.AfterMark), dropAll)
		done <- result{c, err}
	}()
	s.WaitValue("1", "SELECT count(*) FROM pg_locks WHERE relation = 'o1'::regclass AND mode = 'ShareRowExclusiveLock' AND NOT granted")
	if _, err := app.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	c := <-done
	if c.err != nil || !slices.Equal(c.Dropped, []string{"public.o2"}) || len(c.Left) != 1 || !strings.Contains(c.Left[0], "public.o1: it holds rows that are not published") {
		t.Errorf("%+v; want that o1 holds an unpublished row", c)
	}
	if got := s.Value("SELECT string_agg(event_id::text, ',') FROM outbox"); got != "3" {
		t.Errorf("left: %s, want the row that is not published", got)
	}
}

// A partition whose final check is slow does not block writers. It is cleaned row by row, and the others are
// dropped. An index on unpublished rows makes the check fast.
func TestCleaningKeepsAPartitionThatTakesTooLong(t *testing.T) {
	s := newStand(t, byMonth+`; CREATE FUNCTION slow(id int) RETURNS bool LANGUAGE sql AS $$
		SELECT true FROM pg_sleep(CASE WHEN id = 1 AND current_setting('statement_timeout') = '900ms' THEN 60 END) $$`)
	o, table := dropAll, byPublishedAt(s, connector.AfterMark)
	o.CheckTimeout = 900 * time.Millisecond
	table.Pending += " = public.slow(event_id)" // the same rows, but the final check of o1 never finishes in time
	c, err := s.clean(table, o)
	if err != nil || len(c.Dropped) > 1 || len(c.Left) == 0 || !strings.Contains(c.Left[0], "public.o1: the check for unpublished rows") || !strings.Contains(c.Left[0], `CREATE INDEX ON "public"."outbox" ("published_at") WHERE "published_at" IS NULL`) || c.Deleted < 1 {
		t.Errorf("%+v, %v; want that the look at o1 takes too long, and its rows to be deleted", c, err)
	}
}

// A slow trigger on one partition does not stop the cleaning of the others.
func TestCleaningContinuesAfterASlowPartition(t *testing.T) {
	s := newStand(t, byMonth+`; CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION USING ERRCODE = ''57014''; END';
		CREATE TRIGGER slow BEFORE DELETE ON o1 FOR EACH ROW EXECUTE FUNCTION slow()`)
	c, err := s.clean(byPublishedAt(s, connector.AfterMark), CleanOptions{OlderThan: time.Hour, Batch: 1000})
	if err != nil || c.Deleted != 1 || len(c.Left) != 1 || !strings.Contains(c.Left[0], "public.o1: deleting up to 1000 of its rows took longer than 30s") {
		t.Errorf("%+v, %v; want that o1 takes too long, and the row of o2 to be deleted", c, err)
	}
}

// Between the check and the lock, a partition may have become a table that is kept.
func TestCleaningDropsNothingThatIsNoPartitionAnyMore(t *testing.T) {
	s := newStand(t, byMonth+"; ALTER TABLE outbox DETACH PARTITION o1")
	d := dropRule{condition: "true", table: byPublishedAt(s, connector.AfterMark), checkTimeout: time.Minute}
	for _, name := range []string{"o1", "o2"} {
		l := leaf{oid: s.oid("o1"), name: name} // o2 is another one by now
		if dropped, why, err := l.tryDrop(t.Context(), s.connect(), d); dropped || err != nil || why != "it was detached or renamed concurrently" {
			t.Errorf("%s: dropped %v, %s, %v", name, dropped, why, err)
		}
	}
}
