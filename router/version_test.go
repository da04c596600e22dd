package router

import (
	"encoding/json"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
)

// versionsOf returns the header version of each record.
func versionsOf(t *testing.T, b *Batch) (all []int64) {
	t.Helper()
	for i := range b.records {
		var version int64
		for h, end := b.records[i].Headers(); h < end; h++ {
			if name, value := b.Header(h); name == extras.HeaderVersion {
				version, _ = strconv.ParseInt(string(value), 10, 64)
			}
		}
		if version <= 0 {
			t.Fatalf("no version in %s", describeRecord(b, i))
		}
		all = append(all, version)
	}
	return all
}

func mustRoute(t *testing.T, r *Router, c *replication.Change, b *Batch) {
	t.Helper()
	if err := r.Route(c, b); err != nil {
		t.Fatal(err)
	}
}

func wantGrowing(t *testing.T, versions []int64) {
	t.Helper()
	for i := 1; i < len(versions); i++ {
		if versions[i] <= versions[i-1] {
			t.Fatalf("record %d has version %d after %d", i, versions[i], versions[i-1])
		}
	}
}

func repairOf(rel *replication.Relation) *replication.Change {
	repair := &replication.Repair{Reason: "gap", Key: []byte(`{"id":1}`), Columns: []byte(`{"id":1}`)}
	return &replication.Change{Op: replication.OpDelete, Relation: rel, Read: &replication.ReadPoint{Repair: repair}}
}

func TestVersionsGrowWhateverClocksAndLSNsDoAndAReplayStaysBelow(t *testing.T) {
	rng, rel := rand.New(rand.NewPCG(1, 2)), relationOf(t, "t", "id int", "v text")
	o := testOptions()
	o.Version = true
	live, replay := mustRouter(t, o, newFixedTopics()), mustRouter(t, o, newFixedTopics())
	var sent []int64
	for range 2000 {
		c, b := insertOf(rel, "1", "a"), new(Batch)
		c.Txn.CommitTime = c.Txn.CommitTime.Add(time.Duration(len(sent)+rng.IntN(50)) * time.Microsecond)
		c.Txn.CommitLSN = checkpoint.LSN(rng.Uint32())
		switch rng.IntN(5) {
		case 0:
			c = readOf(c)
		case 1:
			c = repairOf(rel)
		case 2:
			c.Op, c.Old, c.OldIsKey = replication.OpUpdate, rowOf("2", null), true
		case 3:
			c.Op, c.New = replication.OpTruncate, nil
		}
		mustRoute(t, live, c, b)
		versions := versionsOf(t, b)
		sent = append(sent, versions...)
		if again := new(Batch); c.Read == nil {
			if mustRoute(t, replay, c, again); versionsOf(t, again)[0] > versions[0] {
				t.Fatalf("the replay has versions %d, the original %d", versionsOf(t, again), versions)
			}
		}
		if b.Advance(checkpoint.Position{}, true); rng.IntN(20) == 0 {
			o.LastVersion = b.Version()
			live = mustRouter(t, o, newFixedTopics())
		}
	}
	wantGrowing(t, sent)
}

func TestHeldChangesHaveHigherVersionsThanTheRowsThatAreSentBeforeThem(t *testing.T) {
	o, rel := testOptions(), relationOf(t, "t", "id int", "v text")
	o.Version = true
	r, b, side := mustRouter(t, o, newFixedTopics()), NewBatch(Limits{Bytes: 1 << 20, Records: 100}), new(Batch)
	c := insertOf(rel, "1", "a")
	for range 2 { // the second read must not use the range of the first
		for range 2 {
			r.Hold(c, side)
			mustRoute(t, r, c, side)
			mustRoute(t, r, readOf(c), b)
		}
		b.Take(side, 100)
		mustRoute(t, r, readOf(c), b)
	}
	wantGrowing(t, versionsOf(t, b))
}

func TestTheValueHasTheVersionOfTheHeader(t *testing.T) {
	eachRegistryFormat(t, func(t *testing.T, o Options, registry *fakeRegistry) {
		o.Version, o.Tombstones = true, false
		rel, member, b := relationOf(t, "t", "id int", "v text"), "version", new(Batch)
		if o.Debezium != nil {
			member = "lsn"
		}
		r := mustRouter(t, o, newFixedTopics())
		for _, c := range []*replication.Change{insertOf(rel, "1", "a"), readOf(insertOf(rel, "1", "a")), repairOf(rel)} {
			mustRoute(t, r, c, b)
		}
		for i, version := range versionsOf(t, b) {
			var value struct{ Source map[string]json.RawMessage }
			text := registry.decode(t, b.Value(&b.records[i]))
			if json.Unmarshal([]byte(text), &value) != nil || string(value.Source[member]) != strconv.FormatInt(version, 10) {
				t.Errorf("the header has %d, the value is %s", version, text)
			}
		}
	})
}

// A replay that resumes from a higher version could overtake the connector's.
func TestABatchHasTheVersionOfItsPrefix(t *testing.T) {
	o, rel := testOptions(), relationOf(t, "t", "id int", "v text")
	o.Version = true
	r, b, next := mustRouter(t, o, newFixedTopics()), new(Batch), new(Batch)
	mustRoute(t, r, insertOf(rel, "1", "a"), b)
	want := versionsOf(t, b)[0]
	mustRoute(t, r, insertOf(rel, "2", "\xff"), b) // a dead letter
	b.Advance(checkpoint.Position{}, true)
	mustRoute(t, r, insertOf(rel, "3", "a"), b)
	b.MoveTail(next)
	if next.Advance(checkpoint.Position{}, true); b.Version() != want || next.Version() != want+1 {
		t.Errorf("versions %d and %d, want %d and one more", b.Version(), next.Version(), want)
	}
}

// Dead letters take no version, so a replay that delivers and counts them would pass the next transaction.
func TestCommitVersionsStayBelowANewerRow(t *testing.T) {
	o, rel := testOptions(), relationOf(t, "t", "id int", "v text")
	o.Version = true
	newer, live, replayed := insertOf(rel, "1", "new"), new(Batch), new(Batch)
	newer.Txn.CommitTime = newer.Txn.CommitTime.Add(time.Microsecond)
	mustRoute(t, mustRouter(t, o, newFixedTopics()), newer, live)
	o.CommitVersions = true
	replay := mustRouter(t, o, newFixedTopics())
	for range 5 {
		mustRoute(t, replay, insertOf(rel, "1", "old"), replayed)
	}
	if got, limit := versionsOf(t, replayed), versionsOf(t, live)[0]; got[4] != limit-1 {
		t.Errorf("the replay has versions %d, the newer row %d", got, limit)
	}
}
