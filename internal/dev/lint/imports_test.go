package lint_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path"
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
		for _, imported := range listed.Imports {
			p.imports = append(p.imports, relative(imported))
		}
		pkgs = append(pkgs, p)
	}
}

func relative(p string) string { return strings.TrimPrefix(p, module+"/") }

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
		{"internal/relay", []string{"router", "snapshot", "replication", "checkpoint", "internal/kafka", "internal/relay/admin"}},
		{"router", []string{"router/format", "router/outbox", "replication", "checkpoint"}},
		{"router/format", []string{"replication"}},
		{"snapshot", []string{pgconn, "replication", "checkpoint"}},
		{"replication", []string{pgconn, "checkpoint"}},
		{"internal/kafka", []string{kgo, "checkpoint", "router"}},
		{"internal/outbox", []string{kgo, pgconn, "router", "replication"}},
		{"internal/dev/harness", []string{kgo, pgconn, "internal/command/demo/pgserver"}},
		{"internal/command/newthing", []string{"internal/relay/anchor", "internal/tables/survey"}},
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
		{"internal/command/verify", []string{"internal/command/credentials"}},
		{"internal/tables/capture", []string{"internal/command/verify"}},
		{"internal/tables/repair", []string{"internal/tables/verify"}},
		{"internal/tables/capture", []string{"internal/tables/verify"}},
		{"internal/outbox", []string{"internal/tables/capture"}},
		{"router/lookup", []string{"internal/tables/content"}},
		{"internal/tables/survey", []string{"internal/tables/capture"}},
		{"internal/tables/membership", []string{"internal/tables/repair"}},
		{"internal/tables/repair", []string{"internal/tables/membership"}},
		{"internal/tables/tablestate", []string{"internal/tables/membership"}},
		{"internal/tables/stale", []string{"internal/tables/membership"}},
		{"internal/kafka/fold", []string{"internal/tables/stale"}},
		{"internal/command/check", []string{"internal/command/wiring"}},
		{"internal/relay/polling", []string{"internal/relay"}},
		{"internal/command/demo", []string{"internal/dev/harness"}},
		{"router", []string{"router/lookup"}},
		{"router/lookup", []string{"internal/kafka"}},
		{"internal/kafka", []string{"router/lookup"}},
		{"internal/kafka", []string{"internal/kafka/fold"}},
		{"internal/config", []string{"internal/postgres"}},
		{"internal/connector", []string{"internal/outbox"}},
		{"internal/outbox", []string{"internal/tables/stale"}},
		{"internal/relay/admin", []string{kgo}},
		{"internal/relay/admin", []string{"internal/tables/tablestate"}},
		{"internal/tables/newthing", []string{"fmt"}},
		{"internal/newthing", []string{"fmt"}},
		{"stray", []string{"fmt"}},
	} {
		if got := checkImports([]pkg{bad}); len(got) != 1 {
			t.Errorf("%v: %d complaints, want one", bad, len(got))
		}
	}
}

// folders has the folders of the product, the lowest first. A package imports only from its own and from lower ones.
var folders = []string{
	"internal/base", "checkpoint", "internal/config", "internal/postgres", "replication", "snapshot", "router",
	"internal/kafka", "internal/connector", "internal/outbox", "internal/tables", "internal/recovery", "internal/relay",
	"internal/command", "cmd",
}

// layer is a finer order, which also holds inside a folder. A package imports from its own layer and from lower ones.
// forbidden has further rules.
type layer int

const (
	unknown    layer = iota
	leaf             // imports nothing of ours
	stored           // checkpoint
	support          // configuration and PostgreSQL's sessions; independent of the pipeline
	source           // replication
	transform        // snapshot, and the router's core
	sink             // internal/kafka
	folding          // reads a topic by key
	deciding         // remembers the state of a table, and decides what it needs
	lookingUp        // finds out what the router's callbacks return
	detecting        // notices that a topic may differ from its table
	repairing        // makes the topic equal again
	connecting       // what every command needs
	observing        // what an operator sees
	marking          // the rows of outboxes
	owning           // the other connectors of a database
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

// separate has the layers whose parts do not import each other.
var separate = []layer{support, transform, loop}

// layers has the parts of the tree. A part is a package with those below it that have no row of their own.
var layers = map[string]layer{
	"internal/base":                leaf,
	"checkpoint":                   stored,
	"checkpoint/advise":            support,
	"internal/config":              support,
	"internal/postgres":            support,
	"replication":                  source,
	"router":                       transform,
	"snapshot":                     transform,
	"internal/kafka":               sink,
	"internal/kafka/fold":          folding,
	"internal/connector/gapstate":  deciding,
	"internal/tables/stale":        deciding,
	"internal/tables/tablestate":   deciding,
	"router/bindings":              lookingUp,
	"router/lineage":               lookingUp,
	"router/lookup":                lookingUp,
	"router/registry":              lookingUp,
	"internal/tables/content":      detecting,
	"internal/tables/membership":   detecting,
	"internal/tables/partitions":   detecting,
	"internal/tables/audit":        repairing,
	"internal/tables/repair":       repairing,
	"internal/tables/sweep":        repairing,
	"internal/connector":           connecting,
	"internal/command/credentials": connecting,
	"internal/relay/admin":         observing,
	"internal/relay/tracing":       observing,
	"internal/outbox":              marking,
	"internal/outbox/ownership":    owning,
	"internal/tables/guard":        surveying,
	"internal/tables/survey":       surveying,
	"internal/tables/capture":      capturing,
	"internal/tables/verify":       verifying,
	"internal/recovery":            recovering,
	"internal/relay":               loop,
	"internal/relay/polling":       loop,
	"internal/command":             job,
	"internal/command/wiring":      wiring,
	"internal/dev":                 testAid,
	"cmd":                          command,
	"deploy":                       command,
	"examples":                     command,
}

const (
	demo    = "internal/command/demo"
	sandbox = "internal/command/sandbox" // walrelay dev
)

// partOf returns the row of layers that applies to p, such as router for router/outbox, or ".".
func partOf(p string) string {
	for layers[p] == unknown && p != "." {
		p = path.Dir(p)
	}
	return p
}

func layerOf(p string) layer { return layers[partOf(p)] }

// heightOf returns the index of p's folder in folders. The examples, and all else outside them, stand above.
func heightOf(p string) int {
	for i, folder := range folders {
		if p == folder || strings.HasPrefix(p, folder+"/") {
			return i
		}
	}
	return len(folders)
}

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
			complaints = append(complaints, p.path+" has no layer: move it into one of the folders, or give it a row in layers")
		}
	}
	return complaints
}

// forbidden returns why p must not import another package, or "" if it may.
func forbidden(p, imported string) string {
	from, to := layerOf(p), layerOf(imported)
	isComponent := folding <= from && from <= recovering && from != observing // shared by the running connector and the commands
	mayUseClients := isComponent || from == job || partOf(p) == "examples" ||
		p == "internal/relay/polling" || p == "internal/relay/anchor"
	switch {
	case imported == "internal/command/credentials" && p != "cmd/walrelay" && from != wiring:
		return "the cloud libraries are large; take callbacks from internal/command/wiring"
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
		// internal/config only parses the connection string, and internal/postgres only sets up connections of others.
		if !mayUseClients && p != "replication" && p != "snapshot" && from != support {
			return "in the pipeline, only replication and snapshot connect to PostgreSQL"
		}
	case partOf(p) == "router" && slices.Contains([]string{"net", "net/http", "os", "internal/base/connect"}, imported):
		return "the router's core does no I/O"
	case from == repairing && imported == "internal/tables/membership":
		return "repair learns what was noticed from internal/tables/tablestate"
	case to == unknown: // not ours
	case from == leaf:
		return "it imports nothing of ours"
	case partOf(p) == partOf(imported):
	case from == job && imported == "internal/relay":
		return "commands run beside the relay, not on top of it"
	case from == observing && to > sink && imported != "internal/connector":
		return "what an operator sees comes as values and callbacks"
	case to > from, to == from && slices.Contains(separate, from):
		return "imports point to lower layers only (see layers)"
	case heightOf(imported) > heightOf(p):
		return "imports point to lower folders only (see folders)"
	}
	return ""
}

func isKafkaClient(p string) bool {
	return strings.HasPrefix(p, "github.com/twmb/franz-go") && !strings.HasSuffix(p, "/kmsg") && !strings.HasSuffix(p, "/kerr")
}

// isPostgresClient matches packages that open connections. Value and message codecs are unrestricted.
func isPostgresClient(p string) bool {
	return p == "github.com/jackc/pgx/v5" || strings.HasPrefix(p, "github.com/jackc/pgx/v5/pgconn") ||
		strings.HasPrefix(p, "github.com/jackc/pgx/v5/pgxpool")
}
