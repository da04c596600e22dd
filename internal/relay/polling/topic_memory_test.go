package polling

import (
	"maps"
	"testing"
)

// Going back to the first count would move the keys of a topic that has long had more partitions.
func TestAnUpgradeKeepsThePartitionsThatWereInUse(t *testing.T) {
	m := newTopicMemory()
	err := m.apply(map[string][]byte{
		"topic/same":             []byte(`{"id":"a","partitions":3}`),
		"topic/grown":            []byte(`{"id":"b","partitions":3}`),
		"known/partitions:grown": []byte("6 of b"),
		"topic/kept":             []byte(`{"id":"c","partitions":3,"key_partitions":3}`),
		"known/partitions:kept":  []byte("6 of c, keys in 3"),
	})
	if want := map[string]int32{"same": 3, "grown": 6, "kept": 3}; err != nil || !maps.Equal(m.counts, want) {
		t.Errorf("keys are in %v (%v), want %v", m.counts, err, want)
	}
}
