package membership

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// A member's current state is checkpointed only if its table needs no re-read. The last good catalog poll does not
// advance while anything is pending.
func TestADifferenceStaysOutOfTheCheckpointUntilItIsSettled(t *testing.T) {
	look := func(lsn checkpoint.LSN) checkpoint.CatalogPoll {
		return checkpoint.CatalogPoll{LSN: lsn, Horizon: checkpoint.XID(lsn)}
	}
	member := func(oid, row uint32) checkpoint.Member {
		return checkpoint.Member{OID: oid, Entries: []checkpoint.Entry{{Publication: 1, Row: row, Sends: "iudt"}}}
	}
	old := map[string]checkpoint.Member{"a": member(1, 10), "b": member(2, 20)}
	schedule := plan.NewSchedule(snapshot.NewMerger(snapshot.Options{}, 100), nil, nil)
	m := NewTracker(checkpoint.Checkpoint{Members: old, LastPoll: look(100)}, schedule, nil, zerolog.Nop())
	steps := []struct {
		name   string
		look   checkpoint.CatalogPoll
		found  []change
		want   map[string]checkpoint.Member // in the checkpoint
		looked checkpoint.LSN
	}{
		{name: "nothing", look: look(110), looked: 110},
		{name: "a difference, and a new table", look: look(120), found: []change{
			{table: "a", member: member(1, 11), difference: replication.DifferencePublished, since: look(110), walEnd: 121},
			{table: "c", member: member(3, 30), walEnd: 121},
		}, want: map[string]checkpoint.Member{"c": {OID: 3, Entries: member(3, 30).Entries, Since: 121}}, looked: 110},
		{name: "the table has another key, too", look: look(130), found: []change{
			{table: "a", member: member(1, 12), since: look(120), walEnd: 131},
		}, looked: 110},
		{name: "and leaves", look: look(140), found: []change{
			{table: "a", member: checkpoint.Member{OID: 1, Left: &checkpoint.CatalogPoll{LSN: 130}}},
		}, want: map[string]checkpoint.Member{"a": {OID: 1, Left: &checkpoint.CatalogPoll{LSN: 110, Horizon: 110}}}, looked: 140},
	}
	for _, s := range steps {
		m.Update(&Report{poll: s.look, changes: s.found})
		if s.name == "the table has another key, too" {
			if f := m.waiting["a"]; f.difference != replication.DifferencePublished || f.since.LSN != 110 || f.walEnd != 131 {
				t.Errorf("%s: waits with %+v", s.name, f)
			}
		}
		var cp checkpoint.Checkpoint
		m.Checkpoint(&cp)
		if d := cmp.Diff(s.want, cp.Members); d != "" || cp.LastPoll.LSN != s.looked {
			t.Errorf("%s: looked %s, want %s; members: %s", s.name, cp.LastPoll.LSN, s.looked, d)
		}
	}
	if !m.Finished() {
		t.Error("something is left to do")
	}
}

// Who upgrades has names and OIDs only: a table that has taken another one's name is found by these.
func TestMembersOfACheckpointWithoutSome(t *testing.T) {
	schedule := plan.NewSchedule(snapshot.NewMerger(snapshot.Options{}, 100), nil, nil)
	m := NewTracker(checkpoint.Checkpoint{Tables: map[uint32]checkpoint.TableProgress{7: {Table: "a", State: checkpoint.TableDone}}}, schedule, nil, zerolog.Nop())
	if d := cmp.Diff(map[string]checkpoint.Member{"a": {OID: 7}}, m.known); d != "" {
		t.Error(d)
	}
	m.Update(&Report{changes: []change{{table: "a", member: checkpoint.Member{OID: 8}, walEnd: 5}}})
	if f := m.waiting["a"]; f.difference != replication.DifferenceTable {
		t.Errorf("another table has its name: %+v", f)
	}
}

func TestASharedKeyDoesNotInterruptARead(t *testing.T) {
	table := snapshot.Table{OID: 1, Schema: "s", Name: "a", Key: []string{"id"}}
	always := func(snapshot.Table) bool { return true }
	s := plan.NewSchedule(snapshot.NewMerger(snapshot.Options{Readers: 1}, 1), []snapshot.Table{table}, always)
	m := NewTracker(checkpoint.Checkpoint{}, s, nil, zerolog.Nop())
	m.waiting["s.a"] = change{table: "s.a", member: checkpoint.Member{OID: 1}, difference: replication.DifferenceSharedKey}
	start := time.Now()
	for _, step := range []struct {
		state checkpoint.TableState
		after time.Duration
		reads int
	}{{checkpoint.TablePending, 0, 0}, {checkpoint.TableDone, time.Second, 0}, {checkpoint.TableDone, sharedKeyPause, 1}} {
		s.Set(table, checkpoint.TableProgress{State: step.state})
		if reads, _ := m.Reread(1, start.Add(step.after), always); len(reads) != step.reads {
			t.Fatalf("%+v: %d re-reads", step, len(reads))
		}
	}
}
