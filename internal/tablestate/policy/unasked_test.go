package policy

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestWhichReadsAreUnasked(t *testing.T) {
	type (
		progress = checkpoint.TableProgress
		member   = checkpoint.Member
	)
	requested := func(id string) progress {
		return progress{State: checkpoint.TablePending, Request: &checkpoint.Request{ID: id}}
	}
	for name, tt := range map[string]struct {
		p    progress
		m    member
		want bool
	}{
		"first snapshot":     {progress{State: checkpoint.TablePending}, member{Since: 10}, false},
		"operator's request": {requested("20261226-131624"), member{Since: 20}, false},
		"done":               {progress{State: checkpoint.TableDone}, member{Since: 20}, false},
		"paused":             {progress{State: checkpoint.TableWaiting, Paused: true}, member{}, false},
		"re-read":            {requested("reread-1"), member{}, true},
		"new topic":          {requested("topic-t"), member{}, true},
		"attached partition": {requested("attach-1"), member{}, true},
		"new table, waiting": {progress{State: checkpoint.TableWaiting}, member{}, true},
		"new table":          {progress{State: checkpoint.TablePending}, member{Since: 20}, true},
		"single keys":        {progress{State: checkpoint.TableReading}, member{Since: 10}, true},
		"sweep":              {progress{State: checkpoint.TableDone}, member{Repair: &checkpoint.Repair{}}, true},
	} {
		cp := checkpoint.Checkpoint{
			Tables:  map[uint32]progress{1: tt.p},
			Members: map[string]member{"s.t": tt.m, "s.first": {Since: 10}, "s.left": {}},
		}
		if got := ReadsUnasked(cp, "s.t", 1); got != tt.want {
			t.Errorf("%s: %t, want %t", name, got, tt.want)
		}
	}
}
