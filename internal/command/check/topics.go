package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/router"
)

// topic is a topic as it is, or as it would be created. Numbers that are not positive are unknown.
type topic struct {
	exists               bool
	rights               kafka.Authorized
	creatable            bool // an ACL on the topic or on the cluster allows Create
	getsNoRows           bool // see kafka.ErrUncompacted
	partitions, replicas int
	config               map[string]string
}

func (t topic) number(key string) int {
	n, _ := strconv.Atoi(t.config[key]) // 0 means unknown
	return n
}

var operationNames = map[kmsg.ACLOperation]string{
	kmsg.ACLOperationRead: "Read", kmsg.ACLOperationWrite: "Write",
	kmsg.ACLOperationDescribe: "Describe", kmsg.ACLOperationDescribeConfigs: "DescribeConfigs",
}

// needs returns the operations that a producer lacks.
func (t topic) needs(create bool, more ...kmsg.ACLOperation) (names []string) {
	for _, op := range append(more, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe,
		kmsg.ACLOperationDescribeConfigs) {
		if denies(t.rights, op) {
			names = append(names, operationNames[op])
		}
	}
	if create && !t.exists && !t.creatable {
		names = append(names, "Create")
	}
	return names
}

func denies(a kafka.Authorized, op kmsg.ACLOperation) bool { return a.Hidden || a.Denies(op) }

func (k *cluster) authorized(ctx context.Context, names []string) (map[string]kafka.Authorized, error) {
	if len(names) == 0 {
		return nil, nil
	}
	return kafka.ReadAuthorized(ctx, k.client, k.proven, names...)
}

// topicsPerChunk limits the topics of one call of describe.
const topicsPerChunk = 250

// describe is describeExisting, and also finds out which of the missing topics may be created.
func (k *cluster) describe(ctx context.Context, names []string) (map[string]topic, error) {
	topics, err := k.describeExisting(ctx, names)
	if err != nil {
		return nil, err
	}
	missing := slices.DeleteFunc(slices.Sorted(maps.Keys(topics)), func(name string) bool { return topics[name].exists })
	// Catalog.Check reports the other errors.
	tried, _ := kadm.NewClient(k.client).ValidateCreateTopics(ctx, kafka.NoPartitions, -1, nil, missing...)
	for _, name := range missing {
		t := topics[name]
		t.creatable = !errors.Is(tried[name].Err, kerr.TopicAuthorizationFailed)
		topics[name] = t
	}
	return topics, nil
}

// describeExisting asks the brokers what the principal may do with topics, and for the settings of those that exist.
func (k *cluster) describeExisting(ctx context.Context, names []string) (map[string]topic, error) {
	authorized, err := k.authorized(ctx, names)
	if err != nil {
		return nil, fmt.Errorf("look up the ACLs of topics: %w", err)
	}
	req := kmsg.NewPtrMetadataRequest() // kadm would fail at the first topic that is not authorized
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return nil, fmt.Errorf("look up topics: %w", err)
	}
	admin := kadm.NewClient(k.client)
	topics := map[string]topic{}
	var readable []string
	for _, m := range resp.Topics {
		if m.Topic == nil {
			continue
		}
		t := topic{
			exists: len(m.Partitions) > 0, rights: authorized[*m.Topic],
			partitions: len(m.Partitions), config: map[string]string{},
		}
		if t.exists {
			t.replicas = len(m.Partitions[0].Replicas)
		}
		if t.exists && t.needs(false) == nil {
			readable = append(readable, *m.Topic)
		}
		topics[*m.Topic] = t
	}
	// An error leaves the settings unknown. Catalog.Check and Store.CheckTopic report it.
	configs, _ := admin.DescribeTopicConfigs(ctx, readable...)
	for _, r := range configs {
		for _, c := range r.Configs {
			topics[r.Name].config[c.Key] = c.MaybeValue()
		}
	}
	return topics, nil
}

// asCreated returns a missing topic with the settings that it would get. dryRun has the brokers' defaults, if known.
func (t topic) asCreated(spec kafka.TopicSpec, dryRun kadm.CreateTopicResponse) topic {
	t.partitions = int(spec.Partitions)
	t.replicas = int(cmp.Or(max(spec.ReplicationFactor, 0), dryRun.ReplicationFactor))
	t.config = map[string]string{}
	for key, c := range dryRun.Configs {
		t.config[key] = c.MaybeValue()
	}
	delete(t.config, kafka.UncleanElections) // the connector turns it off
	maps.Copy(t.config, spec.Config)
	return t
}

// probeSuffix completes the common prefix of an outbox's topics to a name that can be tried.
const probeSuffix = "walrelay-check"

// destinations maps each topic to the size of the largest sampled row that goes there.
func (k *cluster) destinations(p survey.Preview, rowSizes map[uint32]int) map[string]int {
	o := k.o.Survey.Router
	sizes, events := map[string]int{o.DeadLetterTopic: 0}, map[string]string{}
	for _, name := range o.Notices.Topics() {
		sizes[name] = 0
	}
	if k.o.Messages {
		sizes[o.MessageTopic] = 0
	}
	for _, outbox := range o.Outbox {
		name := eventDestination(outbox, o.Prefix)
		if name == "" {
			k.add("event-acls-not-checked", Warning,
				"the topics of outbox %s have no common prefix, so their ACLs were not tried",
				cmp.Or(outbox.Table, outbox.Prefix))
		}
		sizes[name], events[outbox.Schema+"."+outbox.Table] = 0, name
	}
	for _, t := range p.Tables {
		name, isOutbox := glob.Lookup(events, t.String())
		if !isOutbox {
			name = p.TableTopic(t.Schema, t.Name)
		}
		sizes[name] = max(sizes[name], rowSizes[t.OID])
	}
	maps.DeleteFunc(sizes, func(name string, _ int) bool { return router.ValidTopicName(name) != nil })
	return sizes
}

func (k *cluster) checkTopics(ctx context.Context, p survey.Preview, rowSizes map[uint32]int) {
	k.o.Topics.ContentOf, k.o.Topics.IsKnown = p.TopicContent, p.KnowsTopic
	sizes, partial := k.destinations(p, rowSizes), k.partialTopics(p)
	complete, names := k.specifyEventTopics(), slices.Sorted(maps.Keys(sizes))
	tables, shared := k.tableTopics(p)
	unreadable, expiring := []string{}, map[string][]string{}
	alike, example := map[string][]string{}, map[string]topic{} // by description
	done, all, catalog := 0, map[string]topic{}, kafka.NewTopics(k.client)
	catalog.Proven = k.proven
	for chunk := range slices.Chunk(names, topicsPerChunk) {
		k.o.OnProgress("checking the topics", done, len(names))
		done += len(chunk)
		topics, err := k.describe(ctx, chunk)
		if k.failed(err) {
			return
		}
		rejected, err := catalog.Check(ctx, chunk, k.o.Topics)
		if k.failed(err) {
			return
		}
		for _, name := range chunk {
			t := topics[name]
			if spec := k.o.Topics.For(name); !t.exists {
				t = t.asCreated(spec, catalog.DryRun(spec))
			}
			t.getsNoRows = errors.Is(rejected[name], kafka.ErrUncompacted)
			all[name] = t
			if !k.checkAccess(ctx, name, t, rejected[name], tables) {
				continue
			}
			k.checkSize(name, t, sizes[name])
			k.checkAsConfigured(name, t, tables[name])
			if tables[name] {
				k.checkTableCompaction(name, t, partial[name] && sizes[name] > toastThreshold)
			}
			if tables[name] && t.needs(false, kmsg.ACLOperationRead) != nil {
				unreadable = append(unreadable, name)
			}
			if limit := t.retention(); limit != "" && k.o.Topics.Content(name) == kafka.KeyedRows {
				expiring[limit] = append(expiring[limit], name)
			}
			if complete[name] {
				k.checkCompaction(name, t)
			}
			alike[t.String()], example[t.String()] = append(alike[t.String()], displayName(name)), t
		}
	}
	for _, description := range slices.Sorted(maps.Keys(alike)) {
		k.add("topics-usable", OK, "%s: %s", description, list(alike[description]))
		k.checkReplicas(alike[description], example[description])
	}
	k.checkKeys(p, all)
	k.reportUnerased(p, all)
	k.reportPartialRows(partial, all)
	k.reportUnreadable(unreadable, shared)
	k.reportRetention(expiring)
	k.checkTemplatedTopics(ctx, sizes)
	k.adaptToServerless(all)
}

func displayName(topic string) string { return strings.Replace(topic, probeSuffix, "*", 1) }

func (t topic) String() string {
	text := fmt.Sprintf("topics that can be created (partitions=%d", t.partitions)
	if t.exists {
		text = fmt.Sprintf("writable topics (partitions=%d", t.partitions)
	}
	if t.replicas > 0 {
		text += fmt.Sprintf(", replicas=%d", t.replicas)
	}
	for _, key := range []string{"cleanup.policy", "min.insync.replicas"} {
		if t.config[key] != "" {
			text += ", " + key + "=" + t.config[key]
		}
	}
	if t.config[kafka.UncleanElections] == "true" {
		text += ", " + kafka.UncleanElections + "=true"
	}
	return text + ")"
}

// aclFor returns the ACL that should cover a topic.
func (k *cluster) aclFor(name string, operations ...string) kafka.ACLNeed {
	n := kafka.ACLNeed{Name: name, Operations: operations}
	if prefix, probe := strings.CutSuffix(name, probeSuffix); probe {
		n.Prefix = prefix
	} else if own := k.o.Survey.Router.Prefix + "."; strings.HasPrefix(name, own) {
		n.Prefix = own // this covers future tables too
	}
	return n
}

// checkAccess reports whether a topic can be used or created. tables has the topics that repairs must read.
func (k *cluster) checkAccess(ctx context.Context, name string, t topic, rejected error, tables map[string]bool) bool {
	spec := k.o.Topics.For(name)
	prefix, probe := strings.CutSuffix(name, probeSuffix)
	need := t.needs(spec.Create)
	if need != nil {
		status, scripted := Problem, true
		subject := k.aclFor(name).Pattern()
		if tables[name] || tables[subject] {
			need = t.needs(spec.Create, kmsg.ACLOperationRead)
		}
		if probe && !spec.Create {
			status, scripted = k.checkOwnACLs(ctx, prefix)
		}
		acl := k.aclFor(name, need...)
		if !slices.ContainsFunc(k.found, func(f Finding) bool { return f.acl == acl.String() }) {
			f := k.add("topic-denied", status,
				"not authorized for topic %s: %s needs %s", displayName(name), subject, list(need))
			f.subject, f.scripted = name, scripted
			k.allow(f, acl)
		}
	}
	switch {
	case t.getsNoRows: // see checkTableCompaction
		return need == nil
	case t.exists || spec.Create:
		return need == nil && !k.failedFor(name, problem.WithID("topic-rejected", rejected))
	case probe:
		k.add("event-topics-not-created", Warning,
			"topics.create is false: create each topic %s* before its first event", prefix)
	default:
		f := k.addAbout("topic-missing", name, Problem,
			"topic %s is missing or not visible, and topics.create is false", name)
		spec = spec.ByHand(len(k.brokers))
		f.missing = &missingTopic{name, spec}
		f.Fix = k.command("topics", "--create --if-not-exists --topic "+quoting.Shell(name)+spec.Flags())
	}
	return false
}

func (k *cluster) checkSize(name string, t topic, row int) {
	// Encoding adds to a row's size, so warn a little early.
	if limit := cmp.Or(t.number("max.message.bytes"), kafka.DefaultMaxMessage); row > limit/10*9 {
		f := k.addAbout("row-may-not-fit", name, Warning,
			"a row of %d bytes may not fit into topic %s with max.message.bytes = %d",
			row, displayName(name), limit)
		if t.exists {
			f.Fix = k.alter(name, fmt.Sprintf("max.message.bytes=%d", 2*row))
		} else {
			f.Remedy = fmt.Sprintf(`set max.message.bytes: "%d" under topics.config`, 2*row)
		}
	}
}

func (k *cluster) checkReplicas(names []string, t topic) {
	const remedy = "give these topics 3 replicas (kafka-reassign-partitions.sh), and then min.insync.replicas=2"
	if t.config[kafka.UncleanElections] == "true" {
		k.add("unclean-elections", Warning,
			"with %s = true, a broker failure can lose committed records and checkpoints: %s",
			kafka.UncleanElections, list(names)).Remedy = "set it to false on these topics"
	}
	switch least := t.number("min.insync.replicas"); {
	case t.replicas > 0 && least > t.replicas:
		k.add("insync-replicas-above-replicas", Warning, "min.insync.replicas = %d exceeds the replication factor %d, "+
			"so older brokers reject every write: %s", least, t.replicas, list(names)).
			Remedy = "lower min.insync.replicas, or add replicas"
	case len(k.brokers) > 1 && (least == 1 || t.replicas == 1):
		k.add("insync-replicas-one", Warning,
			"with min.insync.replicas = 1, the loss of one broker can lose records: %s", list(names)).
			Remedy = remedy
	case least > 1 && least == t.replicas:
		k.add("insync-replicas-equal-replicas", Warning,
			"min.insync.replicas equals the replication factor, so a broker restart pauses delivery: %s",
			list(names)).Remedy = remedy
	}
}

// checkKeys finds the tables that have no key, although their compacted topic needs one.
func (k *cluster) checkKeys(p survey.Preview, topics map[string]topic) {
	o := k.o.Survey.Router
	forConnect := o.Encoding.Connect || o.Encoding.ConnectAuto
	unreadable := forConnect && o.Encoding.Key.Registered()
	standIns := o.WholeRows && !unreadable
	for _, t := range p.Tables {
		if !p.Keyless[t.OID] {
			continue
		}
		name := p.TableTopic(t.Schema, t.Name)
		if !kafka.Compacts(topics[name].config) {
			continue
		}
		var f *Finding
		if standIns {
			f = k.add("keyless-table-gets-stand-ins", Warning,
				"table %s has no key, and its topic %s is compacted, so its records get stand-in keys "+
					"and are never removed", t, name)
		} else {
			f = k.add("keyless-table-compacted", Problem,
				"table %s cannot be captured: it has no key, and its topic %s is compacted", t, name)
		}
		f.Remedy = fmt.Sprintf("give it a primary key or an entry under source.keys; or set cleanup.policy=delete "+
			"for its topic; or exclude it with %s under source.tables", quoting.Exclusion(t.String()))
	}
}
