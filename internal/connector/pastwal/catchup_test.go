package pastwal

import (
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
)

type countedStream struct {
	behind          bool
	bytes, messages uint64
}

func (s *countedStream) CatchingUp() bool { return s.behind }
func (s *countedStream) Received() uint64 { return s.bytes }
func (s *countedStream) Messages() uint64 { return s.messages }

func TestAPassIsOnlyDueIfItIsFasterThanTheStream(t *testing.T) {
	t.Setenv(CatchUpTestEnv, "")
	for _, tt := range []struct {
		name      string
		behind    bool
		size, wal uint64 // bytes per message
		want      int
	}{
		{"small rows", true, 200, 280, 1},
		{"no backlog", false, 200, 280, 0},
		{"mostly tables that are not published", true, 200, 5000, 0},
		{"wide rows", true, 2000, 2100, 0},
	} {
		r, s := NewCatchUp(1, zerolog.Nop()), &countedStream{behind: tt.behind}
		now, passes := time.Now(), 0
		for end := now.Add(askEvery); now.Before(end); now = now.Add(watchFor / 4) {
			s.messages += 1000
			s.bytes = s.messages * tt.size
			if r.due(s, checkpoint.LSN(s.messages*tt.wal), func() time.Time { return now }) {
				passes++
			}
		}
		if passes != tt.want {
			t.Errorf("%s: %d passes, want %d", tt.name, passes, tt.want)
		}
	}
}

func TestSmallMessagesLowerTheThresholdOfAPass(t *testing.T) {
	t.Setenv(CatchUpTestEnv, "")
	for wal, want := range map[uint64]checkpoint.LSN{500: minBacklog, 128: minBacklog / 2, 10: minBacklog / 4} {
		r, s, now := NewCatchUp(1, zerolog.Nop()), &countedStream{behind: true}, time.Now()
		r.due(s, 0, func() time.Time { return now })
		s.messages, s.bytes = 1000, 1000*wal
		r.due(s, checkpoint.LSN(1000*wal), func() time.Time { return now.Add(watchFor) })
		if got := r.threshold(3); got != want+3*perTable {
			t.Errorf("%d bytes of WAL per message: the threshold is %d, want %d", wal, got, want+3*perTable)
		}
	}
}
