package oracle

import "strconv"

// versions checks that the record with the highest version of each key is its last one. A sink that keeps the highest
// then has the fold of the topic, which the rule fold compares with the table. No allowance suspends this rule.
func (j *judge) versions(items []item) {
	highest, truncated := map[place]int64{}, map[place]int64{}
	for _, it := range items {
		partition := place{topic: it.Topic, partition: it.Partition}
		key := place{it.Topic, it.Partition, string(it.Key)}
		version, err := strconv.ParseInt(it.Headers["version"], 10, 64)
		earlier := max(highest[key], truncated[partition])
		switch {
		case it.op == 't':
			earlier, truncated[partition] = highest[partition], version
		case it.Key == nil:
			earlier = 0 // only a truncate must exceed it
		}
		if err != nil || version <= earlier {
			j.wrong("version", it.Where(), "version %q follows %d", it.Headers["version"], earlier)
		}
		highest[key], highest[partition] = max(highest[key], version), max(highest[partition], version)
	}
}
