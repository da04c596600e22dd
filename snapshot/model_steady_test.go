package snapshot_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	steadyTick  = 250 * time.Millisecond
	steadyRows  = 30
	steadyBytes = 1000 // of a chunk
	steadyKeys  = 12   // Options.MaxAgain
	// steadyLimit is several times what the slowest world needs.
	steadyLimit = 10 * time.Minute
)

// load is a world whose application never rests.
type load struct {
	Kind              string // of the table
	Physical, Replica bool
	Readers           int
	MaxPassed         int
	Lag               time.Duration // of the replica
	Latency           time.Duration // of each result
	Link              int           // bytes per second
	Document          int           // bytes
	Hot               int           // rows that every transaction updates
	Updates           int           // further ones, at random
	Rewrites          float64       // the share of updates that change the document
	Moves             float64       // the share of transactions that change a key
	Appends           int           // inserts per transaction, after the greatest key
	Tenants           int           // if not 0, keys are (tenant, id), and new ones go to each tenant in turn
	Wanderer          bool          // every transaction changes the key of one and the same row
}

func drawLoad(r *rand.Rand) load {
	pick := func(list ...int) int { return list[r.IntN(len(list))] }
	return load{
		Kind: []string{"int", "int", "int", "full", "keyless"}[r.IntN(5)], Physical: r.IntN(2) == 0, Replica: r.IntN(3) > 0,
		Readers: pick(1, 2), MaxPassed: pick(0, 0, 8, 60), Lag: time.Duration(pick(0, 2, 8)) * time.Second,
		Latency: time.Duration(pick(0, 0, 700)) * time.Millisecond, Link: pick(1000, 1e6), Document: pick(1, 300, 1200),
		Hot: pick(0, 1, 8), Updates: pick(0, 1, 3), Rewrites: float64(pick(0, 0, 1)) / 20, Moves: float64(pick(0, 0, 1)) / 30,
	}
}

// steady runs a load on the model, by its clock.
type steady struct {
	*sim
	load
	t          *testing.T
	r          *rand.Rand
	keys       []string
	lastKey    int
	shipped    []time.Time // by image of the replica
	due        map[*snapshot.Chunk]time.Time
	pageChunks int  // have arrived
	rowsAtPin  int  // when the last pinned keys arrived
	stopped    bool // the replica replays nothing
	// paused is the current pause of the stream, and longestPause the longest.
	paused, longestPause time.Duration
}

func newSteady(t *testing.T, l load, r *rand.Rand) *steady {
	s := &steady{sim: newSim(newMerger), load: l, t: t, r: r, due: map[*snapshot.Chunk]time.Time{}}
	s.quiet = true
	s.do("options 8 %d %d %d %d", l.Readers, l.MaxPassed, steadyKeys, steadyBytes)
	s.do("epoch %d", r.IntN(2))
	if l.Physical {
		s.do("physical")
	}
	if l.Replica {
		s.do("replica")
	}
	s.do("table t %s", l.Kind)
	for range steadyRows {
		s.keys = append(s.keys, s.newKey())
		s.do("row t %s %s", s.keys[len(s.keys)-1], s.document())
	}
	s.do("start")
	return s
}

func (s *steady) do(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if err := s.run(line); err != nil {
		s.t.Fatalf("%+v: %.40s: %v", s.load, line, err)
	}
}

func (s *steady) newKey() string {
	s.lastKey++
	if s.Tenants > 0 {
		return fmt.Sprintf("%d/%d", s.lastKey%s.Tenants, s.lastKey)
	}
	return strconv.Itoa(s.lastKey)
}

func (s *steady) move(x string, row int) {
	to := s.newKey()
	s.do("move %s t %s %s", x, s.keys[row], to)
	s.keys[row] = to
}

func (s *steady) document() string { return strings.Repeat(string(rune('a'+s.r.IntN(26))), s.Document) }

// commit runs one transaction of the application.
func (s *steady) commit() {
	x := strconv.Itoa(len(s.txns))
	s.do("begin %s", x)
	for i := range s.Hot + s.Updates {
		row, document := i*3, ""
		if i >= s.Hot {
			row = s.r.IntN(steadyRows)
		}
		if s.r.Float64() < s.Rewrites {
			document = s.document()
		}
		s.do("update %s t %s %s", x, s.keys[row], document)
	}
	if row := s.r.IntN(steadyRows); s.r.Float64() < s.Moves {
		s.move(x, row)
	}
	if s.Wanderer {
		s.move(x, 1)
	}
	for range s.Appends {
		s.do("insert %s t %s %s", x, s.newKey(), s.document())
	}
	s.do("commit %s", x)
}

// replay lets the replica apply what is older than its lag.
func (s *steady) replay() {
	r := s.w.replica
	for len(s.shipped) < len(r.images) {
		s.shipped = append(s.shipped, s.now)
	}
	for !s.stopped && r.at+1 < len(r.images) && s.now.Sub(s.shipped[r.at+1]) >= s.Lag {
		r.at++
	}
}

// transfer executes the orders, and hands over the chunks that have crossed the link.
func (s *steady) transfer() {
	for _, r := range slices.Clone(s.reads) {
		if !r.begun && !s.w.read(r, s.now, 0) {
			continue
		}
		c := r.chunks[0]
		if s.due[c].IsZero() {
			s.due[c] = s.now.Add(s.Latency + time.Duration(c.Rows.Bytes())*time.Second/time.Duration(s.Link))
		}
		if s.now.Before(s.due[c]) {
			continue
		}
		if r.order.Pins() {
			s.rowsAtPin = s.lastKey
		}
		if r.order.Pages != nil {
			s.pageChunks++
		}
		if err := s.arrive(r); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *steady) step() {
	s.commit()
	if s.Replica {
		s.replay()
	}
	for sent := -1; sent != s.sent; {
		sent = s.sent
		s.do("deliver")
	}
	s.do("keepalive")
	for range s.Readers {
		s.do("order")
	}
	s.transfer()
	s.checkMemory()
	for _, line := range []string{"next 1000", "held", "saw", "checkpoint"} {
		s.do("%s", line)
	}
	s.paused += steadyTick
	if paused, _ := s.m.Paused(s.now); !paused {
		s.paused = 0
	}
	s.longestPause = max(s.longestPause, s.paused)
	s.now = s.now.Add(steadyTick)
}

// checkMemory checks the bounds of DESIGN.md.
func (s *steady) checkMemory() {
	chunk := steadyBytes + s.Document + 200 // one row beyond the limit, with its small columns
	rows := 0
	for c := range s.lent {
		rows += c.Rows.Bytes()
	}
	values, changes := s.m.(*snapshot.Merger).Kept()
	switch {
	case rows > (2*s.Readers+1)*chunk:
		s.t.Fatalf("%+v: chunks take %d bytes", s.load, rows)
	case values > chunk:
		s.t.Fatalf("%+v: the values of listed keys take %d bytes", s.load, values)
	case s.MaxPassed > 0 && changes > s.MaxPassed+2:
		s.t.Fatalf("%+v: %d changes are tracked", s.load, changes)
	}
}

// finish runs until the read has ended, under the same load throughout, and returns the number of rows that it sent.
func (s *steady) finish() int {
	table := s.w.tables[0]
	for began := s.now; s.told[table.oid].State != checkpoint.TableDone; s.step() {
		if s.now.Sub(began) > steadyLimit {
			s.t.Fatalf("%+v: the read does not end: %s", s.load, describeProgress(s.told[table.oid]))
		}
	}
	s.do("drain")
	return s.oracle.of(table).reads
}

func TestEveryReadEndsWithinItsBoundsUnderASteadyLoad(t *testing.T) {
	for seed := range uint64(*modelSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			s := newSteady(t, drawLoad(r), r)
			reads := s.finish()
			moves := s.lastKey - steadyRows
			limit := steadyRows + 2*moves // a new key may be both listed and found by a range
			if s.Physical {               // the pages, keys in between, and the keys that are left or all of them
				limit += steadyRows + s.pageChunks*(s.options.ChunkRows+steadyKeys)
			}
			if reads > limit {
				t.Errorf("%+v: %d rows are sent, want at most %d", s.load, reads, limit)
			}
			var pause time.Duration
			if s.Kind == "keyless" {
				pause = s.Lag + 4*(s.Latency+steadyTick) + time.Second
			}
			if s.longestPause > pause {
				t.Errorf("%+v: the stream has waited for %v, want at most %v", s.load, s.longestPause, pause)
			}
		})
	}
}

func TestAReadEndsAlthoughItsTableGrowsFaster(t *testing.T) {
	l := load{Kind: "int", Readers: 1, Link: 1000, Document: 300, Appends: 1}
	if reads := newSteady(t, l, rand.New(rand.NewPCG(1, 1))).finish(); reads > 2*steadyRows {
		t.Errorf("%d rows are sent", reads)
	}
}

func TestAReadEndsAlthoughInsertsLandAheadOfItsCursor(t *testing.T) {
	for seed := range uint64(4) {
		r := rand.New(rand.NewPCG(seed, 2))
		l := drawLoad(r)
		l.Kind, l.Tenants, l.Appends, l.Moves = "pair", 2+r.IntN(3), 1, 0
		l.Physical, l.Link, l.Document, l.Lag = false, 300, 300, min(l.Lag, 2*time.Second)
		l.Replica = seed == 0 // the model copies the table for each commit
		s := newSteady(t, l, r)
		if reads := s.finish(); reads > s.rowsAtPin {
			t.Errorf("%+v: %d rows are sent, and the table had %d when it was pinned", l, reads, s.rowsAtPin)
		}
	}
}

func TestAReadEndsAlthoughARowChangesItsKeyDuringEveryReread(t *testing.T) {
	for _, replica := range []bool{false, true} {
		l := load{Kind: "int", Readers: 1, Link: 1e6, Document: 1, Wanderer: true,
			Replica: replica, Lag: 8 * time.Second, Latency: time.Second}
		newSteady(t, l, rand.New(rand.NewPCG(1, 1))).finish()
	}
}

func TestTheStreamWaitsOnlyOnceForAReplicaThatIsAway(t *testing.T) {
	l := load{Kind: "keyless", Replica: true, Readers: 1, Link: 1e6, Document: 1, Hot: 1, Lag: 2 * time.Second}
	s := newSteady(t, l, rand.New(rand.NewPCG(1, 1)))
	var total time.Duration
	for range 2 * time.Minute / steadyTick {
		if s.step(); s.paused > 0 {
			s.stopped = true
			total += steadyTick
		}
	}
	if total != time.Second {
		t.Errorf("the stream has waited for %v", total)
	}
	s.stopped = false
	s.finish()
}
