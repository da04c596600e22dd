package outbox

import (
	"bytes"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"
)

func TestOnlyThePlanThatWasUsedLastKeepsALargeDecodedPayload(t *testing.T) {
	row := rowOf("1", "t", hexOf(compressed(t, "gzip", bytes.Repeat([]byte("x"), 2*maxKeptBuffer))), null)
	var s Scratch
	var plans []*Plan
	for range 3 {
		p := mustPlan(t, docTable(t, pgtype.ByteaOID, pgtype.TextOID), Options{Decode: []string{"gzip"}})
		if err := p.AppendEvent(new(Event), &s, row); err != nil {
			t.Fatal(err)
		}
		plans = append(plans, p)
	}
	for i, p := range plans {
		if keeps := cap(p.derived.buf) > maxKeptBuffer; keeps != (i == len(plans)-1) {
			t.Errorf("plan %d has a buffer of %d bytes", i, cap(p.derived.buf))
		}
	}
}
