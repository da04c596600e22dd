package capture

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestARepairSuppliesOnlyTheMissingIDOfItsOwnTopic(t *testing.T) {
	repair := &checkpoint.Repair{Topic: checkpoint.Topic{Name: "a", ID: "listed"}}
	for topic, want := range map[checkpoint.Topic]string{
		{Name: "a"}:               "listed",
		{Name: "a", ID: "polled"}: "polled",
		{Name: "b"}:               "",
	} {
		if got := storedTopic(checkpoint.Member{Topic: topic, Repair: repair}); got.ID != want || got.Name != topic.Name {
			t.Errorf("%+v becomes %+v, want the ID %q", topic, got, want)
		}
	}
}
