package relay

import (
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/replication"
)

func TestARestoredServerIsComparedThroughAPlainStream(t *testing.T) {
	for _, restored := range []bool{false, true} {
		s := &session{restored: restored}
		s.memory, s.catchUp, s.o.SpoolLimit = &startMemory{}, pastwal.NewCatchUp(1, zerolog.Nop()), 1<<20
		var o replication.StreamOptions
		s.chooseReading(&o)
		if plain := o.Backlog == nil && o.SpoolLimit == 0; plain != restored {
			t.Errorf("restored: %t, plain: %t", restored, plain)
		}
	}
}
