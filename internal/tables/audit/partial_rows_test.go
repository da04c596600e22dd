package audit

import (
	"testing"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

func TestOnlyACompleteComparisonProvesRowsWhole(t *testing.T) {
	b := newBed(t)
	b.ValueLost("s.t")
	b.answer(Result{})
	b.expect("no difference up to")
	b.answer(Result{Gap: fold.PartialRows})
	b.answer(missing(3))
	if b.rowsWhole != 0 {
		t.Fatal("the warning has ended without a proof")
	}
	if b.answer(Result{}); b.rowsWhole != 1 {
		t.Error("the warning stays")
	}
}
