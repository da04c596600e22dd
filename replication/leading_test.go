package replication

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestALeadingMessagePrecedesTheRowsThatWereWrittenAfterIt(t *testing.T) {
	type sent struct {
		lsn checkpoint.LSN
		msg wire
	}
	message := func(lsn checkpoint.LSN, prefix, content string) sent {
		return sent{lsn, logicalMessage(true, lsn, prefix, content)}
	}
	row := func(lsn checkpoint.LSN, id string) sent { return sent{lsn, insert(1, id)} }
	table := sent{0, relation(1, "public", "t", IdentityDefault, "*id")}
	partition := sent{0, relation(2, "public", "p", IdentityDefault, "*id")}
	wal := []sent{
		{8, begin(800, 7)}, message(16, "ctx", "A"), table, row(16, "1"),
		table, partition, row(24, "2"), table, row(24, "3"), message(24, "ctx", "B"), // a page of a COPY
		row(32, "4"), message(40, "ctx", "C"),
		row(48, "5"), message(48, "ctx2", "other"),
		{56, truncate(1)}, message(56, "ctx", "D"), {808, commit(800, 808)},
		{808, begin(900, 8)}, row(816, "6"), row(824, "withheld"),
	}
	for _, c := range []struct {
		name, prefix, want string
		limit              int64
		perSlab            int
	}{
		{"off", "", "A 1 2@p 3 B 4 C 5 other t D 6 withheld", DefaultBuffer, 1},
		{"one slab", "ctx\x00", "A 1 B 2@p 3 4 C 5 other D t 6", DefaultBuffer, len(wal)},
		{"merged slabs", "ctx\x00", "A 1 B 2@p 3 4 C 5 other D t 6", DefaultBuffer, 1},
		{"a queue that is always full", "ctx\x00", "A 1 B 2@p 3 4 C 5 other D t 6", 1, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &Stream{queue: newQueue(c.limit), decoder: NewDecoder(7, nil)}
			s.leading.prefix = append([]byte(nil), c.prefix...)
			go func() {
				var err error
				for next, i := s.queue.newSlab(), 0; i < len(wal) && err == nil; i++ {
					if next.add(wal[i].lsn, wal[i].msg); (i+1)%c.perSlab == 0 {
						err, next = s.queue.push(t.Context(), next), s.queue.newSlab()
					}
				}
				s.queue.close(io.EOF)
			}()
			if got := strings.Join(changesUntilEOF(t, s), " "); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

// changesUntilEOF returns the content of each message, and the id and partition of each row.
func changesUntilEOF(t *testing.T, s *Stream) (changes []string) {
	for {
		ev, err := s.Next(t.Context())
		switch {
		case errors.Is(err, io.EOF):
			return changes
		case err != nil:
			t.Fatal(err)
		case ev.Kind != KindChange:
		case ev.Change.Op == OpMessage:
			changes = append(changes, string(ev.Change.Message.Content))
		case ev.Change.Op == OpTruncate:
			changes = append(changes, "t")
		case ev.Change.Leaf != nil:
			changes = append(changes, string(ev.Change.New[0].Text)+"@"+ev.Change.Leaf.Name)
		default:
			changes = append(changes, string(ev.Change.New[0].Text))
		}
	}
}
