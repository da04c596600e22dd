package gapstate

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

// ofFormat113 opens a checkpoint that selects the rows of table 7 by a condition.
func ofFormat113(t *testing.T, condition string) (State, error) {
	stored, err := json.Marshal(map[string]any{"selected": map[string]string{"7": condition}})
	if err != nil {
		t.Fatal(err)
	}
	return Of(checkpoint.Checkpoint{Bindings: &checkpoint.Bindings{Recovery: stored}})
}

func TestTheConditionsOfFormat113BecomeKeysAndBounds(t *testing.T) {
	for condition, want := range map[string]Rows{
		`(false)`:                               {},
		`("id" >= -5 AND ("id" > -6 OR false))`: {Lead: "id", From: -5, After: -6},
		`("id" >= 5 AND ("id" > 7 OR (pg_catalog.concat("id")) IN (VALUES (E'5'), (E'6'))))`: {
			Lead: "id", From: 5, After: 7, Key: []string{"id"}, Keys: [][]string{{"5"}, {"6"}},
		},
		`("at" >= '1970-01-01 00:00:01.000002' AND ("at" > '1970-01-01 00:00:03.000000' OR false))`: {
			Lead: "at", Time: true, From: 1000002, After: 3000000,
		},
		`((pg_catalog.concat("a""1'"), pg_catalog.concat("b")) IN (VALUES (E'it\'s "2"', E'\\` + "\n" + `'), (E'', E'\\\'')))`: {
			Key: []string{`a"1'`, "b"}, Keys: [][]string{{`it's "2"`, "\\\n"}, {"", `\'`}},
		},
	} {
		state, err := ofFormat113(t, condition)
		if got, found := state.Selected[7]; err != nil || !found || !reflect.DeepEqual(got, want) {
			t.Errorf("%s opens as %+v, error %v", condition, got, err)
		}
		stored := state.Bind(nil)
		again, err := Of(checkpoint.Checkpoint{Bindings: stored})
		if err != nil || !reflect.DeepEqual(again.Selected, state.Selected) || strings.Contains(string(stored.Recovery), "(") {
			t.Errorf("%s is stored as %s, error %v", condition, stored.Recovery, err)
		}
	}
}

func TestAnyOtherConditionIsRefused(t *testing.T) {
	for _, condition := range []string{
		"", "(true)", `("id" >= 5 AND ("id" > 7 OR false)) OR true`, `("id" >= 5 AND ("other" > 7 OR false))`,
		`(false); DELETE FROM outbox`, `((pg_catalog.concat("id")) IN (VALUES (f(E'5'))))`, `("id" >= 'x')`,
	} {
		if _, err := ofFormat113(t, condition); !checkpoint.IsRefusal(err) {
			t.Errorf("%q: error %v, want a refusal", condition, err)
		}
	}
}
