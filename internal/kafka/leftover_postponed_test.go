package kafka

import (
	"maps"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestPostponedTopicsSurviveTheStateRecord(t *testing.T) {
	at := checkpoint.Position{LSN: 1 << 60, Cut: checkpoint.Cut{CommitLSN: 1<<60 + 1, Changes: 3}}
	since := boundary{writer: producerEpoch{7, 5}, endsEpoch: true, position: at}
	want := postponedTopics{topics: map[string]postponedTopic{
		"a": {1, committed, since}, "b": {6, aborted, since}, "c": {2, aborted, since},
	}}
	var cp checkpoint.Checkpoint
	err := checkpoint.DecodeState(checkpoint.EncodeState(nil, &checkpoint.Checkpoint{Postponed: want.list()}), &cp)
	if err != nil || len(cp.Postponed) != 2 {
		t.Fatalf("stored %v, error %v", cp.Postponed, err)
	}
	for last, ofA := range map[outcome]outcome{committed: committed, aborted: undecided, undecided: undecided} {
		want.topics["a"] = postponedTopic{1, ofA, since}
		if got := loadPostponed(cp.Postponed, last); !maps.Equal(got.topics, want.topics) {
			t.Errorf("after %s: %v, want %v", last, got.topics, want.topics)
		}
	}
}
