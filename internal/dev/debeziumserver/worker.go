package debeziumserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// timeout bounds each wait. On a busy machine, a worker needs a minute to start.
const timeout = 4 * time.Minute

// FakeOption lets a worker use kfake; pass it to harness.FakeOption. It turns off the requests for which
// Java's client cannot read kfake's response.
func FakeOption() kfake.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.DescribeTopicPartitions.Int16(), -1)
	versions.SetMaxKeyVersion(kmsg.CreateTopics.Int16(), 4)
	return kfake.MaxVersions(versions)
}

// Options configure a worker.
type Options struct {
	Brokers []string
	// OffsetsTopic selects a distributed worker, which also remembers its connectors across restarts.
	OffsetsTopic string
	// OffsetsFile is used without OffsetsTopic, by a standalone worker. The default is a temporary file.
	OffsetsFile string
	// Settings override the worker's properties. The default converter is JsonConverter without schemas.
	Settings map[string]string
	// Artifacts join the class path, such as converters and sinks. Each is group:artifact:version.
	Artifacts []string
	// Version replaces the default release of Debezium, to match that of an artifact.
	Version string
}

// Worker is a Kafka Connect worker. Its methods fail the test on error.
type Worker struct {
	t       testing.TB
	dir     string
	url     string
	process *pgserver.Child
}

// Start starts a worker, which is killed at the end of the test. To restart one, call Start with the same options.
func Start(t testing.TB, options Options) *Worker {
	t.Helper()
	w := &Worker{t: t, dir: t.TempDir()}
	cmd, err := options.Command(t.Context(), w.dir, "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
	w.must(err)
	log, err := os.Create(filepath.Join(w.dir, "log"))
	w.must(err)
	defer log.Close() // the worker has a descriptor of its own
	cmd.Stdout, cmd.Stderr = log, log
	w.process, err = pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	w.must(err)
	t.Cleanup(w.Kill)
	w.Wait("Kafka Connect to start", func() bool { return strings.Contains(w.Log(), "Kafka Connect started") })
	w.url = regexp.MustCompile(`REST server listening at (http://[\d.:]+)`).FindStringSubmatch(w.Log())[1]
	w.Wait("Kafka Connect to be ready", func() bool {
		status, _ := w.Request(http.MethodGet, "/health", nil)
		return status == http.StatusOK
	})
	return w
}

// Command downloads the jars, and returns the command that runs a worker with its files in dir.
func (o Options) Command(ctx context.Context, dir string, jvmFlags ...string) (*exec.Cmd, error) {
	libs, err := Install(ctx, append([]string{
		"org.apache.kafka:connect-runtime:" + kafkaserver.Version,
		"io.debezium:debezium-connector-postgres:" + cmp.Or(o.Version, Version),
		"org.slf4j:slf4j-api:1.7.36", "org.slf4j:slf4j-simple:1.7.36",
	}, o.Artifacts...)...)
	if err != nil {
		return nil, err
	}
	class, properties := "ConnectStandalone", filepath.Join(dir, "worker.properties")
	if o.OffsetsTopic != "" {
		class = "ConnectDistributed"
	}
	if err := os.WriteFile(properties, o.properties(dir), 0o644); err != nil {
		return nil, err
	}
	return exec.Command("java", append(jvmFlags, "-Duser.timezone=UTC", "-Dfile.encoding=UTF-8",
		"-cp", filepath.Join(libs, "slf4j-simple-1.7.36.jar")+":"+filepath.Join(libs, "*"),
		"org.apache.kafka.connect.cli."+class, properties)...), nil
}

func (o Options) properties(dir string) (text []byte) {
	p := map[string]string{
		"bootstrap.servers":                strings.Join(o.Brokers, ","),
		"listeners":                        "http://127.0.0.1:0",
		"plugin.discovery":                 "service_load", // scanning the class path is slow
		"offset.flush.interval.ms":         "1000",
		"offset.storage.file.filename":     cmp.Or(o.OffsetsFile, filepath.Join(dir, "offsets")),
		"scheduled.rebalance.max.delay.ms": "0",
	}
	for _, side := range []string{"key", "value"} {
		p[side+".converter"] = "org.apache.kafka.connect.json.JsonConverter"
		p[side+".converter.schemas.enable"] = "false"
	}
	if o.OffsetsTopic != "" {
		delete(p, "offset.storage.file.filename") // it would become a setting of the topic, which real brokers reject
		p["group.id"], p["offset.storage.partitions"], p["status.storage.partitions"] = o.OffsetsTopic, "3", "1"
		for store, suffix := range map[string]string{"offset": "", "config": "-config", "status": "-status"} {
			p[store+".storage.topic"], p[store+".storage.replication.factor"] = o.OffsetsTopic+suffix, "1"
		}
	}
	maps.Copy(p, o.Settings)
	for key, value := range p {
		text = fmt.Appendf(text, "%s=%s\n", key, value)
	}
	return text
}

// Source returns the configuration of a PostgreSQL connector, with settings applied last. The name is used for its
// topic prefix, slot and publication. It creates topics with three partitions.
func Source(t testing.TB, name, dsn string, settings map[string]string) map[string]string {
	t.Helper()
	db, err := pgconn.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	return SourceConfig(name, db, settings)
}

// SourceConfig is like Source, for use outside tests.
func SourceConfig(name string, db *pgconn.Config, settings map[string]string) map[string]string {
	config := map[string]string{
		"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
		"database.hostname": db.Host, "database.port": fmt.Sprint(db.Port), "database.dbname": db.Database,
		"database.user": db.User, "database.password": db.Password,
		"topic.prefix": name, "slot.name": name, "publication.name": name,
		"topic.creation.default.replication.factor": "1", "topic.creation.default.partitions": "3",
	}
	maps.Copy(config, settings)
	return config
}

// Add creates or updates a connector, and waits until its task runs. Its slot may not exist yet.
func (w *Worker) Add(name string, config map[string]string) {
	w.t.Helper()
	w.Wait("the end of a rebalance", func() bool {
		status, body := w.Request(http.MethodPut, "/connectors/"+name+"/config", config)
		if status >= http.StatusBadRequest && status != http.StatusConflict {
			w.t.Fatalf("add connector %s: %s", name, body)
		}
		return status != http.StatusConflict
	})
	w.Wait("the task of "+name, func() bool { return w.Running(name) })
}

// Running reports whether a connector and its task run. If either has failed, so does the test.
func (w *Worker) Running(name string) bool {
	w.t.Helper()
	_, body := w.Request(http.MethodGet, "/connectors/"+name+"/status", nil)
	if strings.Contains(body, `"state":"FAILED"`) {
		w.t.Fatalf("connector %s failed: %s", name, body)
	}
	return strings.Count(body, `"state":"RUNNING"`) >= 2
}

// Request calls Connect's REST API. A body that is not nil is sent as JSON.
func (w *Worker) Request(method, path string, body any) (status int, answer string) {
	w.t.Helper()
	var text bytes.Buffer
	if body != nil {
		w.must(json.NewEncoder(&text).Encode(body))
	}
	request, err := http.NewRequestWithContext(w.t.Context(), method, w.url+path, &text)
	w.must(err)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	w.must(err)
	defer response.Body.Close()
	all, err := io.ReadAll(response.Body)
	w.must(err)
	return response.StatusCode, string(all)
}

// Wait waits for a condition. If the worker exits or time runs out, it fails with the end of the worker's log.
func (w *Worker) Wait(what string, condition func() bool) {
	w.t.Helper()
	for deadline := time.Now().Add(timeout); !condition(); {
		if w.process.WaitTimeout(300*time.Millisecond) || time.Now().After(deadline) {
			log := w.Log()
			w.t.Fatalf("gave up waiting for %s; Kafka Connect logged:\n%s", what, log[max(0, len(log)-8000):])
		}
	}
}

// URL returns the address of the REST API.
func (w *Worker) URL() string { return w.url }

// Log returns what the worker has logged so far.
func (w *Worker) Log() string {
	text, err := os.ReadFile(filepath.Join(w.dir, "log"))
	w.must(err)
	return string(text)
}

// Stop sends SIGTERM, which lets the worker store its offsets, and waits for its exit.
func (w *Worker) Stop() { w.must(w.process.End(syscall.SIGTERM, timeout)) }

// Kill sends SIGKILL and waits for the worker's exit.
func (w *Worker) Kill() { w.must(w.process.End(syscall.SIGKILL, timeout)) }

func (w *Worker) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("Kafka Connect: %v", err)
	}
}
