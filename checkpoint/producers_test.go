package checkpoint

import (
	"slices"
	"testing"
)

func TestANewProducerIDIsStoredWithItsFirstTransaction(t *testing.T) {
	c := Checkpoint{Position: Beginning(100), Source: Source{SystemID: "1", Database: "db"}}
	for id := range int64(maxProducers - 1) {
		c.Producers = append(c.Producers, id)
	}
	l, earlier := NewLog(c), slices.Clone(c.Producers)
	for _, step := range []struct {
		id   int64
		want []int64 // nil for no state record
	}{
		{5000, append(slices.Clone(earlier), 5000)},
		{5000, nil},
		{4000, append(slices.Clone(earlier[1:]), 5000, 4000)},
	} {
		l.SetProducer(step.id)
		records, err := l.Records(&c)
		if err != nil {
			t.Fatal(err)
		}
		var stored Checkpoint
		if string(records[0].Key) == KeyState {
			if err := DecodeState(records[0].Value, &stored); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(stored.Producers, step.want) {
			t.Errorf("producer %d: %d ids are stored, want %d", step.id, len(stored.Producers), len(step.want))
		}
		l.Committed(0)
	}
}
