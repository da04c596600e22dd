package hosting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// Quotas are rates per second. 0 means no limit.
type Quotas struct{ ProducedBytes, ConsumedBytes, CreatedPartitions float64 }

// Set applies the quotas to an entity of the kind "user" or "client-id". kfake stores them, but throttles nobody.
func (q Quotas) Set(ctx context.Context, admin *kadm.Client, kind, name string) error {
	entry := kadm.AlterClientQuotaEntry{Entity: kadm.ClientQuotaEntity{{Type: kind, Name: &name}}}
	for key, rate := range map[string]float64{
		"producer_byte_rate": q.ProducedBytes, "consumer_byte_rate": q.ConsumedBytes,
		"controller_mutation_rate": q.CreatedPartitions,
	} {
		entry.Ops = append(entry.Ops, kadm.AlterClientQuotaOp{Key: key, Value: rate, Remove: rate == 0})
	}
	results, err := admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{entry})
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	return err
}

// toolStubs make the shell print each call of Kafka's tools as a line of tab-separated arguments.
const toolStubs = `call() { printf '%s\t' "$@"; echo; }
kafka-acls.sh() { call acls "$@"; }
kafka-topics.sh() { call topics "$@"; }
kafka-configs.sh() { call configs "$@"; }
`

// RunKafkaScript runs a shell script that grants ACLs, and creates or alters topics. It sends the requests of Kafka's
// tools itself, because each call would start a JVM. A flag that it does not know is an error.
func RunKafkaScript(ctx context.Context, admin *kadm.Client, script string) error {
	out, err := exec.CommandContext(ctx, "bash", "-ec", toolStubs+script).CombinedOutput()
	if err != nil {
		return fmt.Errorf("run the script for Kafka: %w: %s", err, out)
	}
	for line := range strings.Lines(string(out)) {
		args := strings.Split(strings.TrimSuffix(line, "\t\n"), "\t")
		t := tool{pflag.NewFlagSet(args[0], pflag.ContinueOnError), args[1:], admin}
		t.String("bootstrap-server", "", "")
		switch args[0] {
		case "acls":
			err = t.grant(ctx)
		case "topics":
			err = t.createTopic(ctx)
		case "configs":
			err = t.alterTopic(ctx)
		default:
			err = errors.New("not a call of Kafka's tools")
		}
		if err != nil {
			return fmt.Errorf("%s: %w", args, err)
		}
	}
	return nil
}

// tool is one call of a tool.
type tool struct {
	*pflag.FlagSet
	args  []string
	admin *kadm.Client
}

func (t tool) grant(ctx context.Context) error {
	t.Bool("add", false, "")
	principal, pattern := t.String("allow-principal", "", ""), t.String("resource-pattern-type", "literal", "")
	topics, ids := t.StringArray("topic", nil, ""), t.StringArray("transactional-id", nil, "")
	names, cluster := t.StringArray("operation", nil, ""), t.Bool("cluster", false, "")
	if err := t.Parse(t.args); err != nil {
		return err
	}
	kind, err := kmsg.ParseACLResourcePatternType(*pattern)
	if err != nil {
		return err
	}
	operations := make([]kadm.ACLOperation, len(*names))
	for i, name := range *names {
		if operations[i], err = kmsg.ParseACLOperation(name); err != nil {
			return err
		}
	}
	acl := kadm.NewACLs().Allow(*principal).AllowHosts("*").ResourcePatternType(kind).Operations(operations...).
		MaybeTopics(*topics...).MaybeTransactionalIDs(*ids...).MaybeClusters(*cluster)
	created, err := t.admin.CreateACLs(ctx, acl)
	for _, r := range created {
		err = errors.Join(err, r.Err)
	}
	if err != nil {
		return err
	}
	return awaitBroker(ctx, func() (bool, error) {
		found, err := t.admin.DescribeACLs(ctx, acl)
		return !slices.ContainsFunc(found, func(r kadm.DescribeACLsResult) bool { return len(r.Described) == 0 }), err
	})
}

func (t tool) createTopic(ctx context.Context) error {
	t.Bool("create", false, "")
	topic, mayExist := t.String("topic", "", ""), t.Bool("if-not-exists", false, "")
	partitions, replicas := t.Int32("partitions", -1, ""), t.Int16("replication-factor", -1, "")
	settings := t.StringArray("config", nil, "")
	if err := t.Parse(t.args); err != nil {
		return err
	}
	config := map[string]*string{}
	for _, setting := range *settings {
		key, value, _ := strings.Cut(setting, "=")
		config[key] = &value
	}
	_, err := t.admin.CreateTopic(ctx, *partitions, *replicas, config, *topic)
	if *mayExist && errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return err
}

func (t tool) alterTopic(ctx context.Context) error {
	t.Bool("alter", false, "")
	t.String("entity-type", "", "")
	topic, setting := t.String("entity-name", "", ""), t.String("add-config", "", "")
	if err := t.Parse(t.args); err != nil {
		return err
	}
	var changes []kadm.AlterConfig
	for _, entry := range regexp.MustCompile(`(\[[^]]*]|[^,])+`).FindAllString(*setting, -1) {
		key, value, found := strings.Cut(entry, "=")
		if !found {
			return errors.New("a list needs brackets")
		}
		changes = append(changes, kadm.AlterConfig{Name: key, Value: kadm.StringPtr(strings.Trim(value, "[]"))})
	}
	altered, err := t.admin.AlterTopicConfigs(ctx, changes, *topic)
	if err != nil {
		return err
	}
	return awaitBroker(ctx, func() (bool, error) {
		found, err := t.admin.DescribeTopicConfigs(ctx, *topic)
		if err = cmp.Or(altered[0].Err, err); err != nil {
			return false, err
		}
		applied := func(c kadm.Config) bool { return c.Key == changes[0].Name && c.MaybeValue() == *changes[0].Value }
		return slices.ContainsFunc(found[0].Configs, applied), nil
	})
}

// awaitBroker waits until a broker knows a change. The controller answers earlier.
func awaitBroker(ctx context.Context, known func() (bool, error)) error {
	for {
		if ok, err := known(); ok || err != nil {
			return err
		}
		if err := connect.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}
