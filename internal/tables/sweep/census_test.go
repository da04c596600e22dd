package sweep

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/extras"
)

func TestACensusOnlyRulesOutTablesWithoutOldRecords(t *testing.T) {
	offsets := []int64{100}
	c := newCensus("shop", offsets)
	c.add(record(1, "1", "{}", extras.SharingHeader, "shop.s.old"))
	c.add(record(2, "1", "{}", extras.SharingHeader, "shard.s.new"))
	c.add(record(100, "1", "{}", extras.SharingHeader, "shop.s.new"))
	c.add(record(101, "1", "{}"))
	old, fresh := Table{Schema: "s", Name: "old"}, Table{Schema: "s", Name: "new"}
	if c.lacks(old, offsets) || !c.lacks(fresh, offsets) || c.lacks(fresh, []int64{101}) {
		t.Errorf("wrong answers from %v", c.tables)
	}
	c.add(record(102, "1", "", extras.SharingHeader, "shop.s.swept", "repair", "gap"))
	if c.lacks(Table{Schema: "s", Name: "swept"}, offsets) {
		t.Error("a table whose sweep has begun was ruled out")
	}
	if c.add(record(3, "1", "{}")); c.lacks(fresh, offsets) {
		t.Error("a record without a header was ruled out")
	}
}
