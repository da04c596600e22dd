package replication

import (
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestWhatASQLSTATEMeans(t *testing.T) {
	for code, want := range map[string]struct {
		cause          Cause
		passes, decode bool // worth a retry; and ends the decoding of the WAL for good
	}{
		"08006": {CauseConnection, true, false},
		"57P01": {CauseConnection, true, false},
		"57014": {CauseConflict, true, false},
		"53100": {CauseResources, true, false},
		"58030": {CauseResources, true, false},
		"40001": {CauseConflict, true, false}, // a conflict with recovery on a standby, for one
		"40P01": {CauseConflict, true, false},
		"55P03": {CauseConflict, true, false},
		"55000": {CauseState, true, true},
		"25006": {CauseState, true, true},
		"25P03": {CauseConnection, true, false}, // the process was frozen inside a transaction
		"28P01": {CauseLogin, false, true},
		"3D000": {CauseLogin, false, true},
		"42501": {CausePrivilege, false, true},
		"42P01": {CauseStatement, false, true},
		"0A000": {CauseStatement, false, true},
		"22021": {CauseData, false, true},
		"P0001": {CauseData, false, true},
		"XX000": {CauseInternal, true, true},
		"XX001": {CauseDamage, false, true},
		"":      {CauseInternal, true, true},
	} {
		err := fmt.Errorf("read: %w", &pgconn.PgError{Code: code, Where: "Slot »s«, Ausgabe-Plugin »pgoutput«, im Callback change"})
		got := CauseOf(err)
		if got != want.cause || got.Transient() != want.passes || DecodingFailed(err) != want.decode {
			t.Errorf("%s: cause %d, passes %t, ends decoding %t; want %+v", code, got, got.Transient(), DecodingFailed(err), want)
		}
	}
	if c := CauseOf(errors.New("x")); c != CauseNone || !c.Transient() {
		t.Errorf("an error that is not the server's: cause %d", c)
	}
}
