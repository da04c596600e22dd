package capture

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestAnUnknownIDDoesNotSpareATopicTheRepairOfItsKeys(t *testing.T) {
	a := checkpoint.Topic{Name: "a", ID: "1"}
	for _, c := range []struct {
		was, now checkpoint.Topic
		want     bool
	}{
		{a, a, true},
		{a, checkpoint.Topic{Name: "a"}, true},
		{checkpoint.Topic{}, a, true},
		{a, checkpoint.Topic{Name: "a", ID: "2"}, false},
		{a, checkpoint.Topic{Name: "b"}, false},
	} {
		if got := mayBeSameTopic(c.was, c.now); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
