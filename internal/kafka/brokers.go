package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/connect"
)

const (
	// seedGrace is how much longer than the fastest seed broker another one may take, before it counts as hung.
	seedGrace = time.Second
	// settingTimeout limits the question for a broker's setting, which a start can do without.
	settingTimeout = 3 * time.Second

	// defaultRequestBytes is the default of socket.request.max.bytes, and the client's.
	defaultRequestBytes = 100 << 20
	// eventHubsRequestBytes is the limit that Microsoft documents. Event Hubs does not report it.
	eventHubsRequestBytes = 1046528
	// requestOverhead is the room for a produce request's fields other than its one record batch.
	requestOverhead = 1 << 10
)

// Connect waits until a broker answers. It finds the seed brokers that hang, and the largest request that the brokers
// accept. Producers that are created afterwards use both. Call it before any other method.
func (c *Topics) Connect(ctx context.Context, seeds []string) error {
	c.seeds = seeds
	if err := connect.PingKafka(ctx, seedPinger{c}, seeds); err != nil {
		return err
	}
	if slices.ContainsFunc(seeds, eventHubs.MatchString) {
		c.requestBytes = eventHubsRequestBytes
	} else if n := readRequestLimit(ctx, c.cl); n > 2*requestOverhead {
		c.requestBytes = int32(min(n, defaultRequestBytes))
	}
	return nil
}

// newProducerClient returns a client that writes batches of up to maxRecords records, with what Connect has found.
func (c *Topics) newProducerClient(
	o ClientOptions, codec kgo.CompressionCodec, maxRecords int, more ...kgo.Opt,
) (*kgo.Client, error) {
	opts := append(o.Opts(),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		compressWith(codec),
		kgo.RecordPartitioner(explicitPartitioner{}),
		// This is called for a topic's first record. The topic cache has the topic by then: Fence adds the checkpoint
		// topic, and routing adds the others.
		kgo.ProducerBatchMaxBytesFn(c.maxBatchBytes),
		// A whole batch is produced and then flushed. Lingering until then maximises the size of record batches.
		kgo.ProducerLinger(time.Second),
		kgo.MaxBufferedRecords(MaxBatchFactor*maxRecords+1<<16),
		kgo.MetadataMaxAge(30*time.Second),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.BrokerMaxWriteBytes(c.requestBytes),
		kgo.WithHooks(c.brokers),
	)
	if c.seeds != nil {
		opts = append(opts, kgo.SeedBrokers(c.seeds...))
	}
	client, err := kgo.NewClient(append(opts, more...)...)
	if err != nil {
		return nil, fmt.Errorf("create Kafka producer: %w", err)
	}
	return client, nil
}

func (c *Topics) maxBatchBytes(topic string) int32 {
	if t := c.Lookup(topic); t != nil && t.MaxMessageBytes > 0 {
		return min(t.MaxMessageBytes, 1<<30) // the client's maximum
	}
	return min(1000012, c.requestBytes) // the client's default
}

// seedPinger asks all seed brokers at once. The client asks them in order, and waits ten seconds for each that hangs.
// It also returns to its seeds later, so the hung ones are removed.
type seedPinger struct{ c *Topics }

// Ping implements connect.Pinger.
func (p seedPinger) Ping(ctx context.Context) error {
	if c := p.c; len(c.seeds) > 1 {
		if answered := answeringSeeds(ctx, c.cl, c.seeds); len(answered) > 0 && len(answered) < len(c.seeds) {
			c.seeds = answered
			if err := c.cl.UpdateSeedBrokers(answered...); err != nil {
				return err
			}
		}
	}
	return p.c.cl.Ping(ctx)
}

// answeringSeeds returns those of the client's seeds that answer, in their order.
func answeringSeeds(ctx context.Context, cl *kgo.Client, addresses []string) []string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seeds := cl.SeedBrokers()
	results := make(chan int, len(seeds)) // a seed's index, or -1 if it failed
	for i, seed := range seeds {
		go func() {
			if _, err := seed.Request(ctx, metadataRequest()); err != nil {
				results <- -1
			} else {
				results <- i
			}
		}()
	}
	answered := map[int]bool{}
	var graceOver <-chan time.Time
	for pending := len(seeds); pending > 0; {
		select {
		case i := <-results:
			if pending--; i >= 0 {
				if answered[i] = true; len(answered) == 1 {
					graceOver = time.After(seedGrace)
				}
			}
		case <-graceOver:
			pending = 0 // the other requests end with ctx
		}
	}
	var list []string
	for _, i := range slices.Sorted(maps.Keys(answered)) {
		list = append(list, addresses[i])
	}
	return list
}

// readRequestLimit returns socket.request.max.bytes of one broker. It returns 0 if that cannot be read, which needs the
// ACL DescribeConfigs on the cluster. See droppedRequests for what happens then.
func readRequestLimit(ctx context.Context, cl *kgo.Client) int {
	const name = "socket.request.max.bytes"
	ctx, cancel := context.WithTimeout(ctx, settingTimeout)
	defer cancel()
	cluster, err := metadataRequest().RequestWith(ctx, cl)
	if err != nil || len(cluster.Brokers) == 0 {
		return 0
	}
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(cluster.Brokers[0].NodeID))
	r.ConfigNames = []string{name}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = append(req.Resources, r)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil || len(resp.Resources) == 0 {
		return 0
	}
	for _, setting := range resp.Resources[0].Configs {
		if setting.Name == name && setting.Value != nil {
			n, _ := strconv.Atoi(*setting.Value) // 0 means unknown
			return n
		}
	}
	return 0
}
