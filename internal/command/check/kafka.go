package check

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/kafka"
)

// cluster checks Kafka.
type cluster struct {
	section
	o       Options
	client  *kafka.Client // nil if Kafka is unreachable
	brokers []int32
	proven  string // for kafka.ReadAuthorized
	// unreadable has the topics of events that may not be read, by eventDestination.
	unreadable map[string][]string
}

func (k *cluster) connect(ctx context.Context) bool {
	err := kafka.VerifyCompression(k.o.Kafka.Brokers, k.o.Producer.Compression)
	k.failed(problem.WithID("compression-unsupported", err))
	opened, err := k.o.OpenKafka(ctx)
	if k.failed(problem.WithID("kafka-unreachable", err)) {
		return false
	}
	k.client = opened.Client
	ctx, cancel := context.WithTimeout(ctx, connect.KafkaTimeout)
	defer cancel()
	versions, err := kadm.NewClient(k.client).ApiVersions(ctx)
	k.failed(err)
	for _, v := range versions.Sorted() {
		if v.Err != nil {
			k.add("broker-unreachable", Problem, "broker %d does not answer at its advertised address: %v", v.NodeID, v.Err).
				Remedy = "check that it runs, its advertised.listeners, and firewalls"
			continue
		}
		k.brokers = append(k.brokers, v.NodeID)
		k.add("broker-reachable", OK, "broker %d answers; Kafka protocol: %s", v.NodeID, guessVersion(v.Raw()))
	}
	return true
}

// guessVersion ignores the requests that a broker lacks, because compatible services omit many.
func guessVersion(resp *kmsg.ApiVersionsResponse) string {
	offered := kversion.FromApiVersionsResponse(resp)
	var absent []int16
	for key := range int16(kmsg.MaxKey + 1) {
		if !offered.HasKey(key) {
			absent = append(absent, key)
		}
	}
	return offered.VersionGuess(kversion.SkipKeys(absent...))
}

func (k *cluster) checkTransactions(ctx context.Context) {
	const unsupported problem.ID = "service-unsupported"
	err := kafka.VerifyTransactions(ctx, k.client)
	if checkpoint.IsRefusal(err) {
		err = problem.WithID(unsupported, err)
	}
	if k.failed(err) {
		return
	}
	k.checkTransactionLimits(ctx)
	id := k.o.Producer.TransactionalID
	switch err := k.principal().TryTransactionalID(ctx, id); {
	case kafka.TransactionalIDRefused(err):
		f := k.add("transactional-id-denied", Problem, "not authorized to use transactional id %s", id)
		k.allow(f, kafka.ACLNeed{Name: id, TransactionalID: true, Operations: []string{kafka.OpWrite, kafka.OpDescribe}})
	case k.failed(problem.WithID(unsupported, kafka.RefuseUnsupported(err))):
	case errors.Is(err, kerr.CoordinatorNotAvailable):
		k.add("no-transaction-coordinator", Problem,
			"Kafka has no transaction coordinator, so the connector cannot start: %v", err).
			Remedy = kafka.NoCoordinatorRemedy
	case err != nil:
		k.add("transactions-not-checked", Warning,
			"transactional id %s could not be tried: %v", id, err).Remedy = "check that the service " +
			"supports transactions, and that transaction.state.log.replication.factor fits the number of brokers"
	default:
		k.add("transactions-work", OK, "transactions are supported, and transactional id %s is authorized", id)
	}
}

// checkTransactionLimits assumes Kafka's default timeout limit if the brokers' settings may not be read.
func (k *cluster) checkTransactionLimits(ctx context.Context) {
	settings := map[string]int64{}
	if len(k.brokers) > 0 {
		described, _ := kadm.NewClient(k.client).DescribeBrokerConfigs(ctx, k.brokers[0])
		for _, broker := range described {
			for _, c := range broker.Configs {
				settings[c.Key], _ = strconv.ParseInt(c.MaybeValue(), 10, 64) // 0 means unknown
			}
		}
	}
	const defaultLimit, lower = 900000, "lower kafka.transaction-timeout"
	switch timeout, limit := k.o.Producer.TransactionTimeout, settings["transaction.max.timeout.ms"]; {
	case limit > 0 && timeout.Milliseconds() > limit:
		k.add("transaction-timeout-too-long", Problem,
			"kafka.transaction-timeout %s exceeds transaction.max.timeout.ms = %d", timeout, limit).
			Remedy = lower
	case limit > 0:
		k.add("transaction-timeout-fits", OK,
			"kafka.transaction-timeout %s is within transaction.max.timeout.ms = %d", timeout, limit)
	case timeout.Milliseconds() > defaultLimit:
		k.add("transaction-timeout-above-default", Warning,
			"kafka.transaction-timeout %s exceeds the default of transaction.max.timeout.ms", timeout).
			Remedy = lower
	}
}

// checkCheckpoint returns the checkpoint store, or nil if it cannot be read.
func (k *cluster) checkCheckpoint(ctx context.Context) *kafka.Store {
	name := k.o.Checkpoint.Topic
	described, err := k.describe(ctx, []string{name})
	if k.failed(err) {
		return nil
	}
	t, store := described[name], kafka.NewStore(k.client, k.o.Checkpoint)
	if t.rights.Denies(kmsg.ACLOperationRead) && canRead(ctx, store) {
		k.proven, t.rights = name, kafka.Authorized{}
		k.add("acls-listed-wrongly", Warning, "the ACLs of topics were not checked: this service says that topic %s "+
			"may not be read, although it can be", name)
	}
	if need := t.needs(true, kmsg.ACLOperationRead); need != nil {
		f := k.add("checkpoint-topic-denied", Problem,
			"not authorized for checkpoint topic %s: it needs %s", name, list(need))
		k.allow(f, kafka.ACLNeed{Name: name, Operations: need})
		return nil
	}
	switch {
	case k.failed(problem.WithID("checkpoint-topic-unusable", store.CheckTopic(ctx))):
		if t.exists && t.partitions == 1 && t.config["cleanup.policy"] != "compact" {
			f := &k.found[len(k.found)-1]
			f.Fix, f.setsPolicy = k.alter(name, "cleanup.policy=compact"), true
		}
	case t.exists:
		k.add("checkpoint-topic-usable", OK, "checkpoint topic %s is compacted and has one partition", name)
		k.checkReplicas([]string{name}, t)
	default:
		k.add("checkpoint-topic-creatable", OK, "checkpoint topic %s can be created with compaction", name)
	}
	return store
}

// canRead reports whether a checkpoint could be read. Without that evidence, a list that lacks Read is believed.
func canRead(ctx context.Context, store *kafka.Store) bool {
	ctx, cancel := context.WithTimeout(ctx, connect.KafkaTimeout)
	defer cancel()
	_, found, err := store.Peek(ctx)
	return found && err == nil
}

// command returns a command line for one of Kafka's tools.
func (k *cluster) command(tool, args string) string {
	brokers := strings.Join(k.o.Producer.Client.Brokers, ",")
	return fmt.Sprintf("kafka-%s.sh --bootstrap-server %s %s", tool, quoting.Shell(brokers), args)
}

// allow gives f the remedy for a missing ACL. No script can change a policy of IAM.
func (k *cluster) allow(f *Finding, n kafka.ACLNeed) {
	f.acl = n.String()
	if p := k.principal(); kafka.UsesIAM(p.Client) {
		f.SetRemedy(kafka.AddToPolicy + ": " + problem.Run(n.Statement()))
	} else {
		f.Fix = p.Grant(n)
	}
}

func (k *cluster) alter(topic, setting string) string {
	return k.command("configs",
		"--alter --entity-type topics --entity-name "+quoting.Shell(topic)+" --add-config "+setting)
}
