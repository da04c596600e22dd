package request

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestACancelNamesTheRepairOrIsRefused(t *testing.T) {
	asked := func(r checkpoint.Request) checkpoint.TableProgress { return checkpoint.TableProgress{Request: &r} }
	reads := map[string]read{
		"first":       {},
		"asked":       {TableProgress: asked(checkpoint.Request{ID: "2026"})},
		"partitioned": {TableProgress: asked(checkpoint.Request{ID: "2026"}), partitioned: true},
		"replaced":    {TableProgress: asked(checkpoint.Request{ID: "2026", Replace: true})},
		"attached":    {TableProgress: asked(checkpoint.Request{ID: "attach-2026", Where: "x"})},
		"outbox":      {outbox: true},
	}
	effects, err := predict(checkpoint.Request{Action: checkpoint.ActionCancel}, reads)
	if err != nil || len(effects) != len(reads) {
		t.Fatal(effects, err)
	}
	for _, e := range effects {
		if (e.Repair == "") != (e.Table == "asked" || e.Table == "outbox") {
			t.Errorf("%+v", e)
		}
	}
	for _, table := range []string{"outbox", "done"} {
		r := checkpoint.Request{Action: checkpoint.ActionCancel, Tables: []string{"first", table}}
		if _, err := predict(r, reads); !checkpoint.IsRefusal(err) {
			t.Errorf("%s: %v, want a refusal", table, err)
		}
	}
}

func TestAControlIsRefusedIfItsTablesRequestWaitsForAnotherTable(t *testing.T) {
	cp := checkpoint.Checkpoint{Tables: map[uint32]checkpoint.TableProgress{1: {Table: "a", State: checkpoint.TableReading}}}
	reads := unfinished(cp, []checkpoint.Request{{ID: "1", Tables: []string{"a", "b"}}, {ID: "2", Tables: []string{"c", "d"}}})
	for _, action := range []checkpoint.Action{checkpoint.ActionPause, checkpoint.ActionCancel} {
		for tables, refused := range map[string]bool{"b": true, "a b": false, "": false, "a": false, "d": false} {
			_, err := predict(checkpoint.Request{Action: action, Tables: strings.Fields(tables)}, reads)
			if checkpoint.IsRefusal(err) != refused {
				t.Errorf("%s of %q: %v, want a refusal: %t", action, tables, err, refused)
			}
		}
	}
}
