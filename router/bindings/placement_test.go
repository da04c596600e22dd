package bindings

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
)

func target(table string, oid uint32, key string) extras.Target {
	return extras.Target{Topic: "topic", Table: table, OID: oid, Key: strings.Fields(key)}
}

func by(columns string) extras.Table { return extras.Table{PartitionBy: strings.Fields(columns)} }

func restart(b *Placements) *Placements {
	return NewPlacements(checkpoint.Checkpoint{Bindings: b.Bind(nil)})
}

func TestKeysStayWhereTheFirstRecordsPutThem(t *testing.T) {
	first := target("a", 1, "tenant id")
	for name, tt := range map[string]struct {
		now              extras.Target
		configured, want string
		refused          bool
	}{
		"a new name without an entry":      {target("b", 1, "tenant id"), "", "tenant", false},
		"a new name with the same entry":   {target("b", 1, "tenant id"), "tenant", "tenant", false},
		"a new name with another entry":    {target("b", 1, "tenant id"), "id", "tenant", true},
		"the entry is removed":             {first, "", "tenant", true},
		"another table under the name":     {target("a", 2, "id tenant"), "id", "tenant", true},
		"another table in the topic":       {target("b", 2, "tenant code"), "code", "code", false},
		"a renamed column, the old file":   {target("a", 1, "org id"), "tenant", "org", false},
		"a renamed column, the new file":   {target("a", 1, "org id"), "org", "org", false},
		"all renamed, the wrong column":    {target("b", 1, "org code"), "code", "org", true},
		"a longer key":                     {target("a", 1, "day tenant id"), "tenant", "tenant", false},
		"another key, which no record has": {target("a", 1, "id day"), "day", "day", false},
	} {
		t.Run(name, func(t *testing.T) {
			b := NewPlacements(checkpoint.Checkpoint{})
			b.Place(first, by("tenant"))
			for range 2 {
				b = restart(b)
				if err := b.Check(tt.now, by(tt.configured)); (err != nil) != tt.refused {
					t.Errorf("the start: %v", err)
				}
				if got := b.Place(tt.now, by(tt.configured)); !same(got, by(tt.want)) {
					t.Errorf("%s, want %s", got.Placement(), tt.want)
				}
			}
		})
	}
}

func TestChangesFromBeforeARenameArePlacedLikeLaterOnes(t *testing.T) {
	b := NewPlacements(checkpoint.Checkpoint{})
	b.Place(target("b", 1, "org id"), by("org"))
	if got := restart(b).Place(target("a", 1, "tenant id"), by("")); !same(got, by("tenant")) {
		t.Error(got.Placement())
	}
}

func TestAMemberStandsInForAMissingEntry(t *testing.T) {
	for _, was := range []extras.Table{by(""), by("id tenant"), {PartitionBy: []string{"id"}, JavaPartitions: 5}} {
		b := NewPlacements(checkpoint.Checkpoint{Members: map[string]checkpoint.Member{
			"a": {OID: 1, Topic: checkpoint.Topic{Name: "topic"}, Key: []string{"tenant", "id"}, Placement: was.Placement()},
		}})
		for range 2 { // the member of the old name is gone the second time
			if got := b.Place(target("b", 1, "tenant id"), by("tenant")); !same(got, was) {
				t.Errorf("%q, want %q", got.Placement(), was.Placement())
			}
			b = restart(b)
		}
	}
}

func TestOnlyAChangeOfAPartitionByIsStored(t *testing.T) {
	b := NewPlacements(checkpoint.Checkpoint{})
	if b.Place(target("a", 1, "id"), by("")); b.Bind(nil) != nil {
		t.Error("a table without partition-by is stored")
	}
	b.Place(target("b", 2, "tenant id"), by("tenant"))
	stored := b.Bind(nil)
	if b.Place(target("b", 2, "tenant id"), by("tenant")); b.Bind(stored) != stored {
		t.Error("the same placement is stored again")
	}
	if b.Forget(target("c", 2, "")); len(b.Bind(stored).Placements) > 0 {
		t.Error("a former name is not forgotten")
	}
}

func TestAPlacementEndsWithItsMember(t *testing.T) {
	b := NewPlacements(checkpoint.Checkpoint{})
	b.Place(target("a", 1, "tenant id"), by("tenant"))
	b.Place(target("b", 2, "tenant code"), by("tenant"))
	cp := checkpoint.Checkpoint{Bindings: b.Bind(nil), Members: map[string]checkpoint.Member{"b": {OID: 2}}}
	if got := NewPlacements(cp).Bind(cp.Bindings).Placements; len(got) != 1 || got[0].Table != "b" {
		t.Error(got)
	}
}
