//go:build moves

package e2e

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The blocks of docs/moves.md, in order.
const (
	stepDrain = iota
	stepDropSlots
	stepUpgrade
	stepAccept
	stepVerify
	stepRaiseLSN
	stepSubscribe
	stepUnsubscribe
	stepSetOldest
	stepVerifyKafka
)

// Each drill runs the commands of docs/moves.md, with a role that has only the rights that check prints.
func TestMoveDrill(t *testing.T) {
	t.Parallel()
	for way, drill := range map[string]func(*move){
		"pg_upgrade":   (*move).upgrade,
		"gap":          (*move).upgradeWithGap,
		"generated":    (*move).upgradeWithGeneratedColumn,
		"same-server":  (*move).abandonUpgrade,
		"subscription": func(m *move) { m.subscribe(true) },
		"backwards":    func(m *move) { m.subscribe(false) },
		"empty-kafka":  func(m *move) { m.loseKafka(false) },
		"mirror":       func(m *move) { m.loseKafka(true) },
	} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			drill(startMove(t))
		})
	}
}

func (m *move) upgrade() {
	m.pause()
	m.step(stepDrain)
	m.runUpgrade()
	m.accept("verified: 3 of 3", "positions keep growing")
	m.resume()
	m.step(stepVerify)
	m.proveExactlyOnce()
}

// upgradeWithGap leaves a transaction on the old server, and commits another before the new slot.
func (m *move) upgradeWithGap() {
	m.pause()
	m.step(stepDrain)
	m.sql(m.old, "shop", fmt.Sprintf(movePayment, 1))
	m.runUpgrade()
	m.sql(m.next, "shop", fmt.Sprintf(movePayment, 2))
	m.step(stepAccept, "warning: these tables differ", "public.payments", "public.outbox")
	m.resume()
	m.sh(0, "walrelay verify -c shop.yaml --repair --table payments --table accounts --table outbox")
}

// upgradeWithGeneratedColumn updates a table that PostgreSQL 18 would not let the old publication send.
func (m *move) upgradeWithGeneratedColumn() {
	m.sql(m.old, "shop", `CREATE TABLE prices (id int PRIMARY KEY, net int, gross int GENERATED ALWAYS AS (2 * net) STORED);
ALTER TABLE prices REPLICA IDENTITY FULL; INSERT INTO prices VALUES (1, 1), (2, 2)`)
	m.sql(m.old, "shop", m.sh(3, "walrelay check -c shop.yaml --fix=sql"))
	m.pause()
	m.step(stepDrain)
	m.runUpgrade()
	m.accept("verified: 4 of 4")
	m.sql(m.next, "shop", "UPDATE prices SET net = 3 WHERE id = 1")
	m.resume()
	m.sh(3, "walrelay verify -c shop.yaml", "gross")
	m.sh(0, "walrelay snapshot -c shop.yaml --table prices")
	m.pause()
	m.step(stepDrain)
	m.step(stepVerify)
}

func (m *move) abandonUpgrade() {
	m.pause()
	m.step(stepDrain)
	m.step(stepDropSlots)
	m.next = m.old
	m.accept("verified: 3 of 3")
	m.resume()
	m.proveExactlyOnce()
}

func (m *move) runUpgrade() {
	m.step(stepDropSlots)
	m.control(m.old, "stop")
	m.asOwner(m.page[stepUpgrade].text)
	m.control(m.next, "start")
	m.use(m.next)
}

func (m *move) subscribe(raiseLSN bool) {
	if raiseLSN {
		m.asOwner(m.page[stepRaiseLSN].text)
	}
	m.control(m.next, "start")
	m.sql(m.next, "postgres", "CREATE DATABASE shop")
	m.step(stepSubscribe)
	m.awaitEvents()
	m.pause()
	m.step(stepDrain)
	m.step(stepUnsubscribe)
	m.use(m.next)
	if raiseLSN {
		m.accept("verified: 3 of 3", "positions keep growing")
		m.resume()
	} else {
		m.step(stepAccept, "verified: 3 of 3", "warning: positions go backwards")
		m.resume()
		m.sh(0, "walrelay verify -c shop.yaml --accept-duplicates")
		m.awaitEvents()
	}
	m.step(stepVerify)
	m.proveExactlyOnce()
}

// loseKafka replaces the cluster while the application writes. Each topic of a mirror lags by another amount.
func (m *move) loseKafka(mirrored bool) {
	m.connector.Kill()
	lost := m.kafka
	m.kafka = harness.Kafka(m.t, harness.OwnKafka())
	if mirrored {
		client := m.kafka.Client(m.t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for i, topic := range []string{"shop.public.accounts", "shop.public.payments", "shop.events"} {
			m.kafka.CreateTopic(m.t, topic, 2)
			records := lost.Committed(m.t, topic)
			for _, r := range records[:len(records)-20*i] {
				r.Context = nil
				m.must(client.ProduceSync(m.t.Context(), r).FirstErr())
			}
		}
	}
	m.use(m.old)
	m.sh(4, "walrelay run -c shop.yaml", "docs/moves.md#replace-a-lost-kafka-cluster")
	m.step(stepSetOldest)
	m.step(stepDrain) // waits for the snapshot
	m.startConnector()
	m.awaitEvents()
	m.step(stepVerifyKafka)
	m.pause()
	m.step(stepDrain)
	m.proveEvents(!mirrored)
}

// move is an application, its connector, and the servers before and after a move.
type move struct {
	*newUser
	page               []docBlock
	home, password     string
	owner              *syscall.Credential // nil for the current user
	old, next, current installation
	kafka              *harness.Cluster
	connector          *harness.Proc
	stopWriters        func()
}

const movePayment = `WITH a AS (UPDATE accounts SET n = n + 1 WHERE id = %d RETURNING *),
p AS (INSERT INTO payments (account) SELECT id FROM a RETURNING id)
INSERT INTO outbox SELECT p.id, a.id, a.n, '{"amount_cents":1}' FROM a, p`

func startMove(t *testing.T) *move {
	m := &move{newUser: &newUser{t: t, dir: t.TempDir()}, page: docBlocks(t, "docs/moves.md")}
	m.kafka = harness.Kafka(t, harness.OwnKafka())
	m.initServers()
	m.asOwner(`"$OLD_BIN/pg_resetwal" -l 000000010000000500000000 "$OLD_DATA"`) // a server with some history
	m.control(m.old, "start")
	m.sql(m.old, "postgres", "CREATE DATABASE shop; CREATE ROLE walrelay LOGIN PASSWORD '"+m.password+"'")
	m.sql(m.old, "shop", `CREATE TABLE accounts (id int PRIMARY KEY, n int); INSERT INTO accounts SELECT generate_series(0, 3), 0;
CREATE TABLE payments (id serial PRIMARY KEY, account int) PARTITION BY HASH (id);
CREATE TABLE payments_0 PARTITION OF payments FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE payments_1 PARTITION OF payments FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE outbox (id int PRIMARY KEY, aggregate_id text, aggregate_seq int, payload jsonb, published_at timestamptz)`)
	m.use(m.old)
	m.sql(m.old, "shop", m.sh(3, "walrelay check -c shop.yaml --fix=sql"))
	m.step(stepDrain) // the snapshot
	m.startConnector()
	m.until("shop", "SELECT count(*) = 2 FROM pg_replication_slots WHERE NOT temporary")
	m.startWriters()
	m.awaitEvents()
	return m
}

// use points the application and the connector's file to a server.
func (m *move) use(i installation) {
	m.current = i
	m.write("shop.yaml", fmt.Sprintf(`name: shop
admin: {listen: ''}
source: {dsn: '%s'}
kafka: {brokers: ['%s']}
topics: {partitions: 2, transactions: shop.transactions}
outbox: [{table: public.outbox, topic: shop.events, after: mark}]`, i.dsn("walrelay:"+m.password, "shop"), m.kafka.Brokers()[0]))
}

func (m *move) step(block int, texts ...string) string {
	m.t.Helper()
	return m.sh(0, m.variables()+"echo yes | {\n"+m.page[block].text+"} 2>&1", texts...)
}

func (m *move) accept(texts ...string) {
	if out := m.step(stepAccept, texts...); strings.Contains(out, "warning") || strings.Contains(out, "not verified") {
		m.t.Error("--accept-source doubts a correct move")
	}
}

func (m *move) until(database, sql string) {
	m.t.Helper()
	conn, err := pgx.Connect(m.t.Context(), m.current.dsn("postgres:"+m.password, database))
	m.must(err)
	defer conn.Close(m.t.Context())
	harness.WaitFor(m.t, sql, harness.DefaultTimeout, func() (done bool, err error) {
		err = conn.QueryRow(m.t.Context(), "SELECT ("+sql+") IS TRUE").Scan(&done)
		return done, err
	})
}

// awaitEvents waits until 200 new events are delivered and marked.
func (m *move) awaitEvents() {
	last := m.sql(m.current, "shop", "SELECT last_value FROM payments_id_seq")
	m.until("shop", "SELECT count(published_at) > 200 FROM outbox WHERE id > "+last)
}

func (m *move) startConnector() {
	m.connector = harness.Start(m.t, nil, "run", "-c", m.dir+"/shop.yaml")
	waitStreaming(m.connector)
}

// startWriters commits up to 200 payments a second.
func (m *move) startWriters() {
	running, cancel := context.WithCancel(m.t.Context())
	var writers sync.WaitGroup
	for account := range 4 {
		conn, err := pgx.Connect(running, m.current.dsn("postgres:"+m.password, "shop"))
		m.must(err)
		writers.Go(func() {
			ctx := context.WithoutCancel(running) // the last commit must have ended before the pause
			defer conn.Close(ctx)
			for tick := time.Tick(20 * time.Millisecond); running.Err() == nil; <-tick {
				if _, err := conn.Exec(ctx, fmt.Sprintf(movePayment, account)); err != nil {
					m.t.Error(err)
					return
				}
			}
		})
	}
	m.stopWriters = func() { cancel(); writers.Wait() }
	m.t.Cleanup(m.stopWriters)
}

// pause stops the connector first, so that there is something to drain.
func (m *move) pause() {
	m.connector.Term()
	m.connector.Wait(longTimeout)
	m.until("shop", "SELECT count(*) > 10 FROM outbox WHERE published_at IS NULL")
	m.stopWriters()
}

// resume lets the application write before the connector runs.
func (m *move) resume() {
	m.startWriters()
	m.until("shop", "SELECT count(*) > 10 FROM outbox WHERE published_at IS NULL")
	m.startConnector()
	m.awaitEvents()
}

func (m *move) payments() int {
	n, err := strconv.Atoi(m.sql(m.current, "shop", "SELECT count(*) FROM payments"))
	m.must(err)
	return n
}

// proveExactlyOnce counts the records, which a second snapshot would add to. examples/transactions must then rebuild
// the tables from the start of the topics.
func (m *move) proveExactlyOnce() {
	m.pause()
	for _, line := range m.connector.Lines() {
		if line.Message() == "duplicates accepted" { // the operator has asked for that
			continue
		}
		if line.Level() == "warn" || line.Level() == "error" {
			m.t.Errorf("after the move: %s", line.Raw)
		}
	}
	m.step(stepDrain)
	n := m.payments()
	for topic, want := range map[string]int{"shop.public.payments": n, "shop.public.accounts": n + 4} {
		if got := len(m.kafka.WaitCommitted(m.t, topic, want)); got != want {
			m.t.Errorf("%s has %d records, want %d", topic, got, want)
		}
	}
	m.proveEvents(true)
	m.startExample("transactions", "copy", "TRANSACTIONS=shop.transactions", "TOPICS=shop.public.accounts,shop.public.payments")
	m.awaitCount("SELECT count(*) FROM copy", n+4)
	m.until("postgres", fmt.Sprintf(`SELECT count(*) = %d AND sum(("row"->'n')::int) = %d FROM copy`, n+4, n))
}

// proveEvents requires that every row is marked, and that examples/consumer applies each event once.
func (m *move) proveEvents(once bool) {
	n := m.payments()
	got := len(m.kafka.WaitCommitted(m.t, "shop.events", n))
	if m.t.Logf("%d payments, %d events", n, got); once && got != n {
		m.t.Error("events are doubled")
	}
	m.until("shop", "SELECT count(*) = count(published_at) FROM outbox")
	m.startExample("consumer", "aggregates", "TOPIC=shop.events", "GROUP=balances")
	m.awaitCount("SELECT sum(balance) FROM aggregates", n)
}

// awaitCount waits until an example's result is want. The time limit applies to each 500, because a slower machine also
// gives the application longer to write.
func (m *move) awaitCount(sql string, want int) {
	for n := 500; n < want; n += 500 {
		m.until("postgres", fmt.Sprintf("SELECT (%s) >= %d", sql, n))
	}
	m.until("postgres", fmt.Sprintf("SELECT (%s) = %d", sql, want))
}

// startExample returns when the example has created a table.
func (m *move) startExample(name, table string, env ...string) {
	harness.StartProgram(m.t, "env", nil, append(env, "DSN="+m.current.dsn("postgres:"+m.password, "postgres"),
		"BROKERS="+m.kafka.Brokers()[0], harness.Build(m.t, "./examples/"+name))...)
	m.until("postgres", "SELECT to_regclass('"+table+"') IS NOT NULL")
}
