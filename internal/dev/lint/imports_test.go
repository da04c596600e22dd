package lint_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/walrelay/walrelay"

// pkg is the `go list` output for a package. Our import paths are relative to the module.
type pkg struct {
	path    string
	imports []string
}

// mustList lists the packages of the module with the imports of their non-test files.
func mustList(t *testing.T, root string) []pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Imports", "./...")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			t.Fatalf("go list: %v: %s", err, exit.Stderr)
		}
		t.Fatal(err)
	}
	var pkgs []pkg
	for decoder := json.NewDecoder(bytes.NewReader(out)); ; {
		var listed struct {
			ImportPath string
			Imports    []string
		}
		err := decoder.Decode(&listed)
		if errors.Is(err, io.EOF) {
			return pkgs
		}
		if err != nil {
			t.Fatal(err)
		}
		p := pkg{path: relative(listed.ImportPath)}
		for _, path := range listed.Imports {
			p.imports = append(p.imports, relative(path))
		}
		pkgs = append(pkgs, p)
	}
}

func relative(path string) string { return strings.TrimPrefix(path, module+"/") }

func TestImports(t *testing.T) {
	pkgs := mustList(t, mustRoot(t))
	if len(pkgs) < 3 {
		t.Fatalf("only %d packages: are these all?", len(pkgs))
	}
	for _, complaint := range checkImports(pkgs) {
		t.Error(complaint)
	}
}

// TestImportRulesBite checks that each rule rejects a violation.
func TestImportRulesBite(t *testing.T) {
	pgconn, kgo := "github.com/jackc/pgx/v5/pgconn", "github.com/twmb/franz-go/pkg/kgo"
	allowed := []pkg{
		{"cmd/walrelay", []string{"internal/relay", "internal/config", "internal/command/demo"}},
		{"internal/relay", []string{"router", "snapshot", "replication", "checkpoint", "internal/kafka", "internal/observe/admin"}},
		{"router", []string{"router/format", "router/outbox", "replication", "checkpoint"}},
		{"router/format", []string{"replication"}},
		{"snapshot", []string{pgconn, "replication", "checkpoint"}},
		{"replication", []string{pgconn, "checkpoint"}},
		{"internal/kafka", []string{kgo, "checkpoint", "router"}},
		{"internal/outbox", []string{kgo, pgconn, "router", "replication"}},
		{"internal/dev/harness", []string{kgo, pgconn, "internal/command/demo/pgserver"}},
		{"internal/command/newthing", []string{"internal/relay/anchor", "internal/survey"}},
	}
	if got := checkImports(allowed); len(got) > 0 {
		t.Errorf("allowed, yet complained about: %v", got)
	}
	for _, bad := range []pkg{
		{"snapshot", []string{"router"}},
		{"snapshot", []string{kgo}},
		{"replication", []string{"snapshot"}},
		{"router", []string{pgconn}},
		{"router/format", []string{kgo}},
		{"replication", []string{kgo}},
		{"checkpoint", []string{"replication"}},
		{"checkpoint", []string{"internal/config"}},
		{"router", []string{kgo}},
		{"router", []string{"net"}},
		{"router", []string{"snapshot"}},
		{"router", []string{"internal/kafka"}},
		{"router/outbox", []string{"internal/outbox"}},
		{"snapshot", []string{"internal/kafka"}},
		{"internal/kafka", []string{pgconn}},
		{"internal/kafka", []string{"internal/relay"}},
		{"internal/outbox", []string{"internal/relay"}},
		{"internal/command/replay", []string{"internal/relay"}},
		{"internal/base/connect", []string{"checkpoint"}},
		{"internal/config", []string{"internal/relay"}},
		{"internal/relay", []string{kgo}},
		{"internal/relay", []string{"internal/command/demo"}},
		{"internal/relay", []string{"internal/dev/harness"}},
		{"cmd/walrelay", []string{pgconn}},
		{"cmd/walrelay", []string{"internal/command/demo/pgserver"}},
		{"internal/command/verify", []string{"internal/command/demo"}},
		{"internal/kafka", []string{"github.com/twmb/franz-go/pkg/kfake"}},
		{"internal/command/verify", []string{"internal/connector/credentials"}},
		{"internal/capture", []string{"internal/command/verify"}},
		{"internal/repair", []string{"internal/verify"}},
		{"internal/capture", []string{"internal/verify"}},
		{"internal/outbox", []string{"internal/capture"}},
		{"internal/routing", []string{"internal/detect/content"}},
		{"internal/survey", []string{"internal/capture"}},
		{"internal/detect/membership", []string{"internal/repair"}},
		{"internal/repair", []string{"internal/detect/membership"}},
		{"internal/tablestate", []string{"internal/detect/membership"}},
		{"internal/tablestate/policy", []string{"internal/detect/membership"}},
		{"internal/fold", []string{"internal/tablestate/stale"}},
		{"internal/command/check", []string{"internal/wiring"}},
		{"internal/polling", []string{"internal/relay"}},
		{"internal/command/demo", []string{"internal/dev/harness"}},
		{"internal/newthing", []string{"fmt"}},
		{"stray", []string{"fmt"}},
	} {
		if got := checkImports([]pkg{bad}); len(got) != 1 {
			t.Errorf("%v: %d complaints, want one", bad, len(got))
		}
	}
}

// layer is a folder's place in the direction of imports. A package imports from its own folder and from lower layers,
// so folders that share a layer do not import each other. forbidden has further rules.
type layer int

const (
	unknown    layer = iota
	leaf             // imports nothing of ours
	stored           // checkpoint
	support          // configuration and PostgreSQL's sessions; independent of the pipeline
	source           // replication
	transform        // snapshot and router
	sink             // internal/kafka
	observing        // what an operator sees
	folding          // reads a topic by key
	deciding         // remembers the state of a table, and decides what it needs
	routing          // creates routers
	detecting        // notices that a topic may differ from its table
	repairing        // makes the topic equal again
	marking          // the rows of outboxes
	connecting       // what every command needs
	surveying        // which tables are captured
	capturing        // the Coordinator
	verifying        // compares tables with topics
	recovering       // moves the checkpoint and the slot
	loop             // the running connector
	job              // commands
	wiring           // from the configuration to options
	testAid          // for tests, benchmarks and the demo; may import anything
	command
)

// layers has every folder at the top level and under internal.
var layers = map[string]layer{
	"internal/base":       leaf,
	"checkpoint":          stored,
	"internal/advise":     support,
	"internal/config":     support,
	"internal/pgsession":  support,
	"replication":         source,
	"router":              transform,
	"snapshot":            transform,
	"internal/kafka":      sink,
	"internal/observe":    observing,
	"internal/fold":       folding,
	"internal/tablestate": deciding,
	"internal/routing":    routing,
	"internal/detect":     detecting,
	"internal/repair":     repairing,
	"internal/outbox":     marking,
	"internal/connector":  connecting,
	"internal/survey":     surveying,
	"internal/capture":    capturing,
	"internal/verify":     verifying,
	"internal/recovery":   recovering,
	"internal/polling":    loop,
	"internal/relay":      loop,
	"internal/command":    job,
	"internal/wiring":     wiring,
	"internal/dev":        testAid,
	"cmd":                 command,
	"deploy":              command,
	"examples":            command,
}

const (
	demo    = "internal/command/demo"
	sandbox = "internal/command/sandbox" // walrelay dev
)

// treeOf returns the folder that decides p's layer, such as router for router/outbox.
func treeOf(p string) string {
	parts := strings.Split(p, "/")
	if parts[0] == "internal" && len(parts) > 1 {
		return "internal/" + parts[1]
	}
	return parts[0]
}

func layerOf(p string) layer { return layers[treeOf(p)] }

func inDemo(p string) bool { return p == demo || strings.HasPrefix(p, demo+"/") }

func checkImports(pkgs []pkg) []string {
	var complaints []string
	for _, p := range pkgs {
		for _, imported := range p.imports {
			if why := forbidden(p.path, imported); why != "" {
				complaints = append(complaints, fmt.Sprintf("%s must not import %s: %s", p.path, imported, why))
			}
		}
		if layerOf(p.path) == unknown {
			complaints = append(complaints, p.path+" has no layer: move it into one of the folders under internal")
		}
	}
	return complaints
}

// forbidden returns why p must not import another package, or "" if it may.
func forbidden(p, imported string) string {
	from, to := layerOf(p), layerOf(imported)
	isComponent := folding <= from && from <= recovering // shared by the running connector and the commands
	mayUseClients := isComponent || from == job || treeOf(p) == "examples" ||
		p == "internal/polling" || p == "internal/relay/anchor"
	switch {
	case imported == "internal/connector/credentials" && p != "cmd/walrelay" && from != wiring:
		return "the cloud libraries are large; take callbacks from internal/wiring"
	case from == testAid:
	case to == testAid:
		return "internal/dev is never in the binary"
	case imported == demo && p != "cmd/walrelay" && p != sandbox, imported == sandbox && p != "cmd/walrelay":
		return "only the commands demo and dev use the demo and the sandbox"
	case inDemo(imported) && imported != demo || strings.HasSuffix(imported, "/kfake"):
		if !inDemo(p) && p != sandbox {
			return "outside of tests, only the demo and the sandbox use temporary servers"
		}
	case isKafkaClient(imported):
		if !mayUseClients && from != sink {
			return "in the pipeline, only internal/kafka connects to Kafka"
		}
	case isPostgresClient(imported):
		// internal/config only parses the connection string, and internal/pgsession only sets up connections of others.
		if !mayUseClients && p != "replication" && p != "snapshot" && from != support {
			return "in the pipeline, only replication and snapshot connect to PostgreSQL"
		}
	case treeOf(p) == "router" && slices.Contains([]string{"net", "net/http", "os", "internal/base/connect"}, imported):
		return "the router does no I/O"
	case from == repairing && imported == "internal/detect/membership":
		return "repair learns what was noticed from internal/tablestate"
	case to == unknown: // not ours
	case from == leaf:
		return "it imports nothing of ours"
	case treeOf(p) == treeOf(imported):
	case from == job && imported == "internal/relay":
		return "commands run beside the relay, not on top of it"
	case to >= from:
		return "imports point to lower layers only (see layers)"
	}
	return ""
}

func isKafkaClient(path string) bool {
	return strings.HasPrefix(path, "github.com/twmb/franz-go") && !strings.HasSuffix(path, "/kmsg") && !strings.HasSuffix(path, "/kerr")
}

// isPostgresClient matches packages that open connections. Value and message codecs are unrestricted.
func isPostgresClient(path string) bool {
	return path == "github.com/jackc/pgx/v5" || strings.HasPrefix(path, "github.com/jackc/pgx/v5/pgconn") ||
		strings.HasPrefix(path, "github.com/jackc/pgx/v5/pgxpool")
}
