//go:build year

package year

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

const (
	transactionInterval = 50 * time.Millisecond
	aggregates          = 20 // of each type
)

// aggregate is the topic and the key of events.
type aggregate struct{ topic, key string }

// load is what the application's current release writes.
type load struct {
	tables []string // the first ones most often
	types  []string // of aggregates
	day    int
	paused bool
}

// application writes a change and an event in each transaction, and rolls some back.
type application struct {
	t      *testing.T
	conn   *pgx.Conn
	random *rand.Rand

	mu     sync.Mutex // held during a transaction
	load   load
	done   int
	events map[aggregate]int // the last committed sequence number
	err    error
}

func startApplication(t *testing.T, dsn string, tables []string) *application {
	conn, err := pgx.Connect(t.Context(), dsn)
	must(t, err)
	a := &application{
		t: t, conn: conn, random: rand.New(rand.NewPCG(*seed, 1)), events: map[aggregate]int{},
		load: load{tables: tables, types: []string{"order", "payment"}},
	}
	var running sync.WaitGroup
	running.Go(func() {
		tick := time.NewTicker(transactionInterval)
		defer tick.Stop()
		for ; t.Context().Err() == nil; <-tick.C {
			a.transact(t.Context())
		}
	})
	t.Cleanup(func() {
		running.Wait()
		must(t, conn.Close(context.Background()))
	})
	return a
}

func (a *application) transact(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.load.paused || a.err != nil {
		return
	}
	typ := a.load.types[a.random.IntN(len(a.load.types))]
	about := aggregate{eventTopic(typ), fmt.Sprint(a.random.IntN(aggregates))}
	seq, end := a.events[about]+1, "ROLLBACK"
	if a.random.IntN(20) > 0 {
		a.events[about], end = seq, "COMMIT"
	}
	_, a.err = a.conn.Exec(ctx, fmt.Sprintf(`BEGIN; %s;
		INSERT INTO outbox (aggregate_type, aggregate_id, aggregate_seq, event_type, payload)
		VALUES ('%s', '%s', %d, 'changed', '{"seq": %[4]d}'); %s`, a.statement(), typ, about.key, seq, end))
	a.done++
}

func eventTopic(aggregateType string) string { return "outbox.event." + aggregateType }

func (a *application) statement() string {
	skew := a.random.Float64()
	table := pgx.Identifier{a.load.tables[int(skew*skew*float64(len(a.load.tables)))]}.Sanitize()
	some := fmt.Sprintf("id IN (SELECT id FROM %s ORDER BY id DESC OFFSET %d LIMIT 3)", table, a.random.IntN(100))
	switch n := a.random.IntN(100); {
	case n < 5:
		return fmt.Sprintf(`INSERT INTO products_tags VALUES (%d, %d); DELETE FROM products_tags WHERE product_id = %d`,
			a.random.IntN(300), a.done+1, a.random.IntN(300))
	case n < 15:
		return fmt.Sprintf("INSERT INTO visits (day) VALUES (date '2027-01-01' + %d)", a.load.day)
	case n < 16: // a nested transaction of Django or Rails
		return fmt.Sprintf("SAVEPOINT s; UPDATE documents SET rev = rev + 1 WHERE id = %d; RELEASE s", 30+a.random.IntN(200))
	case n < 25:
		return fmt.Sprintf("UPDATE documents SET rev = rev + 1 WHERE id = %d", a.random.IntN(30))
	case n < 45:
		return fmt.Sprintf("INSERT INTO %s (note) VALUES ('a'), ('b'), (NULL)", table)
	case n < 55:
		return fmt.Sprintf("DELETE FROM %s WHERE %s", table, some)
	}
	return fmt.Sprintf("UPDATE %s SET rev = rev + 1, note = 'note %d' WHERE %s", table, a.done, some)
}

// change applies from the next transaction on.
func (a *application) change(edit func(*load)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	edit(&a.load)
}

func (a *application) pause()  { a.change(func(l *load) { l.paused = true }) }
func (a *application) resume() { a.change(func(l *load) { l.paused = false }) }

// await returns after n more transactions. It fails the test if any write of the application has failed.
func (a *application) await(n int) {
	a.mu.Lock()
	goal := a.done + n
	a.mu.Unlock()
	timeout := harness.DefaultTimeout + 10*time.Duration(n)*transactionInterval
	harness.WaitFor(a.t, "the application's transactions", timeout, func() (bool, error) {
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.done >= goal, a.err
	})
}

func (a *application) committedEvents() map[aggregate]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	must(a.t, a.err)
	return maps.Clone(a.events)
}
