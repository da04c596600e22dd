package harness

import (
	"context"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// requireACLs makes the test's own clients super users. kfake also gets the user of a World.
func (c *Cluster) requireACLs(o *kafkaOptions) {
	const super = kafkaserver.SuperUser
	c.login = []kgo.Opt{kgo.SASL(plain.Auth{User: super, Pass: super}.AsMechanism())}
	o.fake = append(o.fake, kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", super, super),
		kfake.User("SCRAM-SHA-256", c.unique, RestrictedPassword))
}

// startFake runs kfake in this process, so it survives when walrelay is killed. Each broker is behind a proxy,
// which simulates kills, pauses and network faults.
func (c *Cluster) startFake(o *kafkaOptions) {
	c.t.Helper()
	c.owned = true
	for range o.nodes {
		c.Proxies = append(c.Proxies, StartProxy(c.t, ""))
	}
	next := 0
	listen := func(network, address string) (net.Listener, error) {
		l, err := net.Listen(network, address)
		if err != nil {
			return nil, err
		}
		p := c.Proxies[next]
		next++
		p.SetTarget(l.Addr().String())
		return &advertised{Listener: l, addr: p.listener.Addr()}, nil
	}
	options := []kfake.Opt{kfake.NumBrokers(o.nodes), kfake.ListenFn(listen), kfake.DefaultNumPartitions(1)}
	if len(o.settings) > 0 {
		options = append(options, kfake.BrokerConfigs(o.settings))
	}
	fake, err := kfake.NewCluster(append(options, o.fake...)...)
	if err != nil {
		c.t.Fatalf("start kfake: %v", err)
	}
	c.t.Cleanup(fake.Close)
	c.fake = fake
	c.brokers = proxyAddrs(c.Proxies)
}

// advertised is a listener that reports its proxy's address. kfake advertises that address to clients.
type advertised struct {
	net.Listener
	addr net.Addr
}

// Addr returns the proxy's address.
func (l *advertised) Addr() net.Addr { return l.addr }

func proxyAddrs(proxies []*Proxy) []string {
	var addrs []string
	for _, p := range proxies {
		addrs = append(addrs, p.Addr())
	}
	return addrs
}

func startKafka(options kafkaserver.Options) (*kafkaserver.Cluster, error) {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	return kafkaserver.Start(ctx, options)
}

// startReal starts dedicated brokers, borrows one, or uses the shared one.
func (c *Cluster) startReal(o *kafkaOptions) {
	c.t.Helper()
	SkipInShort(c.t)
	if o.proxy && !o.dedicated {
		c.borrowBroker()
		return
	}
	options := kafkaserver.Options{Nodes: o.nodes, Settings: o.settings}
	if o.acls {
		options.ACLs, options.Logins = true, true
	}
	if o.proxy {
		for range o.nodes {
			c.Proxies = append(c.Proxies, StartProxy(c.t, ""))
		}
		options.Advertised = proxyAddrs(c.Proxies)
	}
	start := func() (*kafkaserver.Cluster, error) { return startKafka(options) }
	var err error
	if c.owned = o.dedicated; c.owned {
		if c.real, err = start(); err == nil {
			reapOnExit(c.t, c.real.Dir())
			c.t.Cleanup(func() {
				if err := c.real.Close(); err != nil {
					c.t.Errorf("close the test's Kafka: %v", err)
				}
			})
		}
	} else {
		options.HeapMiB = 2048 // it keeps the topics of all tests, which have over 12,000 partitions
		c.real, err = get(shared, fmt.Sprint("kafka, ACLs: ", o.acls), start, (*kafkaserver.Cluster).Dir)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.brokers = c.real.Brokers()
	for i, p := range c.Proxies {
		p.SetTarget(c.brokers[i])
	}
	if o.proxy {
		c.brokers = options.Advertised
	}
}

// Kill stops a broker with SIGKILL. A kfake broker becomes unreachable instead, and still completes the requests it
// has received.
//
// A real broker answers EndTxn before it writes the commit markers. If the only broker is killed in between, Kafka
// 4.3.1 can leave the transaction complete in the coordinator but open in the partition. That blocks read_committed
// consumers permanently. To avoid it, call WaitCommitted first or use three nodes.
func (c *Cluster) Kill(node int) {
	c.t.Helper()
	c.nodeOp("kill", node, (*kafkaserver.Cluster).Kill, func(p *Proxy) {
		p.Refuse()
		p.Cut()
	})
}

// Restart starts a broker again with the same data and address. A running broker is stopped first.
func (c *Cluster) Restart(node int) {
	c.t.Helper()
	restart := func(k *kafkaserver.Cluster, node int) error {
		ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
		defer cancel()
		return k.Restart(ctx, node)
	}
	c.nodeOp("restart", node, restart, func(p *Proxy) {
		p.Cut()
		p.Accept()
		p.Release()
	})
}

// Move restarts a real broker at a new address. Brokers still has the former one, like a user's configuration.
func (c *Cluster) Move(node int) {
	c.t.Helper()
	if len(c.Proxies) > 0 {
		c.t.Fatalf("move broker %d: it must be a real one, without a proxy", node)
	}
	c.nodeOp("move", node, func(k *kafkaserver.Cluster, node int) error { return k.Move(c.t.Context(), node) }, nil)
}

// Pause freezes a broker: its connections stay open and nothing answers.
func (c *Cluster) Pause(node int) {
	c.t.Helper()
	c.nodeOp("pause", node, (*kafkaserver.Cluster).Pause, func(p *Proxy) { p.Hold(Both) })
}

// Resume continues a paused broker.
func (c *Cluster) Resume(node int) {
	c.t.Helper()
	c.nodeOp("resume", node, (*kafkaserver.Cluster).Resume, func(p *Proxy) { p.Release() })
}

// nodeOp applies an operation to a real broker's process, or to the proxy of a kfake broker.
func (c *Cluster) nodeOp(verb string, node int, onReal func(*kafkaserver.Cluster, int) error, onFake func(*Proxy)) {
	c.t.Helper()
	switch {
	case !c.owned:
		c.t.Fatalf("%s broker %d: the cluster is shared; use OwnKafka()", verb, node)
	case c.fake != nil:
		onFake(c.Proxies[node])
	default:
		if err := onReal(c.real, node); err != nil {
			c.t.Fatalf("%s broker %d: %v", verb, node, err)
		}
	}
}

// BrokerLog returns the log of a real broker started by the harness, and "" for other kinds.
func (c *Cluster) BrokerLog(node int) string {
	if c.real == nil {
		return ""
	}
	return c.real.Log(node)
}
