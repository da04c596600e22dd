package replay

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
)

// prefixFlag is in the stored arguments of every replay that can be resumed. A replay of an outbox lacks it, and so
// does one that an earlier release began in the live topics.
const prefixFlag = "--topic-prefix"

// flags returns the replay's arguments in canonical form. A resumed replay must have the same ones.
func (o *Options) flags() string {
	r := o.Range
	words := []string{"--from-time", r.FromTime.UTC().Format(time.RFC3339Nano)}
	if r.From > 0 {
		words = []string{"--from-lsn", r.From.String()}
	}
	if r.To > 0 {
		words = append(words, "--to-lsn", r.To.String())
	} else if !r.ToTime.IsZero() {
		words = append(words, "--to-time", r.ToTime.UTC().Format(time.RFC3339Nano))
	}
	for _, t := range slices.Compact(slices.Sorted(slices.Values(o.Tables))) {
		words = append(words, "--table", t)
	}
	return strings.Join(append(words, prefixFlag, o.Prefix), " ")
}

// loadPrevious loads the checkpoint of an interrupted replay and refuses different arguments.
func (s *session) loadPrevious(ctx context.Context, own *kafka.Store) (checkpoint.Checkpoint, error) {
	cp, found, err := own.Peek(ctx)
	if err != nil || !found || cp.Replay == nil {
		refused := s.refuseUnknown()
		refused.Err = err
		return cp, refused
	}
	if !slices.Contains(strings.Fields(cp.Replay.Asked), prefixFlag) {
		return cp, advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("replay %s was started with %s and cannot be resumed", s.o.ID, cp.Replay.Asked),
			Risk: "only a replay of the WAL into separate topics can continue where it stopped",
		},
			"clean up with "+problem.Run("walrelay replay -c FILE --clean "+s.o.ID),
			"then run a new replay, without --resume")
	}
	if asked := s.o.flags(); asked != cp.Replay.Asked {
		return cp, &checkpoint.Refusal{
			What: fmt.Sprintf("replay %s was started with %s and cannot be resumed with %s",
				s.o.ID, cp.Replay.Asked, asked),
			Risk: "some of the requested records would be missing or in other topics",
			Remedy: "pass --resume " + s.o.ID + " " + cp.Replay.Asked + "; for another range run a new replay, " +
				"without --resume",
		}
	}
	return cp, nil
}

func (s *session) refuseUnknown() *checkpoint.Refusal {
	return &checkpoint.Refusal{
		What: fmt.Sprintf("replay %s has no checkpoint in topic %s: the id is unknown, or the replay ended before "+
			"its first delivery", s.o.ID, s.o.Own.Topic),
		Remedy: "run the replay without --resume",
	}
}

// begin sets the range and returns the checkpoint to start from. A resumed replay keeps its original range.
func (s *session) begin(ctx context.Context, begun checkpoint.Checkpoint) (checkpoint.Checkpoint, error) {
	if err := s.checkPrefix(); err != nil {
		return begun, err
	}
	if begun.Replay != nil {
		s.from, s.to = begun.Replay.From, begun.Replay.To
		s.SelectPublications(s.from)
		return begun, s.checkRetained(begun)
	}
	if err := s.resolveRange(ctx); err != nil {
		return begun, err
	}
	return checkpoint.Checkpoint{
		Position: checkpoint.Beginning(s.from), Source: s.DB.Source(),
		Replay: &checkpoint.Replay{From: s.from, To: s.to, Asked: s.o.flags()},
	}, nil
}

// checkRetained refuses to resume if the anchor slot has passed the position. The server would skip the gap.
func (s *session) checkRetained(cp checkpoint.Checkpoint) error {
	if cp.Position.LSN >= s.Oldest {
		return nil
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("replay %s is at %s, but the anchor slot has since advanced to %s",
			s.o.ID, cp.Position.LSN, s.Oldest),
		Risk: "the changes in between are no longer in the WAL, and the server would skip them silently",
	}, append([]string{
		"delivered records are kept",
		fmt.Sprintf("run a new replay with --from-lsn %s, which leaves that gap", s.Oldest),
		"raise replay.retain-wal and replay.retain-time to have more time to resume",
	}, s.WithoutWAL()...)...)
}
