//go:build debezium

package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const apicurioVersion, confluentAPI = "3.3.3", "/apis/ccompat/v7"

var (
	saveAvro    = flag.Bool("save-avro", false, "rewrite testdata/avro/debezium.json")
	apicurioURL = flag.String("apicurio", "", "URL of a running Apicurio Registry; by default one is started")
)

func TestApicurio(t *testing.T) {
	t.Parallel()
	url := *apicurioURL
	if url == "" {
		url = startApicurio(t)
	}
	t.Run("takeover", func(t *testing.T) {
		theirs := runDebeziumWithAvro(t, url)
		if *saveAvro {
			text, err := json.MarshalIndent(theirs, "", " ")
			failOn(t, err)
			failOn(t, os.WriteFile("testdata/avro/debezium.json", append(text, '\n'), 0o644))
		}
		compareAvro(t, theirs, url+confluentAPI)
	})
	for name, format := range registryFormats {
		t.Run(name, func(t *testing.T) {
			c := testRegistryFormat(t, format, yamlMap{"url": url + confluentAPI, "compatibility": "BACKWARD"})
			c.pg.Exec("ALTER TABLE t DROP f; UPDATE t SET v = 'dropped'")
			if name != "avro" { // see docs/reference/formats.md
				c.expectOutput("run --until-caught-up", 1, "rejects the schema")
				c.setRegistry(yamlMap{"compatibility": "NONE"})
			}
			c.catchUp()
			c.expectOutput("verify", 4, "their schema cannot express")
		})
	}
	t.Run("incompatible", func(t *testing.T) { testIncompatibleSchema(t, url+confluentAPI, func() {}) })
}

// startApicurio runs the registry with the Java of JAVA_HOME, if that is set.
func startApicurio(t *testing.T) (url string) {
	dir, java := t.TempDir(), "java"
	fetch := exec.CommandContext(t.Context(), "sh", "-ec", "mvn -q -B dependency:copy -DoutputDirectory=. "+
		"-Dartifact=io.apicurio:apicurio-registry-app:"+apicurioVersion+":tar.gz:all; tar xzf *.tar.gz")
	fetch.Dir, fetch.Stdout, fetch.Stderr = dir, t.Output(), t.Output()
	failOn(t, fetch.Run())
	free, err := net.Listen("tcp", "127.0.0.1:0")
	failOn(t, err)
	failOn(t, free.Close())
	if home := os.Getenv("JAVA_HOME"); home != "" {
		java = filepath.Join(home, "bin", "java")
	}
	cmd := exec.Command(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dquarkus.http.host=127.0.0.1",
		fmt.Sprint("-Dquarkus.http.port=", free.Addr().(*net.TCPAddr).Port), "-Dquarkus.management.port=0",
		"-jar", filepath.Join(dir, "quarkus-run.jar"))
	cmd.Stderr = os.Stderr
	process, err := pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	failOn(t, err)
	t.Cleanup(func() { failOn(t, process.End(syscall.SIGKILL, time.Minute)) })
	url = "http://" + free.Addr().String()
	harness.WaitFor(t, "Apicurio Registry", 5*time.Minute, func() (bool, error) {
		if !process.Running() {
			t.Fatal("Apicurio Registry has exited; set JAVA_HOME to Java 25")
		}
		response, err := http.Get(url + confluentAPI + "/subjects")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK, nil
	})
	return url
}

func runDebeziumWithAvro(t *testing.T, url string) []avroTopic {
	pg, kafka := harness.Postgres(t), harness.Kafka(t, harness.FakeOption(debeziumserver.FakeOption()))
	pg.Exec(avroFile(t, "schema.sql") + "INSERT INTO last VALUES (0)")
	config := debeziumserver.Source(t, "avro", pg.DSN(), map[string]string{
		"schema.name.adjustment.mode": "avro", "field.name.adjustment.mode": "avro",
		"topic.creation.default.partitions": "1",
	})
	for _, converter := range []string{"key.converter", "value.converter"} {
		config[converter] = "io.apicurio.registry.utils.converter.AvroConverter"
		config[converter+".apicurio.registry.url"] = url + "/apis/registry/v2"
		config[converter+".apicurio.registry.as-confluent"] = "true"
		config[converter+".apicurio.registry.use-id"] = "contentId"
		config[converter+".apicurio.registry.auto-register"] = "true"
		config[converter+".apicurio.registry.dereference-schema"] = "true"
		config[converter+".apicurio.registry.headers.enabled"] = "false"
	}
	kafka.CreateTopic(t, "avro.public.last", 1)
	w := debeziumserver.Start(t, debeziumserver.Options{
		Brokers:   kafka.Brokers(),
		Artifacts: []string{"io.apicurio:apicurio-registry-utils-converter:2.6.2.Final"},
	})
	w.Add("avro", config)
	wait := func(n int) {
		w.Wait("a barrier", func() bool { return w.Running("avro") && len(kafka.Committed(t, "avro.public.last")) == n })
	}
	wait(1)
	pg.Exec(avroFile(t, "changes.sql"))
	wait(2)
	w.Stop()
	return readAvroTopics(t, kafka, url+confluentAPI)
}
