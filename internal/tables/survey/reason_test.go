package survey

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestAReasonDoesNotQuoteARow(t *testing.T) {
	err := &pgconn.PgError{Code: "22P02", Message: `invalid input syntax for type integer: "ada"`}
	for _, fromRows := range []bool{true, false} { // otherwise it quotes the configuration
		a, _ := FromRefusal(1, "public.t", &checkpoint.Refusal{Err: err, FromRows: fromRows})
		if strings.Contains(a.Reason, "ada") == fromRows || !strings.Contains(a.Reason, err.Code) {
			t.Errorf("from rows %v: %s", fromRows, a.Reason)
		}
	}
}
