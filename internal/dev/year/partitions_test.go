//go:build year

package year

import (
	"maps"
	"strings"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

const morePartitions = 9

// growTopic adds partitions, and waits until the broker shows them.
func (s *shop) growTopic(topic string) {
	grown, err := s.kafka.UpdatePartitions(s.t.Context(), morePartitions, topic)
	must(s.t, err)
	must(s.t, grown.Error())
	harness.WaitFor(s.t, "the new partitions", harness.DefaultTimeout, func() (bool, error) {
		list, err := s.kafka.ListTopics(s.t.Context(), topic)
		return len(list[topic].Partitions) == morePartitions, err
	})
}

// growEventTopic follows docs/how-to/topics.md, while the application keeps writing.
func (s *shop) growEventTopic() {
	topic := eventTopic("order")
	s.events.expect(topic)
	s.growTopic(topic)
	s.events.awaitCall()
	s.app.await(aWhile / 3)
	s.events.stop()
	written := s.readAnew(topic)
	harness.WaitFor(s.t, "the consumer to reach the end", harness.DefaultTimeout, func() (bool, error) {
		return s.consumer.hasEvents(written), nil
	})
	if code, output := s.events.command("dismiss", "partitions-added", "--yes"); code != 0 {
		s.report.fault(needlessCalls, 1, "dismiss exits with %d: %s", code, output)
	}
	s.events.restart()
}

// growTableTopic adds partitions to the topic of an idle table, and follows the remedy in the status.
func (s *shop) growTableTopic() {
	const table = "public.carts"
	topic := s.topic("carts")
	s.app.pause()
	s.relay.expect(table)
	s.growTopic(topic)
	s.relay.awaitCall()
	s.relay.stop()
	s.app.resume()
	s.relay.edit(func(file section) { under(file, "topics", "overrides", table)["partitions"] = morePartitions })
	s.consumer.rebuild(topic, func() {
		_, err := s.kafka.DeleteTopic(s.t.Context(), topic)
		must(s.t, err)
		harness.WaitFor(s.t, "the topic to go", harness.DefaultTimeout, func() (bool, error) {
			list, err := s.kafka.ListTopics(s.t.Context(), topic)
			return !list.Has(topic), err
		})
	})
	s.relay.restart()
}

// rebuild lets the consumer read a topic from its beginning, after remove has deleted it.
func (c *consumer) rebuild(topic string, remove func()) {
	c.mu.Lock()
	c.deleted = topic
	c.mu.Unlock()
	remove()
	c.client.PurgeTopicsFromClient(topic)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.tables, topic)
	delete(c.last, topic)
	delete(c.streamed, topic)
	maps.DeleteFunc(c.revs, func(key string, _ int) bool { return strings.HasPrefix(key, topic+"{") })
}
