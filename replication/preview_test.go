package replication

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

// Slabs are merged, outgrown and reused, keepalives overwrite each other, and previews stop at any row.
func TestAPreviewShowsEachComingRowOnceWithItsOffset(t *testing.T) {
	const rows = 3000
	type previewed struct {
		offset int64
		id     []byte // in the queue
	}
	s := &Stream{queue: newQueue(1 << 30), decoder: NewDecoder(7, nil)}
	p, random := s.Previewer(), rand.New(rand.NewPCG(1, 2))
	var coming []previewed
	for current, sent := 1, 0; current <= rows; current++ {
		for goal := current + random.IntN(30); sent < goal; sent++ {
			pushTransaction(t, s.queue, sent+1, random)
		}
		skipToChange(t, s)
		if len(coming) == 0 {
			p.Restart()
		} else {
			if c := coming[0]; c.offset != p.Offset() || string(c.id) != strconv.Itoa(current) {
				t.Fatalf("row %d at %d was previewed as %q at %d", current, p.Offset(), c.id, c.offset)
			}
			coming = coming[1:]
		}
		if random.IntN(4) > 0 {
			continue
		}
		more := true
		reached := p.Preview(func(c *Change, offset int64) bool {
			coming, more = append(coming, previewed{offset, c.New[0].Text}), random.IntN(8) > 0
			return more
		}, nil)
		complete := sent
		if !more {
			complete = current + len(coming) - 1
		}
		if want := checkpoint.LSN(100*complete + 30); reached != want {
			t.Fatalf("at row %d, the preview has reached %d, want %d", current, reached, want)
		}
	}
}

// pushTransaction pushes an insert that commits at 100*id. Keepalives surround it, and the last is 30 bytes later.
func pushTransaction(t *testing.T, q *queue, id int, random *rand.Rand) {
	at := checkpoint.LSN(100 * id)
	keepalive := func(lsn checkpoint.LSN) {
		s := q.newSlab()
		s.addProgress(lsn, false)
		mustPush(t, q, s)
	}
	keepalive(at - 70)
	s := q.newSlab()
	s.add(at, begin(at, uint32(id)))
	if id%50 == 1 {
		s.add(at, relation(1, "public", "t", IdentityDefault, "*id", "doc"))
	}
	s.addProgress(at-1, false)
	s.add(at, insert(1, strconv.Itoa(id), strings.Repeat("x", slabSize>>random.IntN(16))))
	s.add(at, commit(at, at+10))
	mustPush(t, q, s)
	keepalive(at + 20)
	keepalive(at + 30)
}

func skipToChange(t *testing.T, s *Stream) {
	for {
		ev, err := s.TryNext()
		if ev == nil {
			t.Fatalf("no change is left: %v", err)
		}
		if ev.Kind == KindChange {
			return
		}
	}
}
