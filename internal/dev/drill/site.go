//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
	"github.com/walrelay/walrelay/internal/dev/pgsetup"
)

const (
	token  = "drill"
	schema = `
CREATE TABLE orders (id bigserial PRIMARY KEY, email text);
CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id text, event_type text, payload jsonb,
  created_at timestamptz DEFAULT now(), published_at timestamptz);
CREATE INDEX ON outbox (id) WHERE published_at IS NULL;
CREATE ROLE walrelay LOGIN REPLICATION;
GRANT SELECT ON orders TO walrelay;
GRANT SELECT, UPDATE ON outbox TO walrelay;
CREATE PUBLICATION walrelay_shop FOR TABLE orders WITH (publish_via_partition_root = true);
CREATE PUBLICATION walrelay_shop_events FOR TABLE outbox WITH (publish_via_partition_root = true)`
	sales = `
WITH o AS (INSERT INTO orders SELECT nextval('orders_id_seq'), 'ada@example.org'
  FROM generate_series(1, 20) RETURNING id)
INSERT INTO outbox (aggregate_id, event_type, payload) SELECT id, 'placed', '{}' FROM o`
	configuration = `name: %s
replay: {retain-wal: 0}
kafka: {brokers: [%q]}
admin: {listen: %q, token: %s}
source:
  dsn: postgres://walrelay:${file:%s}@%s/postgres?sslmode=disable
  publication-mode: existing
`
	eventsJob = `  tables: []
outbox:
  - {table: public.outbox, topic: shop.events, after: mark}
`
	tablesJob = `  tables: [public.orders]
  columns:
    public.orders: {mask: {email: sha256}}
`
	scraping = `global: {scrape_interval: 3s, evaluation_interval: 3s}
rule_files: ["walrelay*.yaml"]
scrape_configs:
  - job_name: walrelay
    authorization: {credentials: %s}
    static_configs:
      - {targets: [%q], labels: {connector: shop-events}}
      - {targets: [%q], labels: {connector: shop}}
`
)

// The names of the connectors, and of their files and services.
const (
	events = "shop-events"
	tables = "shop"
)

type connector struct {
	admin   string // address
	process *atomic.Pointer[pgserver.Child]
}

// site is the production system of the drill.
type site struct {
	ctx        context.Context
	dir        string
	prometheus string // address
	db         map[string]*pgserver.Server
	kafka      *kafkaserver.Cluster
	connectors map[string]*connector
	slotsLost  bool
	moved      atomic.Bool // db2 is the primary
	stopSales  func()
	background sync.WaitGroup
	cleanup    []func() error
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) primary() string {
	if s.moved.Load() {
		return "db2"
	}
	return "db1"
}

func (s *site) open() (err error) {
	if _, err := exec.LookPath("prometheus"); err != nil {
		return fmt.Errorf("%w; run apt-get install prometheus", err)
	}
	if s.kafka, err = kafkaserver.Start(s.ctx, kafkaserver.Options{}); err != nil {
		return err
	}
	s.cleanup = append(s.cleanup, s.kafka.Close)
	return steps(s.startDatabases, s.startConnectors, s.startPrometheus, s.startSales)
}

// close removes everything. s.ctx must have ended.
func (s *site) close() (err error) {
	s.background.Wait()
	for _, f := range s.cleanup {
		err = errors.Join(err, f())
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}

func (s *site) startDatabases() error {
	db1, err := pgserver.Start(s.ctx, pgserver.Options{Settings: map[string]string{
		"wal_recycle": "off", "max_wal_size": "64MB", "max_slot_wal_keep_size": "384MB",
	}})
	if err != nil {
		return err
	}
	s.cleanup, s.db = append(s.cleanup, db1.Close), map[string]*pgserver.Server{"db1": db1}
	if err := steps(s.sql(schema), s.sql("SELECT pg_create_physical_replication_slot('db2', true)")); err != nil {
		return err
	}
	if s.db["db2"], err = pgsetup.Standby(s.ctx, db1, map[string]string{
		"primary_slot_name": "db2", "hot_standby_feedback": "on", "sync_replication_slots": "on",
	}); err != nil {
		return err
	}
	s.cleanup = append(s.cleanup, s.db["db2"].Close)
	return cmp.Or(s.mountWAL("db1"), s.mountWAL("db2"))
}

// mountWAL moves a server's WAL to a small disk in memory.
func (s *site) mountWAL(name string) error {
	db, disk := s.db[name], s.path(name+"-wal")
	if err := cmp.Or(os.Mkdir(disk, 0o755), syscall.Mount(name+"-wal", disk, "tmpfs", 0, "size=512m")); err != nil {
		return fmt.Errorf("mount a tmpfs: %w; run as root, or allow user namespaces", err)
	}
	s.cleanup = append(s.cleanup, func() error { return syscall.Unmount(disk, syscall.MNT_DETACH) })
	return steps(func() error { return db.Stop(pgserver.Fast) },
		s.sh(`mv "$1" "$2" && ln -s "$2" "$1"`, db.Dir()+"/data/pg_wal", disk+"/pg_wal"),
		func() error { return db.Restart(s.ctx, nil) })
}

func (s *site) startConnectors() error {
	if err := steps(s.rotatePassword, s.sh("cp -r vault secrets")); err != nil {
		return err
	}
	s.connectors = map[string]*connector{}
	for name, job := range map[string]string{events: eventsJob, tables: tablesJob} {
		admin, err := freeAddress()
		text := fmt.Sprintf(configuration,
			name, s.kafka.Brokers()[0], admin, token, s.path("secrets/db-password"), s.db["db1"].Addr())
		if err := cmp.Or(err, s.write(name+".yaml", text+job)()); err != nil {
			return err
		}
		command := fmt.Sprintf("walrelay run -c %s.yaml --log-format console >>%[1]s.log 2>&1", name)
		s.connectors[name] = &connector{admin, s.supervise(command)}
	}
	return s.await(3*time.Minute, s.healthy)
}

func (s *site) rotatePassword() error {
	password := rand.Text()
	return steps(s.sql("ALTER ROLE walrelay PASSWORD '"+password+"'"), s.write("vault/db-password", password))
}

// startPrometheus uses the real rules, with seconds in place of minutes.
func (s *site) startPrometheus() (err error) {
	for _, name := range []string{"walrelay.yaml", "walrelay-outbox.yaml"} {
		rules, err := os.ReadFile("deploy/alerts/" + name)
		text := regexp.MustCompile(`(for: \d+)m`).ReplaceAllString(string(rules), "${1}s")
		if err := cmp.Or(err, s.write("prometheus/"+name, strings.ReplaceAll(text, "> 300", "> 15"))()); err != nil {
			return err
		}
	}
	s.prometheus, err = freeAddress()
	text := fmt.Sprintf(scraping, token, s.connectors[events].admin, s.connectors[tables].admin)
	if err := cmp.Or(err, s.write("prometheus/config.yaml", text)()); err != nil {
		return err
	}
	s.supervise("prometheus --config.file prometheus/config.yaml --storage.tsdb.path prometheus/data " +
		"--web.listen-address " + s.prometheus + " >>prometheus/log 2>&1")
	return s.await(time.Minute, func() error { return get(s.prometheus+"/api/v1/alerts", new(any)) })
}

func (s *site) startSales() error {
	ctx, cancel := context.WithCancel(s.ctx)
	done := make(chan struct{})
	s.stopSales = func() { cancel(); <-done }
	s.background.Go(func() {
		defer close(done)
		for connect.Sleep(ctx, time.Second) == nil {
			_ = s.sql(sales)() // fails during an outage; the tables show what was committed
		}
	})
	return nil
}

// supervise keeps a program running, as systemd does.
func (s *site) supervise(command string) *atomic.Pointer[pgserver.Child] {
	var current atomic.Pointer[pgserver.Child]
	s.background.Go(func() {
		for pause := time.Duration(0); connect.Sleep(s.ctx, pause) == nil; pause = 2 * time.Second {
			p, err := pgserver.StartChild(s.shell(s.ctx, "exec "+command), pgserver.ChildUser{}, syscall.SIGKILL)
			if err != nil {
				fmt.Println(err)
				continue
			}
			current.Store(p)
			<-p.Done()
		}
	})
	return &current
}

func (s *site) shell(ctx context.Context, command string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-c", command, "sh"}, args...)...)
	cmd.Dir, cmd.WaitDelay = s.dir, time.Second
	return cmd
}

func (s *site) output(command string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(s.ctx, 2*time.Minute)
	defer cancel()
	out, err := s.shell(ctx, command, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	return string(out), nil
}

// query returns the rows of all statements, one per line.
func (s *site) query(db, sql string) (string, error) {
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	conn, err := pgconn.Connect(ctx, s.db[db].DSN())
	if err != nil {
		return "", err
	}
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, sql).ReadAll()
	var lines []string
	for _, r := range results {
		for _, row := range r.Rows {
			lines = append(lines, string(bytes.Join(row, []byte(" | "))))
		}
	}
	return strings.Join(lines, "\n"), err
}

// sh, sql and write return steps.

func (s *site) sh(command string, args ...string) func() error {
	return func() error { _, err := s.output(command, args...); return err }
}

func (s *site) sql(statement string) func() error {
	return func() error { _, err := s.query(s.primary(), statement); return err }
}

func (s *site) write(name, text string) func() error {
	return func() error {
		return cmp.Or(os.MkdirAll(filepath.Dir(s.path(name)), 0o700), os.WriteFile(s.path(name), []byte(text), 0o600))
	}
}

// holds returns an error unless the condition is true on db.
func (s *site) holds(db, condition string) error {
	if out, err := s.query(db, "SELECT "+condition); out != "t" {
		return cmp.Or(err, errors.New("not true: "+condition))
	}
	return nil
}

// healthy returns an error unless both connectors report no trouble and events arrive.
func (s *site) healthy() error {
	return cmp.Or(s.streams(events), s.streams(tables),
		s.holds(s.primary(), "count(*) <= 60 FROM outbox WHERE published_at IS NULL"))
}

func (s *site) streams(name string) error {
	var status struct {
		Phase              string
		Problems, Warnings []string
		SetAside           []any `json:"set_aside"`
	}
	err := get(s.connectors[name].admin+"/status", &status)
	if status.Phase != "streaming" || len(status.Problems)+len(status.Warnings)+len(status.SetAside) > 0 {
		return cmp.Or(err, fmt.Errorf("%s reports %+v", name, status))
	}
	return nil
}

// await retries check, and returns its last error.
func (s *site) await(timeout time.Duration, check func() error) error {
	for start := time.Now(); ; {
		if err := check(); err == nil || time.Since(start) > timeout || connect.Sleep(s.ctx, time.Second) != nil {
			return err
		}
	}
}

func get(url string, into any) error {
	req, err := http.NewRequest(http.MethodGet, "http://"+url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := (&http.Client{Timeout: 10 * time.Second}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(into)
}

func freeAddress() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}
