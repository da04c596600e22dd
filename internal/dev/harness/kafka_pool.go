package harness

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// pooledBroker is a real broker that is lent to one test at a time. It advertises an address at which each test starts
// its own proxy.
type pooledBroker struct {
	*kafkaserver.Cluster
	advertised string
	port       pgserver.Ports // keeps that address between tests
}

func startPooledBroker() (*pooledBroker, error) {
	b := &pooledBroker{}
	ports, err := b.port.Reserve(1)
	if err != nil {
		return nil, err
	}
	b.advertised = fmt.Sprint("127.0.0.1:", ports[0])
	if b.Cluster, err = startKafka(kafkaserver.Options{Advertised: []string{b.advertised}}); err != nil {
		return nil, errors.Join(err, b.port.Close())
	}
	return b, nil
}

// Close stops the broker.
func (b *pooledBroker) Close() error { return errors.Join(b.Cluster.Close(), b.port.Close()) }

// borrowBroker gives the test a broker without topics, behind a new proxy.
func (c *Cluster) borrowBroker() {
	c.t.Helper()
	const kind = "proxied kafka"
	key := fmt.Sprint(kind, " #", shared.pool.reserve(c.t, kind))
	b, err := get(shared, key, startPooledBroker, (*pooledBroker).Dir)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		if !c.t.Failed() {
			return
		}
		c.t.Logf("the broker's log:\n%s", b.Log(0))
		if err := shared.discard(key); err != nil { // its state is unknown
			c.t.Errorf("close the test's Kafka: %v", err)
		}
	})
	proxy, err := newProxyAt(b.advertised, b.Brokers()[0])
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(proxy.Close)
	c.real, c.Proxies, c.brokers = b.Cluster, []*Proxy{proxy}, []string{b.advertised}
	c.deleteTopics()
}

// deleteTopics returns once the broker lists only its internal topics.
func (c *Cluster) deleteTopics() {
	c.t.Helper()
	client := c.Client(c.t)
	defer client.Close()
	WaitFor(c.t, "the previous test's topics to be deleted", kafkaTimeout, func() (bool, error) {
		topics, err := listTopics(c.t.Context(), client)
		if err != nil || len(topics) == 0 {
			return true, err
		}
		_, err = kadm.NewClient(client).DeleteTopics(c.t.Context(), topics...) // the next list shows each outcome
		return false, err
	})
}

// listTopics asks the broker, whereas kadm may answer from its cache.
func listTopics(ctx context.Context, client *kgo.Client) (names []string, err error) {
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	for _, t := range metadata.Topics {
		if !t.IsInternal {
			names = append(names, *t.Topic)
		}
	}
	return names, nil
}
