package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"
)

// writers is the number of the application's sessions. Each changes only the rows whose id has its remainder, and
// locks accounts and tables in one order. So they never deadlock, and any error is walrelay's doing.
const writers = 2

// messagesTag is the tag of logical messages in the journal.
const messagesTag = -1

// workload is the application. It commits a transaction when it is asked to, so a world that waits costs nothing.
type workload struct {
	orders chan int // the most rows that a statement changes
	// running is read-locked during a transaction. Whoever changes the plan's tables, or needs none to be open, locks it.
	running sync.RWMutex
	wg      sync.WaitGroup
}

// write asks for n small transactions, and does not wait for them.
func (w *world) write(n int) {
	for range n {
		w.order(3)
	}
}

func (w *world) order(rows int) {
	select {
	case w.load.orders <- rows:
	default: // the writers are behind
	}
}

// quietly runs f while no transaction of the workload is open.
func (w *world) quietly(f func()) {
	w.load.running.Lock()
	defer w.load.running.Unlock()
	f()
}

// startWorkload returns a function that lets the writers finish their transactions, and ends them.
func (w *world) startWorkload() (stop func()) {
	w.load.orders = make(chan int, 6)
	ctx, cancel := context.WithCancel(w.ctx)
	for writer := range writers {
		d, s := newDice(w.spec.Seed, uint64(10+writer)), &session{db: w.db, user: "app"}
		w.load.wg.Go(func() {
			defer s.close()
			for {
				select {
				case <-ctx.Done():
					return
				case rows := <-w.load.orders:
					w.commit(s, d, writer, rows)
				}
			}
		})
	}
	return func() {
		cancel()
		w.load.wg.Wait()
	}
}

func (w *world) commit(s *session, d dice, writer, rows int) {
	w.load.running.RLock()
	defer w.load.running.RUnlock()
	sql, outages := w.transaction(d, writer, rows), w.db.outages.Load()
	if _, err := s.run(w.ctx, sql); err != nil && outages%2 == 0 && outages == w.db.outages.Load() {
		w.fail("application", "%v, in: %s", err, sql)
	}
}

func (w *world) transaction(d dice, writer, rows int) string {
	sql := []string{"BEGIN;"}
	if d.chance(10) && w.spec.Synchronous == "" { // a failover may lose such a commit
		sql = append(sql, "SET LOCAL synchronous_commit = off;")
	}
	if d.chance(60) {
		sql = append(sql, w.transfer(d))
	}
	for _, t := range w.tables[1:] {
		if !d.chance(55) {
			continue
		}
		if d.chance(10) {
			sql = append(sql, "SAVEPOINT s;", t.change(d, writer, rows), pick(d, "ROLLBACK TO s;", "RELEASE s;"))
		}
		for range d.between(1, 2) {
			sql = append(sql, t.change(d, writer, d.between(1, rows)))
		}
	}
	if d.chance(10) {
		sql = append(sql, "INSERT INTO app.salaries DEFAULT VALUES;")
	}
	for i := d.between(0, 2); i > 0 && w.outbox != nil; i-- {
		sql = append(sql, w.outbox.emit(d, writer, ""))
	}
	if n := len(w.later); n > 0 {
		sql = append(sql, w.later[n-1].emit(d, writer, ""))
	}
	if len(w.tenants) > 0 {
		sql = append(sql, pick(d, w.tenants...).emit(d, writer, ""))
	}
	if w.messages && d.chance(30) {
		sql = append(sql, emitMessage())
	}
	if d.chance(15) { // so that transactions overlap, and commit in another order than they began
		sql = append(sql, fmt.Sprintf("SELECT pg_sleep(%.3f);", 0.05*d.Float64()))
	}
	if d.chance(8) {
		return strings.Join(append(sql, "ROLLBACK"), "\n")
	}
	return strings.Join(append(sql, "COMMIT"), "\n")
}

func emitMessage() string {
	return fmt.Sprintf("SELECT pg_logical_emit_message(true, 'audit.login', 'stamp-' || oracle.event(%d) || '.');", messagesTag)
}

func (w *world) transfer(d dice) string {
	from := d.between(1, accounts-1)
	const move = "UPDATE app.accounts SET amount = amount + %d, ver = DEFAULT WHERE id = %d;"
	amount := d.between(-50, 50)
	return fmt.Sprintf(move+move, amount, from, -amount, d.between(from+1, accounts))
}

// largeValue is stored out of line, so PostgreSQL leaves it out of an update that does not change it.
const largeValue = "repeat(md5(random()::text), 70)"

func newID(writer int) string { return fmt.Sprintf("nextval('oracle.ids') * %d + %d", writers, writer) }

func (t *table) insert(d dice, writer, rows int) string {
	return fmt.Sprintf("INSERT INTO %s (id, part, big) SELECT %s, g %% 2, CASE WHEN g %% 5 = %d THEN %s ELSE '' END "+
		"FROM generate_series(1, %d) g;", t.sql(), newID(writer), d.IntN(5), largeValue, rows)
}

// change returns a statement that changes up to this many of a writer's rows.
func (t *table) change(d dice, writer, rows int) string {
	some := fmt.Sprintf(" WHERE id IN (SELECT id FROM %s WHERE id %% %d = %d ORDER BY hashint8(id + %d) LIMIT %d)",
		t.own(), writers, writer, d.IntN(1e6), rows)
	update := "UPDATE " + t.own() + " SET ver = DEFAULT, "
	switch n := d.IntN(20); {
	case n < 5, t.shape == insertsOnly && n < 18:
		return t.insert(d, writer, rows)
	case t.shape == insertsOnly: // it fails if the table is published for updates
		return update + "amount = 0 WHERE false;"
	case n < 9:
		return "DELETE FROM " + t.own() + some + ";"
	case n == 9:
		return fmt.Sprintf("WITH gone AS (DELETE FROM %s%s RETURNING id) INSERT INTO %s (id) SELECT id FROM gone;",
			t.own(), some, t.sql())
	case n == 10:
		return update + "id = " + newID(writer) + ", big = " + largeValue + some + ";"
	case n == 11:
		return update + "big = " + largeValue + some + ";"
	case n < 14 && t.shape == partitioned:
		return update + "part = 1 - least(part, 1)" + some + ";"
	case n < 14 && t.SkipsUnchanged:
		return "UPDATE " + t.own() + " SET seen = " + fmt.Sprint(d.IntN(1e6)) + some + ";"
	}
	return update + fmt.Sprintf("amount = amount + 1, note = 'n%d'", d.IntN(1e6)) + some + ";"
}

// session is a connection that is opened again after an error or an outage. It is not safe for concurrent use.
type session struct {
	db       *database
	user     string
	database string // "" for the application's
	conn     *pgconn.PgConn
	outages  int64
}

// run returns the rows of the last statement, as text.
func (s *session) run(ctx context.Context, sql string) (rows [][]string, err error) {
	if now := s.db.outages.Load(); s.conn == nil || s.outages != now {
		s.close()
		s.outages = now
		if s.conn, err = pgconn.Connect(ctx, dsnOf(s.user, s.db.addr(), cmp.Or(s.database, "postgres"))); err != nil {
			return nil, err
		}
	}
	results, err := s.conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		s.close()
		return nil, err
	}
	for _, row := range results[len(results)-1].Rows {
		texts := make([]string, len(row))
		for i, value := range row {
			texts[i] = string(value)
		}
		rows = append(rows, texts)
	}
	return rows, nil
}

func (s *session) close() {
	if s.conn != nil {
		_ = s.conn.Close(context.Background()) // the server may be gone
		s.conn = nil
	}
}
