package oracle

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
)

func TestOnlyAGoneEventMayBeAbsentAndOnlyAHoleMayBeFilled(t *testing.T) {
	for _, c := range []struct {
		loss   Loss
		stamps []int
		repair string
		rules  string
	}{
		{WithTopic, []int{8}, "", "[]"}, {WithTopic, nil, "", "[lost]"}, {WithTopic, []int{-7, 8}, "audit", "[doubled]"},
		{InMirror, []int{8, -7}, "audit", "[]"}, {InMirror, []int{-7, 8}, "", "[doubled]"},
		{InMirror, []int{8, -7, -7}, "audit", "[doubled]"},
	} {
		e := withEvents(c.stamps...)
		e.Gone = map[int64]Loss{7: c.loss}
		for _, r := range e.Log.Records[6:] {
			r.Headers["repair"] = c.repair
		}
		expectRules(t, fmt.Sprint(c), e, c.rules)
	}
}

func TestOnlyTheEventsOfADeletedTopicMayBeLateAndKeepTheirOrder(t *testing.T) {
	again := func(stamp int) cdctest.Record {
		r := event(stamp, stamp)
		r.Headers["replay"] = "in-place"
		return r
	}
	type records = []cdctest.Record
	for _, c := range []struct {
		name    string
		deleted int64
		events  records
		rules   string
	}{
		{"beside the connector", 8, records{event(9, 9), again(7), again(8)}, "[]"},
		{"on a stopped connector", 0, records{event(9, 9), again(7), again(8)}, "[order]"},
		{"after the deletion", 7, records{event(9, 9), again(7), again(8)}, "[order]"},
		{"without the header", 8, records{event(9, 9), again(7), event(8, 8)}, "[order]"},
		{"swapped", 8, records{event(9, 9), again(8), again(7)}, "[order]"},
		{"twice", 8, records{event(8, 8), event(9, 9), again(7), again(8)}, "[doubled]"},
	} {
		e := withEvents()
		e.Journal = append(e.Journal, Change{Op: 'e', Tag: 2, Ver: 9})
		e.Log.Records, e.Late = append(e.Log.Records, c.events...), map[string]int64{"e.paid": c.deleted}
		expectRules(t, c.name, e, c.rules)
	}
}

// growthMoving returns numbers of partitions between which a key moves to a lower partition.
func growthMoving(key string) (before, after int32) {
	for before = 2; ; before++ {
		if cdctest.PartitionOf([]byte(key), before+1) < cdctest.PartitionOf([]byte(key), before) {
			return before, before + 1
		}
	}
}

func TestAGrownTopicKeepsItsOrderAndItsFormerPartitionsGetNothing(t *testing.T) {
	before, after := growthMoving("a")
	former, current := cdctest.PartitionOf([]byte("a"), before), cdctest.PartitionOf([]byte("a"), after)
	for _, c := range []struct {
		name           string
		earlier, later int
		laterIn        int32
		rules          string
	}{
		{"in order", 7, 8, current, "[]"},
		{"swapped", 8, 7, current, "[order]"},
		{"in the former partition", 7, 8, former, "[partition]"},
	} {
		e := withEvents(c.earlier, c.later)
		earlier, later := &e.Log.Records[6], &e.Log.Records[7]
		earlier.Partition, later.Partition, e.Log.Partitions["e.paid"] = former, c.laterIn, after
		e.Origins = map[string]Origin{earlier.Topic + fmt.Sprintf("[%d]@6", former): {Partitions: before}}
		expectRules(t, c.name, e, c.rules)
	}
}

func TestAKeyMustStayInItsPartitionUntilADismissal(t *testing.T) {
	before, after := growthMoving("a")
	for count, rules := range map[int32]string{before: "[]", after: "[partition]"} {
		e, in := withEvents(7, 8), cdctest.PartitionOf([]byte("a"), count)
		e.Log.Records[6].Partition, e.Log.Records[7].Partition, e.Log.Partitions["e.paid"] = in, in, after
		e.KeyPartitions = map[string]int32{"e.paid": before}
		expectRules(t, fmt.Sprint("divided by ", count), e, rules)
	}
}
