package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// output collects what processes print. It is safe for concurrent use.
type output struct {
	mu   sync.Mutex
	text []byte
}

// Write appends.
func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, p...)
	return len(p), nil
}

// bytes returns the output so far, which must not be changed.
func (o *output) bytes() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text
}

// status is the part of /status that the program uses.
type status struct {
	Phase, Position    string
	Problems, Warnings []string
	SetAside           []struct{ Table, Reason string } `json:"set_aside"`
	Snapshot           struct{ Done, Total int }
	Event              *struct{ Text string } `json:"waiting_event"`
	Details            []problem.Problem
	raw                []byte
}

// takesForCopy reports whether a table waits for a decision because of its likeness to a protected one.
func (s status) takesForCopy(t *table) bool {
	return slices.ContainsFunc(s.SetAside, func(a struct{ Table, Reason string }) bool {
		return t.isNamed(a.Table) && strings.Contains(a.Reason, "looks like a copy")
	})
}

// instance is a process of "walrelay run".
type instance struct {
	*pgserver.Child
	log    output
	admin  string
	paused bool
}

var adminAddress = regexp.MustCompile(`"address":"([^"]+)".*admin server listening`)

// status returns the zero value if the instance does not answer.
func (in *instance) status() (s status) {
	if in.admin == "" {
		if match := adminAddress.FindSubmatch(in.log.bytes()); match != nil {
			in.admin = string(match[1])
		}
	}
	if in.admin == "" || in.paused || !in.Running() {
		return s
	}
	answer, err := (&http.Client{Timeout: 5 * time.Second}).Get("http://" + in.admin + "/status")
	if err != nil {
		return s
	}
	defer answer.Body.Close()
	if s.raw, err = io.ReadAll(answer.Body); err != nil || json.Unmarshal(s.raw, &s) != nil {
		return status{}
	}
	return s
}

func (in *instance) logged(text string) int { return bytes.Count(in.log.bytes(), []byte(text)) }

func (in *instance) lastWords() []byte {
	lines := bytes.Split(bytes.TrimSpace(in.log.bytes()), []byte("\n"))
	return bytes.Join(lines[max(0, len(lines)-2):], []byte(" | "))
}

func (w *world) configFile() string { return filepath.Join(w.dir, "walrelay.yaml") }

// writeConfig writes the plan's configuration as JSON, which is YAML too.
func (w *world) writeConfig() {
	text, err := json.MarshalIndent(w.config, "", "  ")
	if w.must(err); w.released {
		text, err = withoutLaterKeys(text, w.spec.Seed)
		w.must(err)
	}
	w.replaceConfig(text)
}

func (w *world) replaceConfig(text []byte) {
	w.must(os.WriteFile(w.configFile()+".new", text, 0o600))
	w.must(os.Rename(w.configFile()+".new", w.configFile()))
}

func (w *world) binary() string {
	if w.released {
		path, err := harness.BuildRelease(harness.LastRelease)
		if w.must(err); err == nil {
			return path
		}
	}
	return w.rig.binary
}

func (w *world) walrelay(log *output, env []string, args ...string) *pgserver.Child {
	if !slices.Contains(args, "-c") {
		args = append(args, "-c", w.configFile())
	}
	cmd := exec.Command(w.binary(), args...)
	cmd.Env = append(env, fmt.Sprint("WALRELAY_TEST_SPEEDUP=", w.speedup), fmt.Sprint("GOMAXPROCS=", 1+w.spec.Seed%2),
		"GOGC=200", "TMPDIR="+w.dir)
	if w.catchesUp {
		cmd.Env = append(cmd.Env, "WALRELAY_TEST_CATCH_UP=8192")
	}
	cmd.Stdout = io.MultiWriter(log, &w.output, &w.diary)
	cmd.Stderr = cmd.Stdout
	p, err := pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	if err != nil {
		panic(fmt.Sprintf("the program was there when the run began: %v", err))
	}
	return p
}

// start adds an instance to the fleet.
func (w *world) start(env []string, flags ...string) *instance {
	in := &instance{}
	in.Child = w.walrelay(&in.log, env, append([]string{"run"}, flags...)...)
	w.note("started instance %d %s %s", in.PID(), env, flags)
	w.fleet = append(w.fleet, in)
	return in
}

// release takes an instance out of the fleet, so that its exit is no finding.
func (w *world) release(in *instance) {
	w.fleet = slices.DeleteFunc(w.fleet, func(other *instance) bool { return other == in })
}

// kill reports whether the instance was still running.
func (w *world) kill(in *instance) bool {
	w.supervise()
	w.release(in)
	running := in.Running()
	w.must(in.End(syscall.SIGKILL, time.Minute))
	return running
}

func (w *world) killAll() {
	for len(w.fleet) > 0 {
		w.kill(w.fleet[0])
	}
}

// replenish starts the instances that are missing.
func (w *world) replenish() {
	for len(w.fleet) < w.instances && w.ctx.Err() == nil {
		w.start(nil)
	}
}

// supervise takes the instances that have exited out of the fleet. An exit needs a reason.
func (w *world) supervise() {
	for _, in := range slices.Clone(w.fleet) {
		if in.Running() {
			continue
		}
		w.release(in)
		w.note("instance %d exited with code %d", in.PID(), in.ExitCode())
		switch {
		case w.mayExit != nil && w.mayExit(in):
		case w.get("on-fenced", "") == "exit" && in.ExitCode() == 1 && bytes.Contains(in.lastWords(), []byte("fenced")):
			w.replenish()
		default:
			w.fail("exit", "walrelay exited with code %d: %s", in.ExitCode(), in.lastWords())
		}
	}
}

// leader returns the instance that delivers, or nil. settled reports that every other one stands by.
func (w *world) leader() (leader *instance, s status, settled bool) {
	settled = true
	for _, in := range w.fleet {
		switch now := in.status(); now.Phase {
		case "streaming", "polling":
			settled = settled && (leader == nil || w.polling)
			leader, s = in, now
		case "standby":
		default:
			settled = false
		}
	}
	return leader, s, settled && leader != nil
}

// ready waits until the fleet works. It returns the leader, or nil if the world has failed.
func (w *world) ready() (leader *instance) {
	if !w.await("an instance to deliver", func() (settled bool) {
		w.replenish()
		if leader, _, settled = w.leader(); !settled && w.fromStandby && w.delivered == 0 {
			w.sql("SELECT pg_log_standby_snapshot()") // or creating the slot waits 15 s for the next one
		}
		return settled
	}) {
		return nil
	}
	return leader
}

// command runs a command other than run, and returns its exit code and output.
func (w *world) command(args ...string) (code int, text string) {
	var log output
	w.note("walrelay %s", args)
	w.limitConnections(commandRoom)
	defer w.limitConnections(0)
	p := w.walrelay(&log, nil, args...)
	if !w.await(fmt.Sprint("the end of walrelay ", args), func() bool { return !p.Running() }) {
		w.must(p.End(syscall.SIGKILL, time.Minute))
	}
	return p.ExitCode(), string(log.bytes())
}

// query runs a command with -o json, and decodes its answer. The error has the output of a command that gave none.
func (w *world) query(answer any, args ...string) (code int, err error) {
	code, text := w.command(append(args, "-o", "json")...)
	_, object, _ := strings.Cut("\n"+text, "\n{\n") // a line of the log has more than the brace
	if err := json.NewDecoder(strings.NewReader("{" + object)).Decode(answer); err != nil {
		return code, fmt.Errorf("walrelay %s exited with code %d, and gave no JSON (%w): %s", args[0], code, err, text)
	}
	return code, nil
}

// insist repeats a command until it succeeds. It may meet the rest of an earlier fault.
func (w *world) insist(args ...string) bool {
	return w.await(fmt.Sprint("the success of walrelay ", args), func() bool {
		code, _ := w.command(args...)
		return code == 0 || !w.sleep(time.Second)
	})
}
