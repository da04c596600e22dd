package capture

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

var (
	modelSeed  = flag.Uint64("model.seed", 0, "the first seed of the models; alone, it is the only one")
	modelSeeds = flag.Uint64("model.seeds", 0, "how many seeds the models run")
	traceLines = flag.Int("model.trace", 100, "how many lines of its trace a failure shows")
	traceLog   = flag.Bool("model.log", false, "add the connector's log to the trace")
	keepGoing  = flag.Bool("model.keep-going", false, "show the first world for each rule that is broken")
)

// seeds returns the range of seeds to run. Without flags it is the first n.
func seeds(n uint64) (first, last uint64) {
	if *modelSeed != 0 || *modelSeeds != 0 {
		n = max(*modelSeeds, 1)
	}
	first = max(*modelSeed, 1)
	return first, first + n - 1
}

// TestSimulation runs the real Coordinator, Merger, Sweeper, Router and checkpoint codec against a simulated database,
// topic and clock. Two tables share the topic. A world is a script of settings and events, which its seed decides.
// After the last event the faults end, and an operator follows the warnings' advice. The rules are:
//
//  1. No truncate is sent, unless the application or the operator has asked for it.
//  2. A repair deletes only a live key of this connector, whose row was removed after the key's last record.
//  3. Without approval, it deletes no key that the operator has kept, and no more than snapshot.delete-limit.
//  4. In the end a consumer has exactly the keys of each table, or the status has a warning, or one was dismissed.
//  5. Each warning has a cause, and its advice ends it.
//
// A world that fails is shrunk, and printed as a script for testdata/worlds.
func TestSimulation(t *testing.T) {
	first, last := seeds(500)
	deletes, broken := 0, map[string]int{}
	for seed := first; seed <= last; seed++ {
		w := drawWorld(seed)
		m, f := w.run(t)
		if deletes += m.deletes; f == nil {
			continue
		}
		if broken[f.rule]++; broken[f.rule] == 1 {
			w = w.shrink(t, f.rule)
			m, f = w.run(t)
			t.Errorf("seed %d (again with -model.seed=%[1]d): %s\n%s\nas a script:\n%s", seed, f.text, m.lastTrace(), w)
		}
		if !*keepGoing {
			return
		}
	}
	if t.Logf("%d worlds, %d deletes, broken rules: %v", last-first+1, deletes, broken); deletes < int(last-first) {
		t.Errorf("only %d deletes of sweeps were checked", deletes)
	}
}

// TestWorldsThatHaveFailed runs the scripts in testdata/worlds.
func TestWorldsThatHaveFailed(t *testing.T) {
	files, err := filepath.Glob("testdata/worlds/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("worlds: %v, %v", files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if m, f := parseWorld(t, string(text)).run(t); f != nil {
			t.Errorf("%s: %s\n%s", file, f.text, m.lastTrace())
		}
	}
}

func TestASeedDecidesItsWholeWorld(t *testing.T) {
	for seed := range uint64(20) {
		a, _ := drawWorld(seed).run(t)
		b, _ := parseWorld(t, drawWorld(seed).String()).run(t)
		if diff := cmp.Diff(a.trace, b.trace); diff != "" && !*traceLog { // the log has random request IDs
			t.Fatalf("seed %d has two traces:\n%s", seed, diff)
		}
	}
}

// world is a script. Each event has its own seed, so it stays the same if others are removed.
type world []event

type event struct {
	name string // a key of events, or one of allSettings
	seed uint64
}

var allSettings = settings{
	"debezium", "bare", "schemas", "no-tombstones", "others-visible", "reread-limit", "delete-limit",
}

const deleteLimit = 2

type eventKind struct {
	name   string
	weight int
	do     func(m *model, t *fakeTable)
}

func controlEvent(a checkpoint.Action, weight int) eventKind {
	return eventKind{string(a), weight, func(m *model, t *fakeTable) { m.control(a, t.name) }}
}

// events lists what can happen. Every world has the first three kinds, and about half of the others.
var events = []eventKind{
	{"work", 60, func(m *model, _ *fakeTable) {
		for range 1 + m.r.IntN(30) {
			m.work()
		}
	}},
	{"write", 25, func(m *model, _ *fakeTable) { m.write(true) }},
	{"gap", 5, func(m *model, _ *fakeTable) { m.write(false) }},
	{"rest", 4, func(m *model, _ *fakeTable) {
		for range 300 {
			m.work()
		}
	}},
	{"kill", 4, func(m *model, _ *fakeTable) { m.kill() }},
	{"compact", 4, func(m *model, _ *fakeTable) { m.kafka.compact() }},
	{"expire", 1, func(m *model, _ *fakeTable) { m.kafka.expire(m.r.IntN(len(m.kafka.records) + 1)) }},
	{"new-partition", 1, func(m *model, _ *fakeTable) { m.addPartition() }},
	{"new-producer", 2, func(m *model, _ *fakeTable) { m.producer++ }},
	{"stranger", 2, (*model).writeAsStranger},
	{"swap", 1, (*model).swap},
	{"aside", 2, func(m *model, t *fakeTable) {
		m.aside[t.name] = !m.aside[t.name]
		m.survey()
	}},
	{"request", 1, func(m *model, t *fakeTable) { m.request(t.name, false) }},
	{"replace", 1, func(m *model, t *fakeTable) { m.request(t.name, true) }},
	controlEvent(checkpoint.ActionPause, 1), controlEvent(checkpoint.ActionResume, 2),
	controlEvent(checkpoint.ActionCancel, 3), controlEvent(checkpoint.ActionApprove, 2),
	controlEvent(checkpoint.ActionDismiss, 4),
}

func drawWorld(seed uint64) (w world) {
	r := rand.New(rand.NewPCG(seed, 1))
	for _, word := range allSettings {
		if r.IntN(3) == 0 {
			w = append(w, event{name: word})
		}
	}
	var urn []string
	for i, kind := range events {
		if i < 3 || r.IntN(2) == 0 {
			urn = append(urn, slices.Repeat([]string{kind.name}, kind.weight)...)
		}
	}
	for range 40 + r.IntN(120) {
		w = append(w, event{urn[r.IntN(len(urn))], 1 + r.Uint64N(999)})
	}
	return w
}

func (w world) String() string {
	var words []string
	for _, e := range w {
		words = append(words, strings.TrimSuffix(fmt.Sprintf("%s:%d", e.name, e.seed), ":0"))
	}
	var text string
	for line := range slices.Chunk(words, 8) {
		text += strings.Join(line, " ") + "\n"
	}
	return text
}

func parseWorld(t *testing.T, text string) (w world) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		for _, word := range strings.Fields(line) {
			name, digits, _ := strings.Cut(word, ":")
			seed, err := strconv.ParseUint("0"+digits, 10, 64)
			if _, known := kindOf(name); err != nil || !known && !allSettings.has(name) {
				t.Fatalf("%q is no setting or event", word)
			}
			w = append(w, event{name, seed})
		}
	}
	return w
}

func kindOf(name string) (eventKind, bool) {
	i := slices.IndexFunc(events, func(k eventKind) bool { return k.name == name })
	return events[max(i, 0)], i >= 0
}

func (w world) run(t *testing.T) (*model, *failure) {
	var with settings
	for _, e := range w {
		if allSettings.has(e.name) {
			with = append(with, e.name)
		}
	}
	m := newModel(t, 0, with)
	return m, try(func() {
		for _, e := range w {
			if kind, isEvent := kindOf(e.name); isEvent {
				m.r = rand.New(rand.NewPCG(e.seed, 2))
				table := m.db.tables[[]string{"a", "b"}[m.r.IntN(2)]]
				m.logf("%s %s", e.name, table.name)
				m.happened(e.name, table.name)
				kind.do(m, table)
			}
		}
		m.logf("the faults end")
		m.r = rand.New(rand.NewPCG(0, 3))
		m.finish()
	})
}

// shrink removes events for as long as the world breaks the same rule.
func (w world) shrink(t *testing.T, rule string) world {
	for n, before := len(w)/2, 0; n > 1 || before != len(w); n = max(n/2, 1) {
		if n == 1 {
			before = len(w)
		}
		for at := 0; at+n <= len(w); {
			shorter := slices.Concat(w[:at], w[at+n:])
			if _, f := shorter.run(t); f != nil && f.rule == rule {
				w = shorter
			} else {
				at += n
			}
		}
	}
	return w
}

func (m *model) addPartition() {
	if m.options.Debezium != nil { // a truncate that is sent applies to its partition only
		m.topic.SetPartitions(m.topic.Partitions + 1)
	}
}

func (m *model) request(table string, replace bool) {
	if replace {
		m.happened("replace", table)
	}
	now := m.now()
	m.requests = append(m.requests,
		checkpoint.Request{ID: checkpoint.NewRequestID(now), Tables: []string{"s." + table}, Replace: replace, At: now})
}

// control does what walrelay snapshot does, which refuses a decision about a table without a warning.
func (m *model) control(a checkpoint.Action, table string) {
	decides := a == checkpoint.ActionApprove || a == checkpoint.ActionDismiss
	if decides && len(m.load().Members["s."+table].Marks) == 0 {
		return
	}
	m.happened(string(a), table)
	m.accepted[table] = m.accepted[table] || a == checkpoint.ActionDismiss
	m.requests = append(m.requests, checkpoint.NewControl(a, []string{"s." + table}, m.now()))
}

// swap replaces a table by a copy that lacks some rows.
func (m *model) swap(old *fakeTable) {
	t := *old
	t.oid = m.db.newOID()
	t.entry, t.file, t.rows = t.oid, t.oid, nil
	for _, word := range old.rows {
		if key := modelKey(old, word); m.r.IntN(3) == 0 {
			m.removed[key] = append(m.removed[key], checkpoint.Cut{CommitLSN: m.db.end})
		} else {
			t.rows = append(t.rows, word)
		}
	}
	m.db.tables[t.name] = &t
	m.db.commit(nil)
	m.survey()
}

// strangerMark is in each key of the other connector.
const strangerMark = `:"x`

// writeAsStranger sends a row from a database of the same name, through a connector with the same prefix.
func (m *model) writeAsStranger(t *fakeTable) {
	o := m.options
	o.Name = "other"
	r, err := router.NewRouter(o, m)
	m.check(err)
	b, txn := router.NewBatch(scriptLimits()), &replication.Transaction{XID: 5, CommitLSN: 50, EndLSN: 60}
	row := m.row(t, fmt.Sprint("x", m.r.IntN(4)))
	m.check(r.Route(&replication.Change{Op: replication.OpCreate, Relation: t.relation(), New: row, Txn: txn}, b))
	b.Advance(checkpoint.Position{LSN: 60, CommitLSN: 50}, true)
	m.produce(b, 1000, func(kgo.Record) {})
}
