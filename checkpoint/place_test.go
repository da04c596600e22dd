package checkpoint

import (
	"reflect"
	"strings"
	"testing"
)

func TestPlacesAreStored(t *testing.T) {
	want := Checkpoint{
		Position: Position{LSN: 0x10, Cut: Cut{0x90, 9}, CutAt: Place{LSN: 0x80, Rows: 2, Message: true}},
		After: &After{
			Done: ChangeID{0x90, 1}, DoneAt: Place{LSN: 0x20, Rows: 1},
			Dead: []ChangeID{{0x90, 2}, {0x90, 3}}, DeadAt: []Place{{}, {LSN: 0x30, Rows: 7}},
			Tables: map[uint32]AfterTable{1: {From: ChangeID{0x90, 1}, FromAt: Place{LSN: 0x18, Rows: 1}}},
		},
	}
	back := want.After.Moved(want.Position, Position{LSN: 0x10, Cut: Cut{0x90, 3}})
	if len(back.Dead) != 1 || len(back.DeadAt) != 1 || back.DoneAt != want.After.DoneAt {
		t.Errorf("after a move back: %+v", back)
	}
	stored := string(EncodePosition(nil, &want, 0, nil))
	got, _, _, err := DecodePosition([]byte(stored))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s decodes to %+v, error %v", stored, got, err)
	}
	for good, bad := range map[string]string{`"last":"0/80:2m"`: `"last":"0/80"`, `"dead_at":["0/0:0",`: `"dead_at":[`} {
		if _, _, _, err := DecodePosition([]byte(strings.Replace(stored, good, bad, 1))); err == nil {
			t.Errorf("%s is accepted in %s", bad, stored)
		}
	}
}
