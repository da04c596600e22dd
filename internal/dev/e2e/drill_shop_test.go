//go:build moves || failover

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const (
	shopEventsFile, shopTablesFile = "shop-events.yaml", "shop.yaml"
	shopEventsTopic                = "outbox.event.account"
	shopAccounts, shopNotes        = 4, 200

	// shopTimeout covers a failover and a recovery on a busy machine.
	shopTimeout = 3 * time.Minute

	shopSchema = `CREATE TABLE accounts (id int PRIMARY KEY, n int); INSERT INTO accounts SELECT generate_series(1, %d), 0;
CREATE TABLE notes (id int PRIMARY KEY, note text); INSERT INTO notes SELECT generate_series(1, %d), 'old';
CREATE TABLE payments (id serial PRIMARY KEY, account int) PARTITION BY HASH (id);
CREATE TABLE payments_0 PARTITION OF payments FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE payments_1 PARTITION OF payments FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregate_type text NOT NULL,
  aggregate_id text NOT NULL, aggregate_seq bigint NOT NULL, event_type text NOT NULL, payload jsonb NOT NULL,
  created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`

	shopPayment = `WITH a AS (UPDATE accounts SET n = n + 1 WHERE id = %d RETURNING *),
p AS (INSERT INTO payments (account) SELECT id FROM a)
INSERT INTO outbox (aggregate_type, aggregate_id, aggregate_seq, event_type, payload)
SELECT 'account', id, n, 'paid', '{"amount_cents":1}' FROM a`
)

// drillShop is an application with the two files of init, whose role has only the rights that check prints.
type drillShop struct {
	*host
	primary     installation
	kafka       *harness.Cluster
	connectors  []*harness.Proc // the instances that should be running
	stopWriters func()
	failures    atomic.Int64 // of the application
	purges      bool         // the application deletes each outbox row in the transaction that inserts it
	noteEdits   int
}

func newDrillShop(t *testing.T) *drillShop {
	return &drillShop{host: newHost(&newUser{t: t, dir: t.TempDir()}), kafka: harness.Kafka(t, harness.OwnKafka())}
}

// create makes the database on the primary, and has init write both files. addresses may list several servers.
func (s *drillShop) create(addresses string) {
	s.sql(s.primary, "postgres", "CREATE DATABASE shop; CREATE ROLE walrelay LOGIN PASSWORD '"+s.password+"'")
	s.query(fmt.Sprintf(shopSchema, shopAccounts, shopNotes))
	s.t.Log("PostgreSQL", s.query("SHOW server_version"))
	dsn := fmt.Sprintf("postgres://walrelay:%s@%s/shop?target_session_attrs=read-write", s.password, addresses)
	for _, job := range [][2]string{{"events", shopEventsFile}, {"tables", shopTablesFile}} {
		s.sh(3, fmt.Sprintf("walrelay init --yes --for %s --name %s --dsn '%s' --brokers %s -o %s",
			job[0], strings.TrimSuffix(job[1], ".yaml"), dsn, s.kafka.Brokers()[0], job[1]))
		text := regexp.MustCompile(`(?m)^(admin:|  listen:).*\n`).ReplaceAllString(s.read(job[1]), "")
		s.write(job[1], text+"admin: {listen: '127.0.0.1:0'}\n")
	}
}

func (s *drillShop) read(file string) string {
	text, err := os.ReadFile(filepath.Join(s.dir, file))
	s.must(err)
	return string(text)
}

func (s *drillShop) edit(file, from, to string) {
	s.t.Helper()
	text := s.read(file)
	if !strings.Contains(text, from) {
		s.t.Fatalf("%s lacks %q:\n%s", file, from, text)
	}
	s.write(file, strings.Replace(text, from, to, 1))
}

func (s *drillShop) editBoth(from, to string) {
	s.edit(shopEventsFile, from, to)
	s.edit(shopTablesFile, from, to)
}

func (s *drillShop) grant() { s.query(s.sh(3, "walrelay check --fix=sql"+bothFiles)) }

func (s *drillShop) catchUp() {
	s.t.Helper()
	s.sh(0, "walrelay run -c shop-events.yaml --until-caught-up; walrelay run -c shop.yaml --until-caught-up")
}

func (s *drillShop) query(sql string) string {
	s.t.Helper()
	return s.sql(s.primary, "shop", sql)
}

func (s *drillShop) count(table string) int {
	n, err := strconv.Atoi(s.query("SELECT count(*) FROM " + table))
	s.must(err)
	return n
}

// await also fails if an instance exits meanwhile.
func (s *drillShop) await(what string, condition func() bool) {
	s.t.Helper()
	harness.WaitFor(s.t, what, shopTimeout, func() (bool, error) {
		for _, p := range s.connectors {
			if !p.Running() {
				return false, fmt.Errorf("instance %d has exited", p.PID())
			}
		}
		return condition(), nil
	})
}

// until waits for a query to return true. The server may be down in the meantime.
func (s *drillShop) until(i installation, database, sql string) {
	s.t.Helper()
	var conn *pgx.Conn
	s.await(sql, func() (done bool) {
		if conn == nil || conn.IsClosed() {
			conn, _ = pgx.Connect(s.t.Context(), s.adminDSN(i, database))
		}
		return conn != nil && conn.QueryRow(s.t.Context(), "SELECT ("+sql+") IS TRUE").Scan(&done) == nil && done
	})
	s.must(conn.Close(s.t.Context()))
}

// awaitPayments waits until the application has committed some more.
func (s *drillShop) awaitPayments() {
	s.until(s.primary, "shop", fmt.Sprint("SELECT count(*) > 20 + ", s.count("payments"), " FROM payments"))
}

// startInstances starts one instance of each connector, and waits until both log this message.
func (s *drillShop) startInstances(message string) {
	for _, file := range []string{shopEventsFile, shopTablesFile} {
		s.connectors = append(s.connectors, harness.Start(s.t, nil, "run", "-c", filepath.Join(s.dir, file)))
	}
	for _, p := range s.connectors[len(s.connectors)-2:] {
		p.WaitLog(shopTimeout, exactMessage(message))
	}
}

// stopInstances returns the log lines of all instances.
func (s *drillShop) stopInstances() (lines []harness.Line) {
	for _, p := range s.connectors {
		p.Term()
	}
	for _, p := range s.connectors {
		if code := p.Wait(longTimeout); code != 0 {
			s.t.Errorf("instance %d exits with %d", p.PID(), code)
		}
		lines = append(lines, p.Lines()...)
	}
	s.connectors = nil
	return lines
}

// shopStatus is the part of /status that the drills read.
type shopStatus struct {
	Name, Phase, Position string
	Warnings              []string
	Recoveries            []struct{ Cause string }
}

func (s *drillShop) status(p *harness.Proc) (status shopStatus) {
	_, body := p.Admin().Get("/status")
	s.must(json.Unmarshal([]byte(body), &status))
	return status
}

// awaitDelivery waits until both connectors have delivered new payments of the primary, and show no warning.
func (s *drillShop) awaitDelivery() {
	s.t.Helper()
	s.awaitPayments()
	end, err := checkpoint.ParseLSN(s.query("SELECT pg_current_wal_lsn()"))
	s.must(err)
	seen := map[int]shopStatus{}
	defer func() {
		if s.t.Failed() {
			s.t.Logf("waited for %s; the status was %+v", end, seen)
		}
	}()
	s.await("both connectors to stream without a warning", func() bool {
		done := map[string]bool{}
		for _, p := range s.connectors {
			status := s.status(p)
			seen[p.PID()] = status
			lsn, _, _ := strings.Cut(status.Position, "+") // a cut transaction follows
			position, err := checkpoint.ParseLSN(lsn)
			if status.Phase == "streaming" && err == nil && position >= end && len(status.Warnings) == 0 {
				done[status.Name] = true
			}
		}
		return len(done) == 2
	})
}

// startWriters commits up to 50 payments a second. A writer connects again after an error.
func (s *drillShop) startWriters(dsn string) {
	running, cancel := context.WithCancel(s.t.Context())
	var writers sync.WaitGroup
	for account := range shopAccounts {
		writers.Go(func() { s.keepPaying(running, dsn, account+1) })
	}
	s.stopWriters = func() { cancel(); writers.Wait() }
	s.t.Cleanup(s.stopWriters)
}

func (s *drillShop) keepPaying(running context.Context, dsn string, account int) {
	ctx := context.WithoutCancel(running) // the last commit must have ended before a pause
	payment := fmt.Sprintf(shopPayment, account)
	if s.purges {
		payment += fmt.Sprintf("; DELETE FROM outbox WHERE aggregate_id = '%d'", account)
	}
	var conn *pgx.Conn
	for tick := time.Tick(80 * time.Millisecond); running.Err() == nil; <-tick {
		var err error
		if conn == nil || conn.IsClosed() {
			conn, err = pgx.Connect(ctx, dsn)
		} else {
			_, err = conn.Exec(ctx, payment)
		}
		if err != nil {
			s.failures.Add(1)
		}
	}
	if conn != nil {
		_ = conn.Close(ctx) // the server may be gone
	}
}

// editNotes deletes one row and updates another. No later change of those rows could repair a miss.
func (s *drillShop) editNotes() {
	s.noteEdits++
	s.query(fmt.Sprintf(`DELETE FROM notes WHERE id = %d; UPDATE notes SET note = 'new' WHERE id = 100 + %[1]d`, s.noteEdits))
}

// proveEventsOnce requires that the topic has the event of each payment once, in the order of its account.
func (s *drillShop) proveEventsOnce() {
	want, got := map[string][]string{}, map[string][]string{}
	for line := range strings.Lines(s.query("SELECT id, generate_series(1, n) FROM accounts")) {
		account, seq, _ := strings.Cut(strings.TrimSpace(line), "|")
		want[account] = append(want[account], seq)
	}
	records := s.kafka.WaitCommitted(s.t, shopEventsTopic, 1)
	for _, r := range records {
		for _, h := range r.Headers {
			if h.Key == "aggregate_seq" {
				got[string(r.Key)] = append(got[string(r.Key)], string(h.Value))
			}
		}
	}
	if n := s.count("payments"); len(records) != n || len(got) != shopAccounts {
		s.t.Errorf("%d events of %d accounts, want %d of %d", len(records), len(got), n, shopAccounts)
	}
	for account, numbers := range want {
		if !slices.Equal(got[account], numbers) {
			s.t.Errorf("account %s has the events %v, want 1 to %d", account, got[account], len(numbers))
		}
	}
	s.t.Logf("%d events", len(records))
}

// proveTablesEqual folds each topic as a consumer does.
func (s *drillShop) proveTablesEqual() {
	for _, table := range []string{"accounts", "notes", "payments"} {
		var want map[string]map[string]any
		s.must(json.Unmarshal([]byte(s.query("SELECT jsonb_object_agg(id, t) FROM "+table+" t")), &want))
		got, records := map[string]map[string]any{}, s.kafka.Committed(s.t, "shop.public."+table)
		for _, r := range records {
			var key struct{ ID int }
			var value struct{ After map[string]any }
			s.must(json.Unmarshal(r.Key, &key))
			if r.Value != nil {
				s.must(json.Unmarshal(r.Value, &value))
			}
			if id := strconv.Itoa(key.ID); value.After == nil {
				delete(got, id)
			} else {
				got[id] = value.After
			}
		}
		if !reflect.DeepEqual(got, want) {
			s.t.Errorf("the topic of %s folds to %d rows, which differ from the table's %d", table, len(got), len(want))
		}
		s.t.Logf("%s: %d rows, %d records", table, len(want), len(records))
	}
}

// proveOnlyEditsAreSent requires one update, one delete and its tombstone for each edit of the notes.
func (s *drillShop) proveOnlyEditsAreSent() { s.wantRecords("notes", shopNotes+3*s.noteEdits) }

func (s *drillShop) wantRecords(table string, want int) {
	if got := len(s.kafka.Committed(s.t, "shop.public."+table)); got != want {
		s.t.Errorf("the topic of %s has %d records, want %d", table, got, want)
	}
}
