package sweep

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/router"
)

func TestAnExpiredPartitionStopsATruncatesDeletesOnlyIfKeysHaveMoved(t *testing.T) {
	const key = `{"tenant":"t%[1]d","id":%[1]d}`
	for name, tc := range map[string]struct {
		placement extras.Table
		hashed    string
	}{
		"by key":      {extras.Table{}, key},
		"one column":  {extras.Table{PartitionBy: []string{"tenant"}}, "t%d"},
		"two columns": {extras.Table{PartitionBy: []string{"id", "tenant"}}, "%[1]d\x00t%[1]d"},
		"java":        {extras.Table{PartitionBy: []string{"id"}, JavaPartitions: 6}, "any %d"},
	} {
		for _, count := range []int32{6, 7} {
			format := testFormat()
			format.Router.Overrides = func(_, _ string) extras.Table { return tc.placement }
			lost := newLostFresh(newSource(format, testTable(), false))
			lost.count, lost.partitions[0] = count, true
			for i := range 30 {
				if partition := router.Partition(fmt.Appendf(nil, tc.hashed, i), 6); partition != 0 {
					lost.add(partition, fmt.Appendf(nil, key, i), fmt.Appendf(nil, key, i), false)
				}
			}
			if want := count == 7 && name != "java"; lost.mayHideRows() != want {
				t.Errorf("%s, from 6 to %d partitions: stops the deletes is %t", name, count, !want)
			}
		}
	}
}
