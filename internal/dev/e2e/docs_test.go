package e2e

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const docLSN = "0/1A2B3C8"

var (
	docFence = regexp.MustCompile(
		"(?m)^(?: *<!-- (not run|run by|before): ([^>]+) -->\n)? *```(sh|bash|shell|sql|ya?ml)\n((?s).*?)^ *```")
	docCommand     = regexp.MustCompile(`(?m)(?:^ *|sudo |\./|-- /|[|&;] )walrelay ([a-z](?:'[^'\n]*'|[^#|&;<>\n])*)`)
	docDevScripts  = regexp.MustCompile(`--setup '[^']*' -- `)
	docDSN         = regexp.MustCompile(`postgres://[^@\s]+@db(:5432)?/shop`)
	docCAFile      = regexp.MustCompile(`&sslrootcert=[\w/.-]+`)
	docTime        = regexp.MustCompile(`(--(?:from|to)-time) \S+`)
	docNeedsStream = regexp.MustCompile(`walrelay (status|snapshot|verify)|:8642`)
)

// docBlock is a block of commands in a page. README.md in this folder explains the marks.
type docBlock struct{ at, mark, note, language, text string }

func TestDocumentedCommandsWork(t *testing.T) {
	t.Parallel()
	harness.SkipInShort(t)
	root, counts := os.DirFS("../../.."), map[string]int{}
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/*/*.md"} {
		pages, err := fs.Glob(root, pattern)
		if err != nil || len(pages) == 0 {
			t.Fatalf("no pages match %s: %v", pattern, err)
		}
		for _, page := range pages {
			blocks := docBlocks(t, page)
			if path.Dir(page) == tasksFolder { // TestTheTasksShowWhatTheyPromise runs the blocks without a mark
				blocks = slices.DeleteFunc(blocks, func(b docBlock) bool { return b.mark == "" })
			}
			for _, b := range blocks {
				counts[b.language+" "+cmp.Or(strings.TrimPrefix(b.mark, "before"), "run")]++
			}
			t.Run(strings.ReplaceAll(strings.TrimPrefix(page, "docs/"), "/", "-"), func(t *testing.T) {
				t.Parallel()
				r := &docReader{t: t, dir: t.TempDir()}
				for _, b := range blocks {
					r.follow(b)
				}
			})
		}
	}
	t.Logf("blocks: %v", counts)
	if counts["sh run"] == 0 || counts["sql run"] == 0 || counts["yaml run"] == 0 {
		t.Error("blocks are missing: does docFence still match?")
	}
}

func docBlocks(t *testing.T, page string) []docBlock { return docBlocksFrom(t, page, "") }

// docBlocksFrom returns the blocks that follow a heading.
func docBlocksFrom(t *testing.T, page, heading string) (blocks []docBlock) {
	data, err := os.ReadFile("../../../" + page)
	if err != nil {
		t.Fatal(err)
	}
	text := string(data)
	from := strings.Index(text, heading)
	if from < 0 {
		t.Fatalf("%s has no heading %q", page, heading)
	}
	for _, at := range docFence.FindAllStringIndex(text, -1) {
		if at[0] < from {
			continue
		}
		m, line := docFence.FindStringSubmatch(text[at[0]:]), strings.Count(text[:at[0]], "\n")+1
		blocks = append(blocks, docBlock{fmt.Sprint(page, ":", line), m[1], m[2], m[3], m[4]})
	}
	return blocks
}

// docReader follows one page from top to bottom. Servers start when a block first needs them.
type docReader struct {
	t         *testing.T
	dir       string
	pg        *harness.PG
	yaml      string        // the page's latest configuration, which shop.yaml includes
	broker    string        // empty until the connector's first run
	connector *harness.Proc // nil while it is stopped
	admin     string
}

func (r *docReader) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("%v\nfix the block, or see \"Test the documentation\" in internal/dev/e2e/README.md", err)
	}
}

func (r *docReader) follow(b docBlock) {
	r.t.Log(b.at)
	switch b.mark {
	case "run by":
		r.sh(fmt.Sprintf(`grep -qr --include '*_test.go' '^func %s(' "$REPOSITORY"`, b.note))
		fallthrough
	case "not run":
		r.inspect(b)
		return
	case "before":
		r.stop()
		r.db().Exec(b.note)
	}
	switch b.language {
	case "sql":
		r.stop()
		r.db().Exec(b.text)
	case "yaml":
		r.firstRun(b.text)
	case "sh":
		r.commands(b.text)
	default:
		r.t.Fatalf("the block's language is %s; write sh or yaml", b.language)
	}
}

// inspect checks a block as far as that is possible without running it.
func (r *docReader) inspect(b docBlock) {
	switch b.language {
	case "sql": // PostgreSQL parses all statements before it runs the first.
		if _, err := r.db().TryQuery("SELECT 1/0;" + b.text); !strings.Contains(fmt.Sprint(err), "division by zero") {
			r.t.Fatal(err)
		}
	case "yaml":
		if text, ours := r.complete(b.text); ours {
			const secret = "0123456789abcdef0123456789abcdef"
			text = docCAFile.ReplaceAllString(text, "") // which the driver would open
			_, err := config.Parse([]byte(text), func(string) (string, bool) { return secret, true },
				func(string) ([]byte, error) { return []byte(secret), nil })
			r.must(err)
		}
	default:
		r.write("block.sh", b.text)
		r.sh("bash -n block.sh")
		// After the -- of walrelay dev, --help would belong to the user's command.
		text := docDevScripts.ReplaceAllString(strings.ReplaceAll(b.text, "\\\n", ""), "--setup true\n")
		for _, m := range docCommand.FindAllStringSubmatch(text, -1) {
			// An unknown flag fails. An unknown command gets the help of its parent.
			words, _, _ := strings.Cut(strings.TrimSpace(m[1]), " -")
			help := r.sh(`"$0" ` + m[1] + " --help")
			if strings.Contains(help, "[command]") && !strings.Contains(help, "walrelay "+words) {
				r.t.Errorf("walrelay %s is not a command", words)
			}
		}
	}
}

// complete adds the keys that a fragment leaves out, and reports whether it is a configuration of walrelay.
func (r *docReader) complete(fragment string) (text string, ours bool) {
	file := map[string]any{}
	var schema struct{ Properties map[string]any }
	r.must(yaml.Unmarshal([]byte(fragment), &file))
	r.must(yaml.Unmarshal(config.Schema(), &schema))
	for key := range file {
		ours = ours || schema.Properties[key] != nil
	}
	if _, isChart := file["defaults"].(map[string]any); isChart { // a key of the chart's values
		ours = false
	}
	for key, section := range map[string]map[string]any{
		"source": {"dsn": "postgres://walrelay@db/shop"},
		"kafka":  {"brokers": []string{"kafka:9092"}},
		"admin":  {"listen": "127.0.0.1:8642"},
	} {
		given, _ := file[key].(map[string]any)
		if given["host"] != nil {
			clear(section)
		}
		maps.Copy(section, given)
		file[key] = section
	}
	all := yamlMap{"name": "shop", "outbox": []any{yamlMap{"table": "public.outbox"}}}
	maps.Copy(all, file)
	data, err := yaml.Marshal(all)
	r.must(err)
	return string(data), ours
}

func (r *docReader) db() *harness.PG {
	if r.pg == nil {
		schema, err := os.ReadFile("testdata/docs.sql")
		r.must(err)
		r.pg = harness.Postgres(r.t, harness.Major(pgserver.DefaultMajor))
		r.pg.Exec(string(schema))
		r.write("salt", strings.Repeat("salt", 8))
		r.write("042.sql", "CREATE TABLE refunds (id int PRIMARY KEY)")
	}
	return r.pg
}

// local replaces the examples' addresses and paths.
func (r *docReader) local(text string) string {
	admin := cmp.Or(r.admin, "127.0.0.1:0")
	return strings.NewReplacer("kafka:9092", r.broker, "127.0.0.1:8642", admin, "db1:8642", admin, "/run/", r.dir+"/",
		"127.0.0.1:8643", "127.0.0.1:0").Replace(docDSN.ReplaceAllLiteralString(text, r.db().DSN()))
}

// firstRun starts from scratch with a configuration, and delivers the existing rows.
func (r *docReader) firstRun(fragment string) {
	if r.stop(); r.broker != "" {
		r.sh("walrelay reset -c shop.yaml")
	}
	kafka, err := kfake.NewCluster(kfake.NumBrokers(3))
	r.must(err)
	r.t.Cleanup(kafka.Close)
	r.broker = kafka.ListenAddrs()[0]
	r.yaml, _ = r.complete(fragment)
	r.write("shop.yaml", r.local(r.yaml))
	if log := r.sh("walrelay run -c shop.yaml"); fragment != "" && strings.Contains(log, logmsg.TableSetAside) {
		r.t.Fatal(log)
	}
}

func (r *docReader) commands(script string) {
	if r.broker == "" {
		r.firstRun("")
	}
	if docTime.MatchString(script) || strings.Contains(script, docLSN) {
		script = r.inRetainedWAL(script)
	}
	if docNeedsStream.MatchString(script) {
		r.start()
	} else {
		r.stop()
	}
	// The one connector of this reader also sends the outbox.
	r.sh(strings.ReplaceAll(r.local(script), "-c shop-events.yaml", "-c shop.yaml"))
	// "snapshot" only stores a request. A later verify would refuse the table while it is being read.
	if strings.Contains(script, "walrelay snapshot") {
		r.stop()
		r.sh("walrelay run -c shop.yaml")
	}
}

// inRetainedWAL replaces the examples' LSN and times with a point between the anchor slot and the checkpoint.
func (r *docReader) inRetainedWAL(script string) string {
	const passed = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1 AND confirmed_flush_lsn > $2"
	r.start()
	r.pg.WaitValue("1", passed, "walrelay_shop_anchor", "0/0")
	r.pg.Exec("UPDATE orders SET cents = cents + 1")
	lsn, now := r.pg.Value("SELECT pg_current_wal_lsn()"), time.Now().UTC().Format(time.RFC3339Nano)
	r.pg.Exec("UPDATE orders SET cents = cents + 1")
	r.pg.WaitValue("1", passed, "walrelay_shop", lsn)
	return docTime.ReplaceAllString(strings.ReplaceAll(script, docLSN, lsn), "$1 "+now)
}

func (r *docReader) start() {
	if r.connector != nil {
		return
	}
	r.connector = harness.Start(r.t, nil, "run", "-c", filepath.Join(r.dir, "shop.yaml"))
	r.admin = r.connector.Admin().Addr
	waitStreaming(r.connector)
	r.write("shop.yaml", r.local(r.yaml))
	r.sh("walrelay status -c shop.yaml")
}

func (r *docReader) stop() {
	if r.connector != nil {
		r.connector.Term()
		r.connector.Wait(longTimeout)
		r.connector, r.admin = nil, ""
		r.write("shop.yaml", r.local(r.yaml))
	}
	r.db().WaitValue("0", `SELECT count(*) FROM pg_stat_activity
		WHERE datname = current_database() AND application_name LIKE 'walrelay%'`)
}

func (r *docReader) write(file, text string) {
	r.must(os.WriteFile(filepath.Join(r.dir, file), []byte(text), 0o600))
}

// docShell answers questions, ends the commands that would run until Ctrl-C, and allows for a slow machine.
const docShell = `walrelay() {
  case "$* " in
    run\ *)            "$0" "$@" --until-caught-up;;
    status\ *)         until "$0" "$@"; do sleep 0.1; done;; # a slow delivery makes it unready for a moment
    init\ *)           "$0" "$@" --force --name first;;
    *\ --migration\ *) "$0" "$@" --migration-timeout 2m;;
    tail*\ -f\ *)      rm -f out; "$0" "$@" >out & until [ -s out ]; do kill -0 $!; sleep 0.1; done; kill $!; wait $!;;
    *)                 "$0" "$@" <<<yes;;
  esac
}
curl() { command curl --fail --noproxy '*' "$@"; }
`

// sh runs a script, every command of which must succeed, and returns its output.
func (r *docReader) sh(script string) string {
	binary := harness.Binary(r.t)
	repository, err := filepath.Abs("../../..")
	r.must(err)
	ctx, cancel := context.WithTimeout(r.t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-ec", docShell+script, binary)
	cmd.Dir, cmd.Env = r.dir, append(os.Environ(), "REPOSITORY="+repository)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.must(fmt.Errorf("%w:\n%s\n%s", err, script, out))
	}
	return string(out)
}
