package kafka

import "github.com/walrelay/walrelay/router"

// layout assigns each Kafka record of a batch an index, so that the records of one partition are neighbors and keep
// their order. The client walks a partition's records twice, to write and to acknowledge them, and then misses the
// cache less often.
type layout struct {
	targets    []target // by record of the prefix
	records    int      // a truncate counts once for each partition
	partitions int      // that get a record

	next   [][]int          // by topic and partition: the index of its next record
	topics map[string]int32 // index in next
}

// target is where one record of a batch goes: the partitions in [first, end) of a topic in layout.next.
type target struct{ topic, first, end int32 }

// plan chooses the partitions of the batch's prefix.
func (l *layout) plan(b *router.Batch) {
	l.targets, l.next, l.topics = grow(l.targets, len(b.Prefix())), l.next[:0], map[string]int32{}
	var last *router.Topic
	var topic int32
	for i := range l.targets {
		r := &b.Prefix()[i]
		if r.Topic() != last {
			last, topic = r.Topic(), l.indexOf(r.Topic())
		}
		first, end := r.Partitions(b.Key(r))
		l.targets[i] = target{topic, first, end}
		for len(l.next[topic]) < int(end) {
			l.next[topic] = append(l.next[topic], 0)
		}
		for partition := first; partition < end; partition++ {
			l.next[topic][partition]++
		}
	}
	l.records, l.partitions = 0, 0
	for _, counts := range l.next {
		for partition, count := range counts {
			counts[partition] = l.records
			l.records += count
			l.partitions += min(count, 1)
		}
	}
}

// indexOf goes by the name. Two values for one topic would otherwise reorder the records of a partition.
func (l *layout) indexOf(t *router.Topic) int32 {
	index, known := l.topics[t.Name]
	if !known {
		index = int32(len(l.next))
		l.topics[t.Name] = index
		l.next = append(l.next, make([]int, t.Partitions))
	}
	return index
}

// take returns the index of a partition's next record.
func (l *layout) take(topic, partition int32) int {
	l.next[topic][partition]++
	return l.next[topic][partition] - 1
}
