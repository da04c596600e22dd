//go:build consumers

package consumers

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// moto imitates AWS on the loopback interface. It prints its URL, and has one registry.
const moto = `
import boto3, threading
from moto.server import ThreadedMotoServer
server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
server.start()
url = "http://%s:%d" % server.get_host_and_port()
boto3.client("glue", endpoint_url=url).create_registry(RegistryName="shop")
print(url, flush=True)
threading.Event().wait()`

func TestAnotherLibraryDecodesTheRecordsOfGlue(t *testing.T) {
	libs := pythonPath(t)
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_SESSION_TOKEN": "", "NO_PROXY": "127.0.0.1",
		"AWS_DEFAULT_REGION": "eu-west-1", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
	server := harness.StartProgram(t, "env", nil, libs, python(t), "-c", moto)
	harness.WaitFor(t, "moto to start", timeout, func() (bool, error) {
		return strings.HasSuffix(server.Stdout(), "\n") || !server.Running(), nil
	})
	url := strings.TrimSpace(server.Stdout())
	if url == "" {
		t.Fatal("moto has not started")
	}
	s := newSource(t, map[string]yamlMap{"glue": {"key": "avro", "value": "avro", "schema-registry": yamlMap{
		"kind": "glue", "region": "eu-west-1", "registry": "shop", "url": url, "compatibility": "BACKWARD_TRANSITIVE",
	}}}, url)
	s.expectTables(t, s.runConsumer(t, libs, python(t), testdata(t, "client.py"), "glue"), "glue")
	// A decimal NaN is null in Avro, so its table is compared only in part. A difference has the exit code 3.
	verify := exec.CommandContext(t.Context(), harness.Binary(t), "verify", "-c", s.files["glue"])
	out, err := verify.CombinedOutput()
	if verify.ProcessState.ExitCode() != 4 || !strings.Contains(string(out), "their schema cannot express") {
		t.Errorf("verify: %v\n%s", err, out)
	}
}
