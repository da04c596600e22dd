package survey

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/outbox/ownership"
)

func TestASearchForWritersWarnsUnlessItsSessionEnds(t *testing.T) {
	for _, ends := range []bool{false, true} {
		ctx, cancel := context.WithCancel(t.Context())
		var log strings.Builder
		s := New(Options{Logger: zerolog.New(&log)})
		search := func(context.Context, func(string) bool) (map[string][]ownership.Writer, error) {
			if ends {
				cancel()
			}
			return nil, errors.New("the checkpoint was not read in time")
		}
		s.checkWriters(ctx, &Result{in: Input{AllReasons: true, Writers: search}}, nil)
		cancel()
		if warns := strings.Contains(log.String(), "not read in time"); warns == ends {
			t.Errorf("the session ends: %t; the log has %q", ends, log.String())
		}
		if s.writers.due.IsZero() {
			t.Errorf("the session ends: %t; no search is due", ends)
		}
	}
}
