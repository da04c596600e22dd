package kafka

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestAnUnknownIDDoesNotMakeATopicAnotherOne(t *testing.T) {
	was := checkpoint.Topic{Name: "t", ID: "1"}
	for now, want := range map[checkpoint.Topic]bool{
		was: false, {Name: "t"}: false, {Name: "t", ID: "2"}: true, {Name: "u"}: true,
	} {
		if IsOther(was, now) != want || IsOther(now, was) != want {
			t.Errorf("%v and %v are different topics: want %v", was, now, want)
		}
	}
}
