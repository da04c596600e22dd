package e2e

import (
	"cmp"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
)

const tasksFolder = "docs/how-to"

var (
	taskFence   = regexp.MustCompile("(?ms)^(<!-- [^>]+ -->\n)?```(\\w+)\n(.*?)^```")
	taskFile    = regexp.MustCompile(`^# (shop(?:-events)?\.yaml)\n`)
	taskService = regexp.MustCompile(`^(?:ssh (relay-2) )?sudo systemctl (start|stop|reload) ([^#]+)`)
	taskExit    = regexp.MustCompile(`# exits with (\d)`)
	// taskQuery matches what changes nothing, and may be repeated until the connector has caught up.
	taskQuery = regexp.MustCompile(`^(SELECT \w+[, ]|walrelay (status|tail|verify) )`)
	// taskPorts are the admin ports that init chooses.
	taskPorts = map[string]string{"shop-events": "8643", "shop": "8644"}
)

// taskStep is a block of a page, with the output that the page shows for it.
type taskStep struct{ language, text, shown string }

// taskSteps returns the blocks without a mark. A text block is the output of the block before it.
func taskSteps(page string) (steps []taskStep) {
	marked := true
	for _, m := range taskFence.FindAllStringSubmatch(page, -1) {
		switch language := m[2]; {
		case language != "text":
			if marked = m[1] != ""; !marked {
				steps = append(steps, taskStep{language: language, text: m[3]})
			}
		case !marked:
			steps[len(steps)-1].shown += m[3]
		}
	}
	return steps
}

// Each page begins where the guide ends: two connectors stream, with only the rights that check prints.
func TestTheTasksShowWhatTheyPromise(t *testing.T) {
	t.Parallel()
	harness.SkipInShort(t)
	root := os.DirFS("../../..")
	pages, err := fs.Glob(root, tasksFolder+"/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("%s has no pages: %v", tasksFolder, err)
	}
	for _, page := range pages {
		text, err := fs.ReadFile(root, page)
		if err != nil {
			t.Fatal(err)
		}
		steps := taskSteps(string(text))
		if len(steps) == 0 { // each block names its test, or the reason why it cannot run
			continue
		}
		t.Run(path.Base(page), func(t *testing.T) {
			t.Parallel()
			r := startTaskReader(t)
			for _, step := range steps {
				r.follow(step)
			}
		})
	}
}

// taskReader operates the guide's connectors on the hosts relay-1 and relay-2.
type taskReader struct {
	*guideReader
	kafka     *kadm.Client
	addresses map[string]string        // by the address in the manual, such as relay-1:8644
	instances map[string]*harness.Proc // likewise
	began     time.Time                // replaces the start of a replay
}

func startTaskReader(t *testing.T) *taskReader {
	r := &taskReader{guideReader: startGuideReader(t, harness.Setting("ssl", "on")),
		addresses: map[string]string{}, instances: map[string]*harness.Proc{}}
	r.kafka = r.secureKafka()
	r.install(r.kafka)
	for name, port := range taskPorts {
		r.addresses["relay-1:"+port], r.addresses["relay-2:"+port] = r.unusedAddress(), r.unusedAddress()
		r.edit(name+".yaml", "admin: {listen: '"+r.addresses["relay-1:"+port]+"'}")
		r.sh(0, "walrelay run --until-caught-up -c "+name+".yaml")
		r.service("relay-1", "start", name)
	}
	r.pg.WaitValue("2", "SELECT count(confirmed_flush_lsn) FROM pg_replication_slots WHERE slot_name LIKE '%_anchor'")
	r.began = time.Now()
	return r
}

// unusedAddress is for admin.listen. The file must name the port, because commands find the connector by the file.
func (r *taskReader) unusedAddress() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	r.must(err)
	r.must(listener.Close())
	return listener.Addr().String()
}

func (r *taskReader) follow(step taskStep) {
	switch step.language {
	case "yaml":
		name := taskFile.FindStringSubmatch(step.text)
		if name == nil {
			r.t.Fatalf("the block's first line must name its file:\n%s", step.text)
		}
		if strings.Contains(step.text, "new-kafka:9093") && !r.isMoved() {
			r.kafka = r.secureKafka()
			r.addresses["new-kafka:9093"] = r.broker
		}
		r.edit(name[1], step.text)
	case "sql":
		r.write("step.sql", strings.ReplaceAll(step.text, "TO walrelay", "TO "+r.role))
		r.expect(step, []string{"psql -X -v ON_ERROR_STOP=1 postgres://postgres@db/shop -f step.sql"})
	case "sh":
		r.expect(step, commandsIn(step.text))
	default:
		r.t.Fatalf("the block's language is %s; write sh, sql or yaml, and text for an output", step.language)
	}
}

func (r *taskReader) isMoved() bool { return r.addresses["new-kafka:9093"] != "" }

// expect runs a step's commands, and requires their exit codes and the output that the page shows.
func (r *taskReader) expect(step taskStep, commands []string) {
	mayRepeat := taskQuery.MatchString(step.text) && !strings.Contains(step.text, "--repair")
	harness.WaitFor(r.t, step.text, longTimeout, func() (bool, error) {
		output, err := r.runAll(commands)
		if err == nil && !hasLines(output, step.shown) {
			err = fmt.Errorf("the page shows\n%sbut the output is\n%s", step.shown, output)
		}
		if err != nil && !mayRepeat {
			r.t.Fatal(err)
		}
		return err == nil, nil
	})
}

func (r *taskReader) runAll(commands []string) (output string, err error) {
	for _, command := range commands {
		if m := taskService.FindStringSubmatch(command); m != nil {
			for unit := range strings.FieldsSeq(m[3]) {
				r.service(cmp.Or(m[1], "relay-1"), m[2], strings.TrimPrefix(unit, "walrelay@"))
			}
			continue
		}
		if strings.HasSuffix(command, "sh -e fix.sh") {
			r.must(hosting.RunKafkaScript(r.t.Context(), r.kafka, r.sh(0, "cat fix.sh")))
			continue
		}
		text, code := r.run(command)
		output += text
		want := "0"
		if m := taskExit.FindStringSubmatch(command); m != nil {
			want = m[1]
		}
		if strconv.Itoa(code) != want {
			return output, fmt.Errorf("%s exits with %d, want %s", command, code, want)
		}
	}
	return output, nil
}

// run answers a command's question with yes. The output has the manual's names in place of the test's.
func (r *taskReader) run(command string) (output string, code int) {
	cmd := exec.CommandContext(r.t.Context(), "sh", "-c", `walrelay() { "$0" "$@"; }; `+r.here(command), harness.Binary(r.t))
	cmd.Dir, cmd.Stdin = r.dir, strings.NewReader("yes\n")
	cmd.Env = append(os.Environ(), "TZ=UTC")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		r.t.Fatal(err)
	}
	output = strings.NewReplacer(r.role, "walrelay", r.pg.Name, "shop", r.dir, "/etc/walrelay").Replace(string(out))
	for shown, address := range r.addresses {
		output = strings.ReplaceAll(output, address, shown)
	}
	r.t.Logf("$ %s\n%s", command, output)
	return output, cmd.ProcessState.ExitCode()
}

// here replaces the manual's addresses and times with the test's.
func (r *taskReader) here(text string) string {
	for shown, address := range r.addresses {
		text = strings.ReplaceAll(text, shown, address)
	}
	return r.local(docTime.ReplaceAllString(text, "$1 "+r.began.UTC().Format(time.RFC3339Nano)))
}

// service does what systemctl would, and waits for the result.
func (r *taskReader) service(host, action, name string) {
	address := host + ":" + taskPorts[name]
	switch instance := r.instances[address]; action {
	case "reload":
		first := len(instance.Lines())
		instance.Signal(syscall.SIGHUP)
		instance.WaitLogAfter(first, longTimeout, exactMessage(logmsg.Reloaded))
	case "stop":
		r.interrupt(instance)
		if r.instances["relay-2:"+taskPorts[name]] == nil { // the server ends the sessions a moment later
			r.pg.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE active AND slot_name ~ $1",
				"^walrelay_"+strings.ReplaceAll(name, "-", "_")+"(_anchor)?$")
		}
	case "start":
		file := name + ".yaml"
		if host != "relay-1" {
			r.sh(0, "cp "+file+" "+host+file)
			file = host + file
			r.edit(file, "admin: {listen: '"+r.addresses[address]+"'}")
		}
		r.instances[address] = harness.Start(r.t, nil, "run", "-c", filepath.Join(r.dir, file))
		if host == "relay-1" {
			waitStreaming(r.instances[address])
		}
	}
}

// edit adds keys to a file at any depth, and replaces a list.
func (r *taskReader) edit(name, keys string) {
	var file, added map[string]any
	data, err := os.ReadFile(filepath.Join(r.dir, name))
	r.must(err)
	r.must(yaml.Unmarshal(data, &file))
	r.must(yaml.Unmarshal([]byte(r.here(keys)), &added))
	mergeKeys(file, added)
	data, err = yaml.Marshal(file)
	r.must(err)
	r.write(name, string(data))
}

func mergeKeys(into, from map[string]any) {
	for key, value := range from {
		section, exists := into[key].(map[string]any)
		if keys, isSection := value.(map[string]any); exists && isSection {
			mergeKeys(section, keys)
		} else {
			into[key] = value
		}
	}
}
