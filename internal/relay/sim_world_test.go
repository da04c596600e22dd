package relay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
)

// world is a script of settings and events. Each event has its own seed, so it stays the same if others are removed.
type world []scripted

type scripted struct {
	name string // of an event or a setting
	seed uint64
}

// simSettings lists the words of a configuration. A world has about a third of them.
var simSettings = []string{
	"debezium", "schemas", "bare", "no-tombstones", // the format; the second needs the first
	"own-topics",     // each name has its topic; otherwise a and b share one, and a renamed table keeps its topic
	"keyless",        // there is a third table, k
	"filter",         // a has a row filter, which every row passes
	"others-visible", // the other connector's checkpoint can be read
	"reread-limit", "delete-limit",
	"audit",
	"drafts", "unread", // migrations create further tables; their snapshots are off
}

// defaultsSettings lists the words that only worlds with the defaults draw.
var defaultsSettings = []string{
	"schema-changes", // they have a topic
	"own-topics",     // a second chance, because only such topics are compacted
}

func drawWorld(seed uint64) (w world) {
	r := rand.New(rand.NewPCG(seed, 1))
	settings, kinds := simSettings, simEvents
	if drawsDefaults(seed) {
		w = append(w, scripted{name: withDefaults})
		settings, kinds = slices.Concat(settings, defaultsSettings), slices.Concat(kinds, columnEvents)
	}
	for _, word := range settings {
		if r.IntN(3) == 0 {
			w = append(w, scripted{name: word})
		}
	}
	// Few kinds meet each other often, and many find what takes several. The audit's strictest rule needs mild worlds.
	share, mild := 2+r.IntN(3), r.IntN(16) == 0
	var urn []string
	for i, kind := range kinds {
		if i < 3 || mild && kind.mild || !mild && r.IntN(6) < share {
			urn = append(urn, slices.Repeat([]string{kind.name}, kind.weight)...)
		}
	}
	if periodic := drawsDefaults(seed) && r.IntN(2) == 0; mild && !periodic {
		w = append(w, scripted{name: "audit"})
	}
	for range 40 + r.IntN(120) {
		w = append(w, scripted{urn[r.IntN(len(urn))], 1 + r.Uint64N(999)})
	}
	for name := range strings.FieldsFuncSeq(*always, func(r rune) bool { return r == ',' }) {
		w = append(w, scripted{name: name})
	}
	left := strings.Split(*without, ",")
	return slices.DeleteFunc(w, func(e scripted) bool { return slices.Contains(left, e.name) })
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
			isSetting := name == withDefaults || slices.Contains(simSettings, name) || slices.Contains(defaultsSettings, name)
			if err != nil || simEventOf(name) == nil && !isSetting {
				t.Fatalf("%q is no setting or event", word)
			}
			w = append(w, scripted{name, seed})
		}
	}
	return w
}

// run plays the events, and then heals the world.
func (w world) run(t *testing.T, traced bool) (s *sim) {
	with := map[string]bool{}
	for _, e := range w {
		with[e.name] = e.seed == 0
	}
	cryptotest.SetGlobalRandom(t, 0) // stand-in keys are random, and their hashes decide the pages of a sweep
	synctest.Test(t, func(*testing.T) {
		s = newSim(with, traced)
		defer s.kill()
		defer func() { s.failOnPanic(recover()) }()
		s.start()
		for _, e := range w {
			if kind := simEventOf(e.name); kind != nil {
				s.r = rand.New(rand.NewPCG(e.seed, 2))
				s.play(kind, &s.db.tables[s.r.IntN(len(s.db.tables))])
			}
		}
		s.logf("the faults end")
		s.r = rand.New(rand.NewPCG(0, 3))
		s.heal()
	})
	return s
}

// shrink removes events for as long as the world breaks the same rule.
func (w world) shrink(t *testing.T, rule string) world {
	for n, before := max(len(w)/2, 1), 0; n > 1 || before != len(w); n = max(n/2, 1) {
		if n == 1 {
			before = len(w)
		}
		for at := 0; at+n <= len(w); {
			shorter := slices.Concat(w[:at], w[at+n:])
			if f := shorter.run(t, false).failure; f != nil && f.rule == rule {
				w = shorter
			} else {
				at += n
			}
		}
	}
	return w
}
