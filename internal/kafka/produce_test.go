package kafka

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestABatchOverManyPartitionsKeepsTheOrderInEach(t *testing.T) {
	s := newShop(t, harness.Kafka(t))
	tables := []*replication.Relation{testTable(t), relationOf(t, "u", "id bigint", "n bigint", "v text")}
	for _, table := range tables {
		s.kafka.CreateTopic(t, s.topic(table.Name), ManyPartitions/2)
	}
	p, _ := s.start()
	const rows = 6000
	value := strings.Repeat("v", 3*portionBytes/rows)
	var changes []*replication.Change
	for id := range rows {
		changes = append(changes, insertOf(tables[id%2], strconv.Itoa(id), "1", value))
	}
	s.deliver(p, s.batch(changes...))
	if p.Partitions() != ManyPartitions {
		t.Fatalf("the batch went to %d partitions, want %d", p.Partitions(), ManyPartitions)
	}
	for i, table := range tables {
		records, next := s.kafka.Committed(t, s.topic(table.Name)), map[int32]int{}
		if len(records) != rows/2 {
			t.Errorf("table %s has %d records, want %d", table.Name, len(records), rows/2)
		}
		for _, r := range records {
			var id int
			if _, err := fmt.Sscanf(string(r.Key), `{"id":%d}`, &id); err != nil {
				t.Fatal(err)
			}
			if id%2 != i || id < next[r.Partition] {
				t.Fatalf("id %d follows %d in partition %d of %s", id, next[r.Partition]-1, r.Partition, r.Topic)
			}
			next[r.Partition] = id + 1
		}
	}
}

func manyNames() (names []string) {
	for i := range maxUsedOnce {
		names = append(names, fmt.Sprint("topic", i))
	}
	return names
}

func TestATopicIsForgottenOnceAndOnlyAfterItsEpoch(t *testing.T) {
	u, many := newUsedOnce(), manyNames()
	for _, step := range []struct {
		why          string
		topics, want []string
		epoch        int16
	}{
		{why: "few topics", topics: many, epoch: 1},
		{why: "the same epoch", topics: []string{"a", "b"}, epoch: 1},
		{why: "no new topic", topics: []string{"a"}, epoch: 2},
		{why: "a new topic in a later epoch", topics: []string{"b", "c"}, epoch: 3, want: many},
		{why: "they are used again", topics: many, epoch: 4},
		{why: "they were forgotten before", topics: []string{"d"}, epoch: 5},
	} {
		got := u.begin(step.topics, producerEpoch{7, step.epoch})
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(step.want))) {
			t.Errorf("%s: %d topics are forgotten, want %d", step.why, len(got), len(step.want))
		}
	}
}

// The second row has the partition of the first, and would have its sequence number.
func TestAForgottenTopicGetsItsNextRow(t *testing.T) {
	s := newShop(t, harness.Kafka(t))
	p, _ := s.start()
	table, other := testTable(t), relationOf(t, "u", "id bigint", "n bigint", "v text")
	s.deliver(p, s.batch(ids(table, "1")...))
	first := p.usedOnce.epochs[s.topic("t")]
	p.usedOnce.begin(manyNames(), first)
	s.deliver(p, s.batch(ids(other, "1")...))
	leader, _, err := p.client.PartitionLeader(s.topic("t"), 0)
	if newEpoch := p.usedOnce.epochs[s.topic("u")] != first; err != nil || newEpoch != (leader == -1) {
		t.Errorf("new epoch: %t, but the client has leader %d and error %v", newEpoch, leader, err)
	}
	s.deliver(p, s.batch(ids(table, "1")...))
	s.wantIDs(s.topic("t"), "1", "1")
}
