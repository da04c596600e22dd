package pastwal

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// write interleaves the transactions of three sessions. Each has tables of its own, so none waits for a lock.
func write(t *testing.T, pg *harness.PG, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	var sessions [3]struct {
		conn  *pgconn.PgConn
		depth int // 0 outside a transaction, otherwise 1 more than its savepoints
	}
	defer func() {
		for _, s := range sessions {
			if s.conn != nil {
				must(t, s.conn.Close(t.Context())) // rolls back
			}
		}
	}()
	for step := range 400 {
		n := r.IntN(len(sessions))
		s := &sessions[n]
		if s.conn == nil {
			var err error
			s.conn, err = pgconn.Connect(t.Context(), pg.DSN())
			must(t, err)
		}
		rows := fmt.Sprintf("SELECT %d + i, 'v' FROM generate_series(1, %d) i", step*1000, []int{1, 3, 500}[r.IntN(3)])
		var sql string
		switch k := r.IntN(24); {
		case s.depth == 0 && k < 2:
			sql = "SELECT pg_logical_emit_message(false, 'loose', 'x')"
		case s.depth == 0 && k < 8:
			sql = "INSERT INTO shared " + rows
		case s.depth == 0:
			sql, s.depth = "BEGIN", 1
		case k < 3:
			sql, s.depth = "COMMIT", 0
		case k == 3:
			sql, s.depth = "ROLLBACK", 0
		case k < 7:
			sql, s.depth = "SAVEPOINT s", s.depth+1
		case k < 10 && s.depth > 1:
			sql, s.depth = []string{"RELEASE s", "ROLLBACK TO s; RELEASE s"}[min(k-7, 1)], s.depth-1
		case k < 15:
			sql = "INSERT INTO " + []string{"own#", "shared", "parted", "unpublished", "unpublished"}[r.IntN(5)] + " (id, v) " + rows
		case k < 17:
			sql = "INSERT INTO unpublished " + rows
		case k == 17:
			sql = "UPDATE own# SET v = v || 'u' WHERE id % 5 = 0; DELETE FROM own# WHERE id % 7 = 0"
		case k == 18:
			sql = fmt.Sprintf("ALTER TABLE own# ADD c%d mood DEFAULT 'good'", step)
		case k == 19:
			sql = "TRUNCATE own#"
		case k == 20:
			sql = "SELECT pg_logical_emit_message(true, 'bound', 'y')"
		default:
			sql = fmt.Sprintf("INSERT INTO own# (id, v) SELECT %d, string_agg(md5(i::text), '') FROM generate_series(1, 3000) i", step*1000)
		}
		_, err := s.conn.Exec(t.Context(), strings.ReplaceAll(sql, "#", fmt.Sprint(n))).ReadAll()
		must(t, err)
	}
}

// read returns the events from a copy of the slot. Like a connector, it confirms what it has, and starts a new stream
// if one ends on purpose.
func read(t *testing.T, pg *harness.PG, slot string, spool int64, reader *CatchUp) (events []string, restarts int) {
	ctx, cancel := context.WithTimeout(t.Context(), harness.DefaultTimeout)
	defer cancel()
	pg.Exec(`SELECT pg_copy_logical_replication_slot($1, $2)`, pg.Name, slot)
	config := func() (*pgconn.Config, error) { return replication.WalsenderConfig(pg.DSN(), "test") }
	server, err := replication.NewConnector(pg.DSN(), "test")(ctx)
	must(t, err)
	defer server.Close(ctx)
	var at checkpoint.LSN
	for whole := false; ; restarts++ {
		cfg, err := config()
		must(t, err)
		cfg.RuntimeParams["logical_decoding_work_mem"] = "64kB"
		s, err := replication.Open(ctx, cfg)
		must(t, err)
		o := replication.StreamOptions{Slot: slot, Publications: []string{"The Tables"}, From: at, SpoolLimit: spool}
		if whole {
			o.SpoolLimit = 0
		}
		if reader != nil {
			o.Backlog = reader.Backlog(Source{
				Stream: s, Config: config, Server: server, Slot: slot, Publications: o.Publications, Tables: 5,
			})
		}
		must(t, s.Start(ctx, o))
		last, began := false, len(events)
		for err == nil {
			var ev *replication.Event
			if ev, err = s.Next(ctx); err != nil {
				break
			}
			switch c := ev.Change; {
			case ev.Kind == replication.KindProgress:
				at = max(at, ev.LSN)
				continue
			case ev.Kind == replication.KindChange:
				if c.Txn == nil {
					at = c.LSN
				}
				last = c.Message.Prefix == "last"
				events = append(events, fmt.Sprintf("%d %s %c %v %q %q %v", c.Seq, c.LSN, c.Op, c.Relation, c.Old, c.New, c.Message))
				continue
			case ev.Kind == replication.KindCommit:
				at = ev.LSN
			}
			events = append(events, fmt.Sprint(ev.Kind, *ev.Txn))
			if last {
				s.Abort()
				return events, restarts
			}
			if whole && ev.Kind == replication.KindCommit && len(events) > began+400 {
				err = ErrPassEnded // it has probably passed the large transaction
			}
		}
		if whole = errors.Is(err, replication.ErrStreamed); !whole && !errors.Is(err, ErrPassEnded) {
			t.Fatalf("%s, after %d events and %d restarts, at %s: %v", slot, len(events), restarts, at, err)
		}
		s.Confirm(at)
		must(t, s.Close(ctx))
	}
}

// Streamed transactions and ranges read through SQL must give exactly what a plain stream gives.
//
//test:slow
func TestEveryWayOfReadingGivesTheSameEvents(t *testing.T) {
	for _, major := range []int{14, 18} {
		t.Run(fmt.Sprint(major), func(t *testing.T) {
			pg := harness.Postgres(t, harness.Major(major))
			pg.Exec(`CREATE TYPE mood AS ENUM ('good'); CREATE TABLE shared (id int PRIMARY KEY, v text);
CREATE TABLE own0 (LIKE shared INCLUDING ALL); CREATE TABLE own1 (LIKE shared INCLUDING ALL);
CREATE TABLE own2 (LIKE shared INCLUDING ALL); ALTER TABLE own2 REPLICA IDENTITY FULL; CREATE TABLE unpublished (LIKE shared);
CREATE TABLE parted (LIKE shared INCLUDING ALL) PARTITION BY HASH (id);
CREATE TABLE p0 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE p1 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE PUBLICATION "The Tables" FOR TABLE shared, own0, own1, own2, parted WITH (publish_via_partition_root)`)
			pg.Exec(`SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, pg.Name)
			seed := uint64(major)
			if text := os.Getenv("WALRELAY_TEST_SEED"); text != "" {
				_, err := fmt.Sscan(text, &seed)
				must(t, err)
			}
			write(t, pg, seed)
			pg.Exec(`SET synchronous_commit = on; SELECT pg_logical_emit_message(true, 'last', '')`)

			want, _ := read(t, pg, pg.Name+"_plain", 0, nil)
			t.Setenv(CatchUpTestEnv, fmt.Sprint(256<<10))
			for name, way := range map[string]struct {
				spool   int64
				readers int
			}{
				"streamed": {1 << 30, 0}, "full": {20_000, 0},
				"one_reader": {0, 1}, "two_readers": {0, 2}, "three_readers": {0, 3},
			} {
				var log strings.Builder
				slot := pg.Name + "_" + name
				got, restarts := read(t, pg, slot, way.spool, NewCatchUp(way.readers, zerolog.New(&log)))
				t.Logf("%s: %d events, %d restarts", name, len(got), restarts)
				if diff := cmp.Diff(want, got); diff != "" {
					t.Errorf("seed %d, %s (-plain +got):\n%.3000s", seed, name, diff)
				}
				if way.readers > 0 && !strings.Contains(log.String(), fmt.Sprintf(`"readers":%d`, way.readers)) ||
					strings.Contains(log.String(), "cause") || name == "full" && restarts == 0 {
					t.Errorf("%s was not used: %d restarts\n%s", name, restarts, log.String())
				}
				if way.spool > 0 {
					pg.WaitValue("t", `SELECT stream_txns > 0 FROM pg_stat_replication_slots WHERE slot_name = $1`, slot)
				}
			}
			var log strings.Builder
			costly := NewCatchUp(1, zerolog.New(&log))
			costly.perTable = 1 << 30
			read(t, pg, pg.Name+"_costly", 0, costly)
			if log.Len() > 0 {
				t.Errorf("a pass was tried, although loading the tables again costs more than it saves:\n%s", log.String())
			}
		})
	}
}
