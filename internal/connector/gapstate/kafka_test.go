package gapstate

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestAMoveBackEndsTheSkipsAfterIt(t *testing.T) {
	at := func(commit checkpoint.LSN) checkpoint.ChangeID { return checkpoint.ChangeID{CommitLSN: commit} }
	var s State
	s.NoteMove(at(2), at(4))
	s.NoteMove(at(8), at(18))
	s.NoteMove(at(20), at(22))
	s.NoteMove(at(23), at(10))
	var skipped []checkpoint.LSN
	for commit := range checkpoint.LSN(24) {
		if s.WasSkipped(at(commit)) {
			skipped = append(skipped, commit)
		}
	}
	if want := []checkpoint.LSN{2, 3, 8, 9}; !slices.Equal(skipped, want) {
		t.Errorf("skipped %v, want %v", skipped, want)
	}
}
