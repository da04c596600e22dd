package membership

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// bench is a Tracker with a catalog in a map. Each poll is 10 later in the WAL than the one before.
type bench struct {
	*Tracker
	*tablestate.Store
	Catalog // nil; these tests need only the methods below

	t        *testing.T
	warnings *tablestate.Warnings
	tables   map[string]checkpoint.Member
	locked   uint32
	end      checkpoint.LSN
}

func proofOf(oid, entry uint32, key ...string) checkpoint.Member {
	return checkpoint.Member{OID: oid, Key: key, Entries: []checkpoint.Entry{{Row: entry, Sends: "iudt"}}}
}

// newBench starts with the table s.a, which a poll has found at 100.
func newBench(t *testing.T) *bench {
	b := &bench{t: t, tables: map[string]checkpoint.Member{"s.a": proofOf(1, 10, "id")}, end: 100}
	b.start(checkpoint.Checkpoint{Members: maps.Clone(b.tables), LastPoll: checkpoint.CatalogPoll{LSN: 100}})
	return b
}

func (b *bench) start(cp checkpoint.Checkpoint) {
	merger := snapshot.NewMerger(snapshot.Options{Readers: 1}, 1)
	schedule := snapshot.NewSchedule(merger, nil, func(snapshot.Table) bool { return true })
	b.warnings = &tablestate.Warnings{}
	b.Store = tablestate.New(cp, tablestate.Options{Schedule: schedule, Warnings: b.warnings})
	b.Tracker = NewTracker(b.Store, Rules{}, schedule, zerolog.Nop())
	b.IsOutbox = func(*replication.Relation) bool { return false }
}

func (b *bench) Members(context.Context, []uint32) (replication.Members, error) {
	m := replication.Members{Poll: checkpoint.CatalogPoll{LSN: b.end}, List: map[uint32]checkpoint.Member{}}
	for _, proof := range b.tables {
		m.List[proof.OID] = proof
	}
	return m, nil
}

func (b *bench) DeferrableIndexes(context.Context) (map[uint32][]replication.UniqueIndex, error) {
	return nil, nil
}

func (b *bench) WALEnd(context.Context) (checkpoint.LSN, error) { return b.end, nil }

func (b *bench) Judge(
	_ context.Context, old, now checkpoint.Member, _ checkpoint.CatalogPoll,
) (replication.Difference, uint32, error) {
	if now.OID == b.locked {
		return "", 0, &pgconn.PgError{Code: replication.CodeLockNotAvailable}
	}
	return replication.CompareMembers(old, now), 0, nil
}

func (b *bench) poll() *Report {
	b.end, b.schedule.Published = b.end+10, nil
	for name, proof := range b.tables {
		t := tablestate.Named(name)
		t.OID, t.Key = proof.OID, proof.Key
		b.schedule.Published = append(b.schedule.Published, t)
	}
	r, err := b.View().Poll(b.t.Context(), b, b.schedule.Published)
	if err != nil {
		b.t.Fatal(err)
	}
	return r
}

// insert sends a row of s.a, whose key has these columns at that moment. It returns the definition of its record.
func (b *bench) insert(commit checkpoint.LSN, key ...string) *replication.Relation {
	c := &replication.Change{
		Op: replication.OpCreate, Relation: relationOf(key...), Txn: &replication.Transaction{CommitLSN: commit},
	}
	b.LendKey(c)
	b.Sent(c, commit)
	return c.Relation
}

func relationOf(key ...string) *replication.Relation {
	rel := &replication.Relation{OID: 1, Schema: "s", Name: "a", Identity: replication.IdentityDefault}
	for _, name := range []string{"id", "v"} {
		rel.Columns = append(rel.Columns, replication.Column{Name: name, Identity: slices.Contains(key, name)})
	}
	return rel
}

// wantDue checks the causes of the marks that can be taken with the stream at received.
func (b *bench) wantDue(received checkpoint.LSN, want ...string) {
	b.t.Helper()
	b.StorePassed(received, nil)
	var got []string
	for _, due := range b.TakeDue(received, time.Now()) {
		got = append(got, string(due.Cause))
	}
	if !slices.Equal(got, want) {
		b.t.Fatalf("at %d, %q is due, want %q", received, got, want)
	}
}

// stored returns the checkpoint as a restart would read it.
func (b *bench) stored() (cp checkpoint.Checkpoint) {
	var next checkpoint.Checkpoint
	b.Checkpoint(&next)
	all := checkpoint.Checkpoint{Members: maps.Collect(b.All())}
	if err := checkpoint.DecodeState(checkpoint.EncodeState(nil, &all), &cp); err != nil {
		b.t.Fatal(err)
	}
	cp.LastPoll = next.LastPoll
	return cp
}

func TestAProofStaysOutOfTheCheckpointUntilTheStreamHasPassedItsPoll(t *testing.T) {
	b := newBench(t)
	b.tables["s.a"] = proofOf(1, 11, "id")
	b.Update(b.poll())
	b.Update(b.poll())
	b.wantDue(109)
	if cp := b.stored(); cp.Members["s.a"].Entries[0].Row != 10 || cp.LastPoll.LSN != 100 {
		t.Fatalf("stored too early: %+v", cp)
	}
	b.wantDue(110, tablestate.CauseGap) // the second poll has not put it off
	if cp := b.stored(); cp.Members["s.a"].Entries[0].Row != 11 || cp.LastPoll.LSN != 120 {
		t.Fatalf("not stored: %+v", cp)
	}
}

func TestALostPollLosesNothingAndALateOneRepeatsNothing(t *testing.T) {
	b := newBench(t)
	b.tables["s.a"] = proofOf(1, 11, "id")
	b.poll()
	b.Update(b.poll())
	late := b.poll()
	b.wantDue(b.end, tablestate.CauseGap)
	if !late.Outdated(b.View()) {
		t.Error("a poll from before the last store may be repeated")
	}
	b.Update(late)
	b.Update(b.poll())
	b.wantDue(b.end)
}

func TestALockedTableHoldsBackOnlyItsOwnPoll(t *testing.T) {
	b := newBench(t)
	b.tables["s.b"], b.locked = proofOf(2, 20), 1
	b.Update(b.poll())
	b.Update(b.poll())
	if v := b.View(); v.proofs.LastTrue("s.a").LSN != 100 || v.proofs.LastTrue("s.b").LSN != 120 || b.stored().LastPoll.LSN != 100 {
		t.Errorf("the next poll compares with %+v", v)
	}
}

// Who upgrades has names and OIDs only: a table that has taken another one's name is found by these.
func TestMembersOfACheckpointWithoutSome(t *testing.T) {
	b := newBench(t)
	b.start(checkpoint.Checkpoint{Tables: map[uint32]checkpoint.TableProgress{7: {Table: "s.a"}}})
	b.Update(b.poll())
	b.wantDue(b.end, tablestate.CauseReplaced)
}

func TestAMarkOutlastsARestartAndADismissalAndIsNoWarning(t *testing.T) {
	b := newBench(t)
	b.insert(100, "id")
	b.start(b.stored())
	b.insert(101, "v")
	if b.ClearStale("s.a") || len(b.warnings.List()) > 0 {
		t.Errorf("the mark is a warning: %q", b.warnings.List())
	}
	b.start(b.stored())
	b.Update(b.poll())
	b.wantDue(b.end - 1)
	b.wantDue(b.end, tablestate.CauseKey)
}

func TestARepairDoesNotCoverTheOpenTransaction(t *testing.T) {
	for received, want := range map[checkpoint.LSN][]string{100: {tablestate.CauseKey}, 101: nil} {
		b := newBench(t)
		b.insert(100, "v")
		b.CoverRecords("s.a", received)
		b.insert(received, "id")
		b.Update(b.poll())
		b.wantDue(b.end, want...)
	}
}

func TestOnlyTheKeyOfAReadContradictsTheRecords(t *testing.T) {
	for readKey, want := range map[string][]string{"id": {tablestate.CauseKey}, "v": nil} {
		b := newBench(t) // its proof has the key id
		b.insert(100, "v")
		b.Update(b.poll())
		b.ProbeKeys(b.end, func(uint32) (*replication.Relation, error) { return relationOf(readKey), nil })
		b.wantDue(b.end, want...)
	}
}

func TestAnImpliedKeyIsComparedLikeAnyOther(t *testing.T) {
	b := newBench(t)
	b.insert(100, "id", "v")
	b.ChosenKey = func(*replication.Change) []string { return []string{"v"} }
	b.insert(101, "id", "v")
	b.Update(b.poll())
	b.wantDue(b.end, tablestate.CauseKey)
}

func TestAKeyIsLentUntilSeveralPollsHaveMissedIt(t *testing.T) {
	b := newBench(t)
	b.tables["s.a"] = proofOf(1, 10)
	for range keylessPolls + 1 {
		b.wantDue(b.end)
		if key := b.insert(b.end).Key(); !slices.Equal(key, []int{0}) {
			t.Fatalf("at %d, the record has the key %v", b.end, key)
		}
		b.Update(b.poll())
	}
	b.wantDue(b.end, tablestate.CauseKey)
	if key := b.insert(b.end).Key(); key != nil {
		t.Errorf("the record still has the key %v", key)
	}
}

func TestASharedKeyDoesNotInterruptARead(t *testing.T) {
	b := newBench(t)
	b.Update(b.poll())
	table, start := b.schedule.Published[0], time.Now()
	b.MarkDue(table, tablestate.NeedFor(stale.WhySharedKey))
	for _, step := range []struct {
		state checkpoint.TableState
		after time.Duration
		reads int
	}{{checkpoint.TablePending, 0, 0}, {checkpoint.TableDone, time.Second, 0}, {checkpoint.TableDone, time.Minute, 1}} {
		b.schedule.Set(table, checkpoint.TableProgress{State: step.state})
		if reads := b.TakeDue(b.end, start.Add(step.after)); len(reads) != step.reads {
			t.Fatalf("%+v: %d re-reads", step, len(reads))
		}
	}
}

func TestADeleteBorrowsNoKeyThatIsNullOrThatNoReadWouldRepair(t *testing.T) {
	for _, c := range []struct {
		id            replication.Value
		wanted, keyed bool
	}{
		{replication.Value{Kind: replication.ValueText}, true, true},
		{replication.Value{Kind: replication.ValueNull}, true, false},
		{replication.Value{Kind: replication.ValueText}, false, false},
	} {
		b, rel := newBench(t), relationOf("id", "v")
		b.schedule.Wanted, rel.Identity = func(snapshot.Table) bool { return c.wanted }, replication.IdentityFull
		change := &replication.Change{
			Op: replication.OpDelete, Relation: rel, Old: replication.Tuple{c.id, c.id}, Txn: &replication.Transaction{},
		}
		if b.LendKey(change); hasKey(change.Relation) != c.keyed {
			t.Errorf("%+v: the record has the key %v", c, change.Relation.Key())
		}
	}
}
