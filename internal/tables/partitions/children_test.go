package partitions

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
)

const root, first, second = 1, 2, 3

// family is a root and the tables around it. It is the Lineage and the Roots of its Tracker.
type family struct {
	*ChildTracker
	t       *testing.T
	stored  *checkpoint.Bindings
	dropped map[uint32]checkpoint.LSN
	parted  map[uint32]bool
	losses  int

	successor uint32
	resent    []uint32

	keeps, routed, marked, ownTopic, remembered bool
}

func newFamily(t *testing.T) *family {
	f := &family{t: t, dropped: map[uint32]checkpoint.LSN{}, parted: map[uint32]bool{}}
	f.ChildTracker = NewChildTracker(nil, f, f, zerolog.Nop())
	f.Writes("s.a", first, false)
	return f
}

func (f *family) RootOID(oid uint32) uint32 {
	if f.parted[oid] {
		return 0
	}
	return root
}

func (f *family) Exists(oid uint32) (bool, checkpoint.LSN) {
	return oid != 0 && f.dropped[oid] == 0, f.dropped[oid]
}
func (f *family) InheritsFrom(oid uint32) []uint32 { return []uint32{f.RootOID(oid)} }
func (f *family) Name(uint32) string               { return "s.root" }
func (f *family) Successor(string) (uint32, bool)  { return f.successor, f.remembered }
func (f *family) SameTopic(a, b string) bool       { return a == b || f.routed || !f.ownTopic }
func (f *family) Captures(_, _ uint32) bool        { return f.routed }
func (f *family) Unsettled(uint32) bool            { return f.marked }

func (f *family) Resend(oid uint32) { f.resent = append(f.resent, oid) }

func (f *family) Lose(ChildLoss, []string) bool {
	f.losses++
	f.marked = !f.keeps
	return f.marked
}

// expect restarts from a checkpoint, and compares the number of its children and the adopted names.
func (f *family) expect(listed int, adopted ...string) {
	f.t.Helper()
	f.stored = f.Bind(f.stored)
	f.ChildTracker = NewChildTracker(f.stored, f, f, zerolog.Nop())
	if len(f.stored.Children) != listed || !slices.Equal(f.Adopted(root), adopted) {
		f.t.Fatalf("got %+v, want %d children, and %v adopted", f.stored.Children, listed, adopted)
	}
}

func TestAChildIsAdoptedFromItsDropUntilTheRootIsSettled(t *testing.T) {
	f := newFamily(t)
	f.Writes("s.renamed", first, false)
	f.dropped[first] = 20
	f.Polled(10, 19)
	if f.expect(2); f.Finished() {
		t.Error("finished before the stream has passed the drop")
	}
	f.Polled(30, 29)
	f.Polled(40, 30) // a stream that lags never passes the latest poll
	f.expect(2, "s.a", "s.renamed")
	f.Polled(50, 50)
	if f.expect(2, "s.a", "s.renamed"); f.losses != 1 || !f.Finished() {
		t.Errorf("got %d losses, want one, and nothing left to do", f.losses)
	}
	f.marked = false
	f.Polled(60, 60)
	f.expect(0)
}

func TestANameThatWritesToTheTopicAgainIsNotAdopted(t *testing.T) {
	f := newFamily(t)
	f.parted[first] = true
	f.Polled(1, 1)
	f.ownTopic = true
	f.Writes("s.a", first, false)
	f.expect(1, "s.a")
	f.ownTopic = false
	f.Writes("s.a", second, false)
	f.expect(1)

	f.dropped[second] = 2
	f.Polled(2, 2)
	f.expect(1, "s.a")
	f.routed = true
	f.Writes("s.a", first, false)
	f.expect(0)
}

func TestNothingIsAdoptedThatMustNotBeDeleted(t *testing.T) {
	for name, prepare := range map[string]func(*family){
		"kept":                 func(f *family) { f.keeps = true },
		"without a key":        func(f *family) { f.Writes("s.a", first, true) },
		"in the same topic":    func(f *family) { f.routed = true },
		"of a forgotten table": func(f *family) { f.dropped[root] = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFamily(t)
			prepare(f)
			f.parted[first] = true
			f.Polled(1, 1)
			f.expect(0)
		})
	}
}

func TestUnansweredWarningsDoNotGrowTheCheckpointWithoutLimit(t *testing.T) {
	f := newFamily(t)
	var names, abandoned []string
	f.OnAbandon = func(child string) { abandoned = append(abandoned, child) }
	for i := range uint32(2 * maxAdopted) {
		names = append(names, fmt.Sprint("s.c", i))
		f.Writes(names[i], second+i, false)
		if f.dropped[second+i] = 1; i%100 == 99 {
			f.Polled(1, 1)
		}
	}
	f.expect(maxAdopted+1, names[maxAdopted:]...)
	if len(abandoned) != maxAdopted {
		t.Errorf("%d children were reported as abandoned, want %d", len(abandoned), maxAdopted)
	}
}

func TestTheSuccessorOfARootAdoptsItsChildren(t *testing.T) {
	f := newFamily(t)
	f.dropped[root], f.dropped[first], f.remembered = 1, 1, true
	f.Polled(1, 1)
	if f.expect(1); !f.Finished() {
		t.Error("waits for a table that may never be created")
	}
	f.successor = second
	f.Polled(2, 2)
	if got := f.Adopted(second); !slices.Equal(got, []string{"s.a"}) {
		t.Errorf("got %v adopted, want s.a", got)
	}
}

func TestAChildIsReadAgainIfAnotherTakesItsFormerName(t *testing.T) {
	f := newFamily(t)
	f.Writes("s.renamed", first, false)
	f.Writes("s.a", second, false)
	f.Writes("s.a", second, false)
	if f.expect(3); !slices.Equal(f.resent, []uint32{first}) {
		t.Errorf("%v are read again, want the renamed child", f.resent)
	}
	f.marked = true
	f.Polled(1, 1)
	if got := f.Displaced("s.a"); !slices.Equal(got, []uint32{first}) {
		t.Errorf("%v are displaced before the read has ended, want the renamed child", got)
	}
	f.marked = false
	f.Polled(2, 2)
	f.expect(2)
}

func TestADisplacedChildDoesNotTakeItsFormerNameAlong(t *testing.T) {
	f := newFamily(t)
	f.Writes("s.a", second, false)
	f.marked, f.dropped[first] = true, 1
	f.Polled(1, 1)
	f.expect(1)
}
