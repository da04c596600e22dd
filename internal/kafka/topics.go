package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/router"
)

// Limits for one request and for the wait for new topics. 500 topics keep a request well below broker limits.
// Starting with 10,000 tables then takes about 60 requests.
const (
	topicsPerRequest = 500
	// recordsPerRequest is the most metadata records that a KRaft controller writes for one request: one for each
	// topic, partition and setting. It rejects a larger request as a whole.
	recordsPerRequest = 10000

	topicsPerRefresh = 300
	topicTimeout     = 60 * time.Second
	topicPause       = 50 * time.Millisecond
	createRetryAfter = 5 * time.Second

	// parallelRequests is how many requests for many topics are sent at once. The client spreads them over the brokers.
	parallelRequests = 4
	// maxDescriptionAge is how long Ensure trusts a configuration that Check has read. That covers one start.
	maxDescriptionAge = 10 * time.Second

	// maxMisses is how many metadata responses in a row must lack a topic before it counts as deleted. Fewer may
	// come from a broker with stale metadata.
	maxMisses = 5
)

// topicState is a topic in the topic cache: what the router sees, plus the cache's own bookkeeping.
type topicState struct {
	router.Topic

	id         string // see topicID; never changes
	policy     Policy // empty if the brokers do not show it
	firstCount int32  // of partitions, when Ensure added it
	minInsync  int
	isrShort   int // partitions that lack replicas
	missing    int // consecutive metadata responses without the topic
	seen       time.Time
}

// TopicSpec describes how to create a missing topic.
type TopicSpec struct {
	Partitions        int32
	ReplicationFactor int16 // -1: the broker's default, raised by creator
	Config            map[string]string
	Create            bool // if false, a missing topic is an error
	// Overrides has other Partitions, ReplicationFactor and Config for some topics, by name.
	Overrides map[string]TopicSpec
	// Matched, if not nil, holds more of them, for the tables that a pattern has matched so far.
	Matched *sync.Map
	// Outboxes does the same for the topics of events, by outbox table or pattern. See ForEvents.
	Outboxes map[string]TopicSpec
	// MaxOutboxTopics limits the topics that the templates of outboxes create; 0 for no limit. See EventTopics.
	MaxOutboxTopics int
	// CompactAfter is topics.compact-after. It applies by a topic's Content, which is unknown if ContentOf is nil.
	CompactAfter time.Duration
	ContentOf    func(topic string) Content
	// IsKnown, if not nil, reports whether the checkpoint knows the topic with this ID. See ErrUncompacted.
	IsKnown func(topic, id string) bool

	// exists means that the topic is known to exist, so a broker that lacks it has stale metadata.
	exists bool
	// suppliedLag is the MaxCompactionLag in Config, or 0 if that is from the file.
	suppliedLag int64
}

// For returns the settings of one topic.
func (s TopicSpec) For(topic string) TopicSpec {
	if o, ok := s.override(topic); ok {
		s.Partitions, s.ReplicationFactor, s.Config = o.Partitions, o.ReplicationFactor, o.Config
	}
	return s.forContent(s.Content(topic))
}

func (s TopicSpec) override(topic string) (TopicSpec, bool) {
	o, ok := s.Overrides[topic]
	if !ok && s.Matched != nil {
		matched, _ := s.Matched.Load(topic)
		o, ok = matched.(TopicSpec)
	}
	return o, ok
}

// Growth is a change of a topic's partition count.
type Growth struct {
	Topic    string
	Old, New int32
}

// Topics caches the topics that records are written to. It never alters an existing topic.
//
// The routing goroutine calls Deleted and Ensure. The delivering goroutine calls Refresh and reads Topic.Partitions,
// which only Refresh changes. Any goroutine may call Lookup and ISRShort.
type Topics struct {
	// Proven is the argument for ReadAuthorized. Set it before the first use.
	Proven string

	cl       *kgo.Client
	brokers  *brokerWatch
	now      func() time.Time
	isrShort atomic.Int64
	creating atomic.Pointer[[]string] // the topics that Ensure is creating, or nil
	checked  map[string]error         // results of Check
	recheck  sync.Map                 // the topics whose results are outdated
	accepted sync.Map                 // the answers to the dry runs that have passed, by TopicSpec.Flags
	intact   map[string]string        // IDs of the topics that Deleted found unchanged

	// Connect sets these.
	seeds        []string // the seed brokers that answer
	requestBytes int32    // the largest request that brokers accept

	creator creator

	mu            sync.RWMutex // guards the maps, not the topics
	topics        map[string]*topicState
	described     map[string]*topicState // by Check, until Ensure adds them
	keyPartitions map[string]int32       // see SetKeyPartitions
}

// NewTopics returns an empty topic cache. The caller owns the client (see NewAdminClient).
func NewTopics(cl *kgo.Client) *Topics {
	return &Topics{
		cl: cl, brokers: &brokerWatch{admin: cl}, now: time.Now, requestBytes: defaultRequestBytes,
		checked: map[string]error{}, intact: map[string]string{},
		topics: map[string]*topicState{}, described: map[string]*topicState{}, keyPartitions: map[string]int32{},
	}
}

// Lookup returns the topic, or nil if Ensure has not added it.
func (c *Topics) Lookup(name string) *router.Topic {
	if t := c.state(name); t != nil {
		return &t.Topic
	}
	return nil
}

// Names returns the topics that Ensure has added, in no fixed order. Any goroutine may call it.
func (c *Topics) Names() []string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Collect(maps.Keys(c.topics))
}

func (c *Topics) state(name string) *topicState {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.topics[name]
}

// ISRShort returns the number of partitions with fewer in-sync replicas than replicas, or
// than min.insync.replicas, as last seen. It may be called from any goroutine.
func (c *Topics) ISRShort() int64 { return c.isrShort.Load() }

// Ensure adds the topics to the topic cache, and creates those that do not exist. It blocks until all partitions of
// created topics have leaders.
//
// It returns a *router.TopicNameError for an invalid name. It returns a *checkpoint.Refusal for missing topics if
// spec.Create is false, and for ErrUncompacted. After an error some topics may have been created; retrying is safe.
//
// It fails for a topic that was replaced after Deleted had found it intact. With the new ID in the checkpoint, the
// topic would never be refilled.
func (c *Topics) Ensure(ctx context.Context, names []string, spec TopicSpec) error {
	var todo []string
	for _, name := range names {
		if c.state(name) == nil {
			if err := router.ValidTopicName(name); err != nil {
				return err
			}
			todo = append(todo, name)
		}
	}
	slices.Sort(todo)
	todo = slices.Compact(todo)
	if len(todo) == 0 {
		return nil
	}
	found, err := c.findOrCreate(ctx, todo, spec)
	if err != nil {
		return err
	}
	undescribed := c.reuseDescriptions(found)
	if err := untilKnown(ctx, func() error { return c.describe(ctx, undescribed) }); err != nil {
		return err
	}
	if err := c.admit(ctx, found, spec); err != nil {
		return err
	}
	return c.add(found, c.now())
}

// add puts described topics into the topic cache. seen is when their partitions were read.
func (c *Topics) add(found []foundTopic, seen time.Time) error {
	for _, f := range found {
		if id := c.intact[f.topic.Name]; id != "" && id != f.topic.id {
			return fmt.Errorf("topic %s was deleted and created again", f.topic.Name)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range found {
		c.update(f.topic, f.partitions)
		f.topic.seen, f.topic.firstCount = seen, f.topic.Partitions
		c.topics[f.topic.Name] = f.topic
	}
	return nil
}

// Preview is a dry run of Ensure, with the same refusals. It adds a missing topic with the settings of spec and
// Kafka's defaults, but does not create it. Use it to count what a delivery would write, not to deliver.
func (c *Topics) Preview(ctx context.Context, names []string, spec TopicSpec) error {
	for _, name := range names {
		if c.state(name) != nil {
			continue
		}
		if err := router.ValidTopicName(name); err != nil {
			return err
		}
		md, err := fetchMetadata(ctx, c.cl, []string{name})
		if err != nil {
			return err
		}
		if !spec.Create || len(md) == 1 && md[0].ErrorCode == 0 {
			if err := c.Ensure(ctx, []string{name}, spec); err != nil {
				return err
			}
			continue
		}
		spec := spec.For(name)
		t := &topicState{
			Topic: router.Topic{Name: name, Partitions: max(spec.Partitions, 1),
				MaxMessageBytes: DefaultMaxMessage}, seen: c.now(),
		}
		if v := spec.Config["max.message.bytes"]; v != "" {
			n, err := strconv.Atoi(v)
			if err != nil {
				return fmt.Errorf("topics.config: max.message.bytes is %q, not a number", v)
			}
			t.MaxMessageBytes = int32(min(n, 1<<31-1))
		}
		t.Compacted = Compacts(spec.Config)
		c.mu.Lock()
		c.topics[name] = t
		c.mu.Unlock()
	}
	return nil
}

// DefaultMaxMessage is Kafka's default of max.message.bytes.
const DefaultMaxMessage = 1048588

// foundTopic is an existing topic that is not in the topic cache yet.
type foundTopic struct {
	topic      *topicState
	partitions []kmsg.MetadataResponseTopicPartition
}

// fetchMetadata returns one entry per topic and never auto-creates one. It does not use kadm, which reads the
// client's cache, where "unknown topic" and old leaders linger. kadm's authorization errors also lack the topic's
// name.
func fetchMetadata(ctx context.Context, cl *kgo.Client, names []string) ([]kmsg.MetadataResponseTopic, error) {
	if len(names) == 0 {
		return nil, nil
	}
	if len(names) <= topicsPerRequest {
		return requestMetadata(ctx, cl, names)
	}
	all := make([]kmsg.MetadataResponseTopic, len(names))
	group, ctx := errgroup.WithContext(ctx) // after one failure, the other requests need not wait for their timeouts
	group.SetLimit(parallelRequests)
	for from := 0; from < len(names); from += topicsPerRequest {
		group.Go(func() error {
			topics, err := requestMetadata(ctx, cl, names[from:min(from+topicsPerRequest, len(names))])
			copy(all[from:], topics)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return all, nil
}

// uncachedRequest hides a request's type from the client, which would keep a copy of each topic's metadata: 1 KB each.
type uncachedRequest struct{ kmsg.Request }

// metadataRequest asks for these topics only, even if there are none. It creates no topic.
func metadataRequest(names ...string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = make([]kmsg.MetadataRequestTopic, len(names))
	for i, name := range names {
		req.Topics[i].Topic = kmsg.StringPtr(name)
	}
	return req
}

// requestMetadata sends one request of fetchMetadata.
func requestMetadata(ctx context.Context, cl *kgo.Client, names []string) ([]kmsg.MetadataResponseTopic, error) {
	var req kmsg.Request = metadataRequest(names...)
	if len(names) == topicsPerRequest { // smaller requests also update the client's list of brokers
		req = uncachedRequest{req}
	}
	resp, err := cl.Request(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("look up topic %s: %w", listTopics(names), err)
	}
	topics := resp.(*kmsg.MetadataResponse).Topics
	if len(topics) != len(names) {
		return nil, fmt.Errorf("look up %d topics: the broker returned %d", len(names), len(topics))
	}
	for i := range topics {
		if topics[i].Topic == nil {
			return nil, errors.New("look up topics: the broker returned a topic without a name")
		}
	}
	return topics, nil
}

// describe loads the topics' configuration. It does not use kadm, which fetches every setting with its synonyms,
// and whose authorization errors lack the topic's name.
func (c *Topics) describe(ctx context.Context, all []foundTopic) error {
	byName := make(map[string]*topicState, len(all))
	for _, f := range all {
		byName[f.topic.Name] = f.topic
	}
	for chunk := range slices.Chunk(all, topicsPerRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, f := range chunk {
			r := kmsg.NewDescribeConfigsRequestResource()
			r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeTopic, f.topic.Name
			r.ConfigNames = []string{"cleanup.policy", "compression.type", "max.message.bytes", minInsyncReplicas}
			req.Resources = append(req.Resources, r)
		}
		resp, err := req.RequestWith(ctx, c.cl)
		if err != nil {
			return fmt.Errorf("read configuration of %d topics: %w", len(chunk), err)
		}
		for i := range resp.Resources {
			r := &resp.Resources[i]
			t := byName[r.ResourceName]
			if t == nil {
				continue
			}
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
				return topicError("read configuration of", r.ResourceName, err, "")
			}
			if err := t.configure(r.Configs); err != nil {
				return err
			}
			t.MaxMessageBytes = min(t.MaxMessageBytes, c.requestBytes-requestOverhead)
			delete(byName, r.ResourceName)
		}
	}
	for name := range byName {
		return fmt.Errorf("read configuration of topic %s: the topic is missing from the response", name)
	}
	return nil
}

func (t *topicState) configure(configs []kmsg.DescribeConfigsResponseResourceConfig) error {
	recompressed := false
	for _, cfg := range configs {
		if cfg.Value == nil {
			continue
		}
		var n int
		var err error
		switch cfg.Name {
		case "cleanup.policy":
			t.policy = Policy(*cfg.Value)
			t.Compacted = t.policy.Compacts()
		case "compression.type":
			recompressed = slices.Contains([]string{"gzip", "snappy", "lz4", "zstd"}, *cfg.Value)
		case "max.message.bytes":
			n, err = strconv.Atoi(*cfg.Value)
			t.MaxMessageBytes = int32(min(n, 1<<31-1))
		case minInsyncReplicas:
			t.minInsync, err = strconv.Atoi(*cfg.Value)
		}
		if err != nil {
			return fmt.Errorf("read configuration of topic %s: %s is %q, not a number", t.Name, cfg.Name, *cfg.Value)
		}
	}
	if t.MaxMessageBytes <= 0 {
		t.MaxMessageBytes = DefaultMaxMessage // some Kafka-compatible services do not report it
	}
	// A broker that compresses a batch itself checks the size again. Random bytes grow by the codec's framing.
	if recompressed {
		t.MaxMessageBytes = max(t.MaxMessageBytes-max(t.MaxMessageBytes/100, 64), 1)
	}
	return nil
}

// Refresh reloads the metadata of the known topics in names if it is older than maxAge. It handles at most
// topicsPerRefresh topics, oldest first, and returns the changed partition counts.
//
// It sends no request if nothing is due, so it can be called for every batch.
func (c *Topics) Refresh(ctx context.Context, names []string, maxAge time.Duration) (grown []Growth, err error) {
	now := c.now()
	var due []string
	for _, name := range names {
		if t := c.state(name); t != nil && now.Sub(t.seen) > maxAge {
			due = append(due, name)
		}
	}
	if len(due) == 0 {
		return nil, nil
	}
	slices.SortFunc(due, func(a, b string) int {
		return cmp.Or(c.state(a).seen.Compare(c.state(b).seen), strings.Compare(a, b))
	})
	due = slices.Compact(due)
	md, err := fetchMetadata(ctx, c.cl, due[:min(len(due), topicsPerRefresh)])
	if err != nil {
		return nil, err
	}
	for i := range md {
		t := c.state(*md[i].Topic)
		if t == nil {
			continue
		}
		err := kerr.ErrorForCode(md[i].ErrorCode)
		if err == nil && len(md[i].Partitions) > 0 {
			if old := c.update(t, md[i].Partitions); old != t.Partitions {
				grown = append(grown, Growth{t.Name, old, t.Partitions})
			}
			continue
		}
		t.seen = now
		if err != nil && !kerr.IsRetriable(err) {
			return grown, topicError("look up", t.Name, err, "")
		}
		if t.missing++; t.missing >= maxMisses && errors.Is(err, kerr.UnknownTopicOrPartition) {
			return grown, fmt.Errorf("topic %s was deleted while in use (create it again, "+
				"or restart to have it created)", t.Name)
		}
	}
	return grown, nil
}

// update applies new metadata and returns the previous partition count.
func (c *Topics) update(t *topicState, ps []kmsg.MetadataResponseTopicPartition) (old int32) {
	old = t.Partitions
	short := countShort(ps, t.minInsync)
	c.noteReplicas(ps)
	c.isrShort.Add(int64(short - t.isrShort))
	t.isrShort, t.missing, t.seen = short, 0, c.now()
	t.SetPartitions(int32(len(ps)))
	return old
}

// countShort returns the number of partitions that lack replicas.
func countShort(ps []kmsg.MetadataResponseTopicPartition, minInsync int) (short int) {
	for i := range ps {
		if n := len(ps[i].ISR); n < len(ps[i].Replicas) || n < minInsync {
			short++
		}
	}
	return short
}

// Missing returns the topics that do not exist. It checks several times, because a broker's metadata may be stale.
func (c *Topics) Missing(ctx context.Context, names []string) ([]string, error) {
	for attempt := 1; len(names) > 0; attempt++ {
		md, err := fetchMetadata(ctx, c.cl, names)
		if err != nil {
			return nil, err
		}
		names = nil
		for i := range md {
			if errors.Is(kerr.ErrorForCode(md[i].ErrorCode), kerr.UnknownTopicOrPartition) {
				names = append(names, *md[i].Topic)
			}
		}
		if attempt == maxMisses || len(names) == 0 {
			break
		}
		if err := connect.Sleep(ctx, topicPause); err != nil {
			return nil, fmt.Errorf("look for topics %s: %w", listTopics(names), err)
		}
	}
	return names, nil
}

// MaxMessageBytes fetches a topic's current max.message.bytes. The cached value is not updated, because the
// producer's client still uses it.
func (c *Topics) MaxMessageBytes(ctx context.Context, name string) (int, error) {
	t := &topicState{Topic: router.Topic{Name: name}}
	if err := c.describe(ctx, []foundTopic{{topic: t}}); err != nil {
		return 0, err
	}
	return int(t.MaxMessageBytes), nil
}
