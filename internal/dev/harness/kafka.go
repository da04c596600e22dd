package harness

import (
	"context"
	"crypto/rand"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

const kafkaTimeout = time.Minute // for one administrative request or one read of a topic

// Cluster is one of three kinds of Kafka: an in-process kfake per test, real brokers started by the harness (shared
// or dedicated), or external brokers. Nodes are numbered from 0.
type Cluster struct {
	// Proxies has one proxy per broker, with kfake or WithProxy.
	Proxies []*Proxy

	t       testing.TB
	brokers []string
	unique  string
	fake    *kfake.Cluster
	real    *kafkaserver.Cluster
	login   []kgo.Opt // of the super user, if there are ACLs
	owned   bool      // no other test uses it, so that nodes may be killed
}

type kafkaOptions struct {
	nodes     int
	proxy     bool
	dedicated bool
	acls      bool // clients log in, and may do only what an ACL allows
	settings  map[string]string
	fake      []kfake.Opt
}

// KafkaOption is an option of Kafka.
type KafkaOption func(*kafkaOptions)

// Nodes requests 1 or 3 dedicated brokers. The default is one broker, which is shared if it is real.
func Nodes(n int) KafkaOption {
	return func(o *kafkaOptions) { o.nodes, o.dedicated = n, true }
}

// WithProxy requests brokers that no other running test uses, each behind a Proxy in Cluster.Proxies. The brokers
// advertise the proxies' addresses, so no client bypasses them. Without OwnKafka, a real broker is borrowed from a pool.
func WithProxy() KafkaOption { return func(o *kafkaOptions) { o.proxy = true } }

// OwnKafka requests new brokers, for tests that kill, pause or restart them. They have never had a transaction.
func OwnKafka() KafkaOption { return func(o *kafkaOptions) { o.dedicated = true } }

// BrokerSetting sets a broker configuration value; kfake supports only some. It implies OwnKafka.
func BrokerSetting(name, value string) KafkaOption {
	return func(o *kafkaOptions) { o.settings[name], o.dedicated = value, true }
}

// FakeOption passes an option to kfake. Real brokers ignore it.
func FakeOption(option kfake.Opt) KafkaOption {
	return func(o *kafkaOptions) { o.fake = append(o.fake, option) }
}

// KafkaIsReal reports whether WALRELAY_TEST_KAFKA selects real brokers. It starts nothing.
func KafkaIsReal() bool {
	kind := os.Getenv("WALRELAY_TEST_KAFKA")
	return kind != "" && kind != "kfake"
}

// Kafka returns a cluster of the kind that WALRELAY_TEST_KAFKA selects. A shared cluster also has the topics of
// other tests, so name topics with Unique.
func Kafka(t testing.TB, options ...KafkaOption) *Cluster {
	t.Helper()
	o := &kafkaOptions{nodes: 1, settings: map[string]string{}}
	for _, option := range options {
		option(o)
	}
	c := &Cluster{t: t, unique: "t" + strings.ToLower(rand.Text()[:8])}
	if o.acls {
		c.requireACLs(o)
	}
	switch kind := os.Getenv("WALRELAY_TEST_KAFKA"); kind {
	case "", "kfake":
		c.startFake(o)
	case "kafka":
		c.startReal(o)
	default:
		if o.dedicated || o.proxy || o.acls {
			t.Fatalf("this test configures, stops or cuts off brokers, which WALRELAY_TEST_KAFKA=%s does not allow: "+
				"set it to kfake or kafka", kind)
		}
		c.brokers = strings.Split(kind, ",")
	}
	return c
}

// Brokers returns the addresses for clients. If there are proxies, these are their addresses.
func (c *Cluster) Brokers() []string { return c.brokers }

// IsReal is false for kfake.
func (c *Cluster) IsReal() bool { return c.fake == nil }

// Fake is the kfake cluster, for its Control and Fault; nil when the brokers are real.
func (c *Cluster) Fake() *kfake.Cluster { return c.fake }

// Unique returns a short name that no other test uses, valid for a connector, topic, id or slot. It starts with a
// letter and contains only lowercase letters and digits.
func (c *Cluster) Unique() string { return c.unique }

// Client returns a client that is closed at the test's end.
func (c *Cluster) Client(t testing.TB, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(slices.Concat([]kgo.Opt{kgo.SeedBrokers(c.brokers...)}, c.login, options)...)
	if err != nil {
		t.Fatalf("create a Kafka client: %v", err)
	}
	t.Cleanup(client.Close)
	return client
}

// CreateTopic creates a topic with the brokers' replication factor. config is pairs of name and value.
func (c *Cluster) CreateTopic(t testing.TB, topic string, partitions int32, config ...string) {
	t.Helper()
	if len(config)%2 != 0 {
		t.Fatalf("create topic %s: config is pairs of name and value, got %d strings", topic, len(config))
	}
	configs := map[string]*string{}
	for i := 0; i < len(config); i += 2 {
		configs[config[i]] = &config[i+1]
	}
	ctx, cancel := context.WithTimeout(context.Background(), kafkaTimeout)
	defer cancel()
	if _, err := c.admin(t).CreateTopic(ctx, partitions, -1, configs, topic); err != nil {
		t.Fatalf("create topic %s: %v", topic, err)
	}
}

func (c *Cluster) admin(t testing.TB) *kadm.Client { return kadm.NewClient(c.Client(t)) }
