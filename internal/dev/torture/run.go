package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// fakeKafka is the value of -kafka for an in-process kfake per world.
const fakeKafka = "fake"

// spec decides a world and its faults. Timing is left to the machine, so a case may need several runs.
type spec struct {
	Seed     uint64   `json:"seed"`
	Postgres int      `json:"postgres"`
	Kafka    string   `json:"kafka"`
	Nodes    int      `json:"nodes,omitempty"` // of real brokers
	Actions  []action `json:"actions"`

	Restricted bool `json:"restricted,omitempty"` // see restrictions
	Aurora     bool `json:"aurora,omitempty"`     // see hosting.Aurora

	Layout      string `json:"layout,omitempty"` // one of teamLayouts, or ""
	ChangedRows bool   `json:"changed_rows,omitempty"`

	Synchronous string `json:"synchronous,omitempty"` // synchronous_standby_names
}

// rig is what the worlds of one invocation share.
type rig struct {
	ctx       context.Context
	binary    string
	bound     time.Duration
	quick     bool
	questions int // to walrelay find, at the end of a world
	templates templates
	cluster   *sharedCluster // nil with kfake
	worlds    atomic.Int64
}

// outcome is the result of one world.
type outcome struct {
	entry
	finding *finding          // nil if it passed, or was interrupted
	files   map[string][]byte // evidence, by file name
}

// run lets one world live. ok is false if ctx ended first.
func (r *rig) run(ctx context.Context, s spec) (o outcome, ok bool) {
	began := time.Now()
	w := &world{rig: r, spec: s, struck: map[string]int{}, consumed: map[string]cdctest.Record{}}
	w.answers, w.lacksHistory = map[string]bool{}, map[string]bool{}
	w.changes = oracle.TopicChanges{
		Origins: map[string]oracle.Origin{}, Gone: map[int64]oracle.Loss{}, Late: map[string]int64{},
	}
	w.released = slices.ContainsFunc(s.Actions, func(a action) bool { return a.Fault == upgradeFault })
	w.plan = drawPlan(s, fmt.Sprintf("w%dx", r.worlds.Add(1)))
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	defer w.cancel(nil)
	var err error
	w.dir, err = os.MkdirTemp("", "walrelay-torture-")
	w.must(err)
	w.live()
	o.files = w.evidence()
	w.close()
	o.entry = entry{Seed: s.Seed, Postgres: s.Postgres, Kafka: s.Kafka, Nodes: s.Nodes, Struck: w.struck}
	if s.Kafka == fakeKafka {
		o.Kafka, o.Nodes = w.fake.String(), w.fake.nodes
	}
	o.Seconds, o.Used = int(time.Since(began).Seconds()), w.used()
	if errors.As(context.Cause(w.ctx), &o.finding) {
		o.Finding = o.finding.rule
	}
	return o, ctx.Err() == nil
}

// used returns the optional mechanisms that have run. That one was configured does not show it.
func (w *world) used() (names []string) {
	logged := func(message string) bool { return bytes.Contains(w.output.bytes(), []byte(message)) }
	for name, ran := range map[string]bool{
		"audit of every table":      w.checksAudit(),
		"catch-up pass begun":       logged("reading a backlog through temporary copies of the slot"),
		"catch-up pass finished":    logged(`"backlog read"`),
		"open transaction ended":    logged("ended a transaction that Kafka had left open"),
		"split commit completed":    logged("completed a transaction that Kafka had committed"),
		"streamed transaction":      w.streamed,
		"throttled producer":        w.producerThrottled(),
		"throttled read or topic":   logged("a broker throttles this client, which"),
		"aurora":                    w.spec.Aurora,
		"synchronous standby":       w.spec.Synchronous != "",
		"restrictions":              w.restricted != nil,
		"quota on reads or topics":  logged("continues more slowly"),
		"recovery by the command":   logged(" continues at "),
		"recovery by the connector": logged("recovering from a lost slot"),
		"recovery killed":           w.killedRecovery,
		"layout " + w.spec.Layout:   w.spec.Layout != "",
		unsentAsWarned:              w.leftEventsUnsent(),
		"accept-kafka killed":       w.killedAcceptance,
		"events older than the WAL": len(w.changes.Gone) > 0,
		"sweep":                     logged(logmsg.TableSwept),
		"repair by difference":      logged(logmsg.DifferenceSent),
	} {
		if ran {
			names = append(names, name)
		}
	}
	for result := range w.answers {
		names = append(names, "find: "+result)
	}
	slices.Sort(names)
	return names
}

// evidence collects what explains a finding.
func (w *world) evidence() map[string][]byte {
	if w.ctx.Err() == nil {
		return nil
	}
	files := map[string][]byte{"torture.log": w.diary.bytes()}
	if config, err := os.ReadFile(w.configFile()); err == nil {
		files["walrelay.yaml"] = config
	}
	if w.db != nil {
		files["postgres.log"] = []byte(w.db.server.Load().Log())
	}
	if w.pooler != nil {
		files["pgbouncer.log"] = []byte(w.pooler.Log())
	}
	if c := w.rig.cluster; c != nil {
		for node := range c.Addrs() {
			files[fmt.Sprintf("kafka-%d.log", node)] = []byte(c.Log(node))
		}
	}
	if w.records != nil {
		var text []byte
		for _, r := range w.records.Records {
			text = fmt.Appendf(text, "%s %q %v %.700q\n", r.Where(), r.Key, r.Headers, r.Value)
		}
		files["records.txt"] = text
	}
	return files
}

// shrink returns a shorter list for which fails is still true. It removes ever smaller parts, and tries at most this
// many lists.
func shrink(actions []action, tries int, fails func([]action) bool) []action {
	for size := (len(actions) + 1) / 2; size > 0; size /= 2 {
		for end := len(actions); end > 0 && tries > 0; end -= size {
			shorter := slices.Delete(slices.Clone(actions), max(0, end-size), end)
			if tries--; fails(shorter) {
				actions = shorter
			}
		}
	}
	return actions
}

// leaveCase writes a failed world to a directory, and returns the file that -case takes.
func leaveCase(dir string, s spec, o outcome) (string, error) {
	text, err := json.MarshalIndent(s, "", " ")
	if err != nil {
		return "", err
	}
	dir = filepath.Join(dir, fmt.Sprintf("seed-%d", s.Seed))
	o.files["case.json"], o.files["finding.txt"] = text, []byte(o.finding.Error()+"\n")
	err = os.MkdirAll(dir, 0o755)
	for name, content := range o.files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), content, 0o644))
	}
	return filepath.Join(dir, "case.json"), err
}
