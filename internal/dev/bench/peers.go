package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
)

// peer is a connector that can be measured from outside.
type peer interface {
	fmt.Stringer
	// run streams the job's table from the job's slot, for as long as observe takes.
	run(ctx context.Context, j *job, observe observer) error
}

func (b *bench) startPeers(ctx context.Context) error {
	if b.peer != "" {
		b.peers = append(b.peers, script{path: b.peer, dsn: b.db.dsn, broker: b.kafka.addr})
	}
	if !b.debezium {
		return nil
	}
	l := b.newBacklog(b.rows/4, false)
	if err := b.write(ctx, l); err != nil {
		return err
	}
	for _, tuned := range []bool{false, true} {
		if !tuned && !b.usesDefaultDebezium() {
			continue
		}
		d, err := b.startDebezium(ctx, tuned)
		if err != nil {
			return fmt.Errorf("start Debezium: %w", err)
		}
		b.peers = append(b.peers, d)
		b.logf("warming up %s for %s", d, b.warmUp)
		for began := time.Now(); time.Since(began) < b.warmUp; {
			if _, err := b.peerCatchUp(ctx, l, d); err != nil {
				return fmt.Errorf("warm up %s: %w", d, err)
			}
		}
	}
	return nil
}

func (b *bench) usesDefaultDebezium() bool {
	return slices.Contains(b.only, "table") || slices.Contains(b.only, "latency")
}

// peerCatchUp times a peer from its first record to its last. Unlike walrelay, it is not charged for its start,
// and it may repeat records.
func (b *bench) peerCatchUp(ctx context.Context, l *backlog, p peer) (u usage, err error) {
	atLeastOnce := *l
	atLeastOnce.mayRepeat = true
	err = b.withBacklog(ctx, &atLeastOnce, func(j *job, topics []string) error {
		return p.run(ctx, j, b.timeDelivery(l.rows, &u, topics...))
	})
	return u, err
}

// timeDelivery returns an observer that stores in u what a connector uses from its first record to its last.
func (b *bench) timeDelivery(rows int, u *usage, topics ...string) observer {
	return func(ctx context.Context, pid int) error {
		if err := b.kafka.waitForOffsets(ctx, 1, topics[0]); err != nil {
			return err
		}
		began, cpu := time.Now(), cpuOf(pid)
		err := b.kafka.waitForOffsets(ctx, rows, topics...)
		*u = usage{wall: time.Since(began), cpu: cpuOf(pid) - cpu, peakBytes: peakOf(pid)}
		if err != nil {
			return err
		}
		// The offsets include transaction markers and repeats, so a few rows may still be missing.
		return b.kafka.waitForKeys(ctx, rows, topics...)
	}
}

// script is the connector of the flag -peer.
type script struct{ path, dsn, broker string }

func (s script) String() string { return filepath.Base(s.path) }

func (s script) run(ctx context.Context, j *job, observe observer) error {
	cmd := exec.Command(s.path)
	cmd.Env = append(os.Environ(), "BENCH_DSN="+s.dsn, "BENCH_SLOT="+j.name, "BENCH_PUBLICATION=bench",
		"BENCH_TABLE=public."+j.table, "BENCH_BROKER="+s.broker, "BENCH_TOPIC="+j.topic())
	return runDaemon(ctx, cmd, observe)
}

// debezium is a standalone Kafka Connect worker. It serves all runs, so that its JVM stays warm.
type debezium struct {
	worker *daemon
	url    string
	db     *pgconn.Config
	tuned  bool
}

func (b *bench) startDebezium(ctx context.Context, tuned bool) (*debezium, error) {
	addr, addrErr := freeAddress()
	dir, dirErr := os.MkdirTemp(b.dir, "connect")
	db, dsnErr := pgconn.ParseConfig(b.db.dsn)
	if err := errors.Join(addrErr, dirErr, dsnErr); err != nil {
		return nil, err
	}
	d, schemas := &debezium{url: "http://" + addr, db: db, tuned: tuned}, strconv.FormatBool(!tuned)
	// The defaults are those of Kafka's connect-standalone.sh and connect-standalone.properties.
	cmd, err := debeziumserver.Options{Brokers: []string{b.kafka.addr}, Settings: map[string]string{
		"listeners": d.url, "offset.flush.interval.ms": "10000",
		"key.converter.schemas.enable": schemas, "value.converter.schemas.enable": schemas,
	}}.Command(ctx, dir, "-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
		"-XX:InitiatingHeapOccupancyPercent=35", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
	if err != nil {
		return nil, err
	}
	if d.worker, err = startDaemon(cmd); err != nil {
		return nil, err
	}
	b.cleanups = append(b.cleanups, d.worker.stop)
	return d, d.worker.whileRunning(ctx, func(ctx context.Context) error {
		return waitFor(ctx, "Kafka Connect", func() (bool, error) {
			_, err := request(ctx, http.MethodGet, d.url+"/health", nil)
			return err == nil, nil
		})
	})
}

func (d *debezium) String() string {
	if d.tuned {
		return "Debezium, tuned"
	}
	return "Debezium, default"
}

func (d *debezium) config(j *job) map[string]string {
	config := debeziumserver.SourceConfig(j.name, d.db, map[string]string{
		"publication.name": "bench", "publication.autocreate.mode": "disabled", "snapshot.mode": "no_data",
		"table.include.list": cmp.Or(j.pattern, "public."+j.table), "database.sslmode": "disable",
	})
	if j.settings["snapshot.mode"] == "initial" { // it splits the table into a chunk per thread
		config["snapshot.mode"], config["snapshot.max.threads"] = "initial", strconv.Itoa(max(runtime.NumCPU(), 2))
	}
	if d.tuned {
		maps.Copy(config, map[string]string{
			"poll.interval.ms": "10", "max.batch.size": "8192", "max.queue.size": "32768",
			"producer.override.compression.type": "lz4", "producer.override.batch.size": "262144",
			"producer.override.linger.ms": "20",
		})
		if j.partitions > defaultPartitions { // the producer reserves a whole batch for each partition
			maps.Copy(config, map[string]string{
				"producer.override.batch.size": "65536", "producer.override.buffer.memory": "268435456",
				"producer.override.linger.ms": "500",
			})
		}
		if j.latency {
			config["producer.override.linger.ms"], config["producer.override.batch.size"] = "0", "16384"
		}
	}
	return config
}

func (d *debezium) run(ctx context.Context, j *job, observe observer) error {
	url := d.url + "/connectors/" + j.name
	config, err := json.Marshal(d.config(j))
	if err != nil {
		return err
	}
	return d.worker.whileRunning(ctx, func(ctx context.Context) error {
		if _, err := request(ctx, http.MethodPut, url+"/config", config); err != nil {
			return err
		}
		if err := observe(ctx, d.worker.PID()); err != nil {
			status, statusErr := request(ctx, http.MethodGet, url+"/status", nil)
			return errors.Join(fmt.Errorf("%w; connector status: %s", err, status), statusErr)
		}
		_, err := request(ctx, http.MethodDelete, url, nil)
		return err
	})
}

// request returns the body of a successful HTTP response.
func request(ctx context.Context, method, url string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text)
	}
	return text, err
}
