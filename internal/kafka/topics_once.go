package kafka

// maxUsedOnce is how many topics the client may keep that only one transaction has written to.
const maxUsedOnce = 500

// usedOnce finds the topics that the producer's client should forget. For each new topic, the client copies its list of
// all topics and reloads their metadata. A snapshot of many small tables would so take quadratic time.
//
// A forgotten partition begins again at sequence number 0. Within one epoch, the broker could take such records for a
// retry and drop them. So only topics of an earlier epoch are forgotten. From Kafka 4 on, each commit ends an epoch.
type usedOnce struct {
	seen   map[string]bool          // a topic is forgotten at most once, so a stream over many topics keeps them
	epochs map[string]producerEpoch // of the one transaction
}

func newUsedOnce() usedOnce {
	return usedOnce{seen: map[string]bool{}, epochs: map[string]producerEpoch{}}
}

// begin records the topics of the next transaction, and returns those to forget before it.
func (u usedOnce) begin(topics []string, now producerEpoch) (forget []string) {
	grows := false
	for _, topic := range topics {
		if u.seen[topic] {
			delete(u.epochs, topic)
			continue
		}
		u.seen[topic], u.epochs[topic], grows = true, now, true
	}
	if !grows || len(u.epochs) <= maxUsedOnce {
		return nil
	}
	for topic, epoch := range u.epochs {
		if epoch != now {
			forget = append(forget, topic)
			delete(u.epochs, topic)
		}
	}
	return forget
}
