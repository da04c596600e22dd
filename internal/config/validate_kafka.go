package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

func (v *validator) topics(c Config) {
	t := c.Topics
	if bad := topicProblem(t.Prefix); bad != "" && c.Name != "" && !v.reported("name") {
		v.report("topics.prefix", quoteEmpty(t.Prefix), bad, "write for example "+c.Name)
	}
	for _, f := range []struct {
		path, template string
		names          []string
	}{
		{"topics.table", t.Table, []string{"prefix", "schema", "table"}},
		{"topics.message", t.Message, []string{"prefix"}},
		{"dead-letter.topic", c.DeadLetter.Topic, []string{"prefix"}},
	} {
		if reason, remedy := fixedTemplate(f.template, f.names...); reason != "" {
			v.report(f.path, quoteEmpty(f.template), reason, remedy)
		} else if topic := strings.ReplaceAll(f.template, "{prefix}", t.Prefix); c.Kafka.CheckpointTopic != "" &&
			topic == c.Kafka.CheckpointTopic {
			v.report(f.path, f.template, "is the checkpoint topic, which holds only the position",
				"write another name, such as {prefix}.records")
		} else if f.path != "dead-letter.topic" &&
			topic == strings.ReplaceAll(c.DeadLetter.Topic, "{prefix}", t.Prefix) {
			v.report(f.path, f.template, "is the dead-letter topic, which holds only dead letters",
				"write another name, such as {prefix}.records")
		}
	}
	v.topicSettings("topics", t)
	v.overrides(c)
	v.sharing(c)
	v.distinct("dead-letter.on", c.DeadLetter.On, "kind")
	if c.Format.TOASTMarker == "" {
		v.report("format.toast-marker", `""`, "is empty, so it cannot be distinguished from an empty string",
			"write for example __walrelay_unchanged")
	}
	v.format(c.Format)
	v.added(c.Format, c.Source.ContextPrefix)
	v.truncates(c)
	v.registry(c)
}

// topicSettings validates the settings of new topics, which are in the mapping at group.
func (v *validator) topicSettings(group string, t Topics) {
	if t.ReplicationFactor == 0 {
		v.report(group+".replication-factor", "0", "a topic has at least one replica",
			"write -1 for the broker's default, or a positive number")
	}
	for _, k := range slices.Sorted(maps.Keys(t.Config)) {
		if k == "" || charProblem(k) != "" {
			v.report(join(group+".config", k), t.Config[k], "is not the name of a topic setting",
				"write for example min.insync.replicas")
		}
	}
	if isr, ok := t.Config["min.insync.replicas"]; ok {
		n, err := strconv.Atoi(isr)
		switch path := group + ".config.min.insync.replicas"; {
		case err != nil || n < 1:
			v.report(path, isr, "is not a positive number", `write for example "2"`)
		case t.ReplicationFactor > 0 && n > t.ReplicationFactor:
			v.report(path, isr,
				fmt.Sprintf("is above %s.replication-factor (%d), so that no write could succeed",
					group, t.ReplicationFactor), "write at most that number")
		}
	}
}

func (v *validator) kafka(c Config) {
	k := c.Kafka
	for i, b := range k.Brokers {
		if reason := hostPortProblem(b, 1); reason != "" {
			value := b
			if strings.Contains(b, "@") { // may contain URL-style credentials
				value = masked
			}
			v.report(fmt.Sprintf("kafka.brokers[%d]", i), quoteEmpty(value), reason,
				"write host:port, such as 127.0.0.1:9092")
		}
	}
	if k.ClientID == "" || len(k.ClientID) > 255 {
		v.report("kafka.client-id", quoteEmpty(k.ClientID), "must have 1 to 255 bytes", "write walrelay-"+c.Name)
	}
	v.tlsFiles("kafka.tls", k.TLS)
	v.sasl(k.SASL)
	if bad := topicProblem(k.CheckpointTopic); bad != "" && c.Name != "" && !v.reported("name") {
		v.report("kafka.checkpoint-topic", quoteEmpty(k.CheckpointTopic), bad, "write for example _walrelay."+c.Name)
	}
}

func (v *validator) tlsFiles(path string, t TLS) {
	for _, f := range []struct{ key, val string }{{"ca", t.CA}, {"cert", t.Cert}, {"key", t.Key}} {
		if strings.Contains(f.val, "-----BEGIN") {
			v.report(path+"."+f.key, masked, "contains PEM data", "write the path of the PEM file")
		}
	}
	// Anybody can get a certificate for some name from one of the system's authorities.
	if t.Verify == VerifyCA && t.CA == "" && !v.reportedWithin(path) {
		v.report(path+".ca", "", "is required with verify: ca, which accepts every certificate of a trusted authority",
			"write the path of the PEM file of the server's authority")
	}
	if (t.Cert == "") != (t.Key == "") && !v.reportedWithin(path) {
		missing, there := "key", "cert"
		if t.Cert == "" {
			missing, there = there, missing
		}
		v.report(path+"."+missing, "", "is required with "+path+"."+there, "give both, or neither")
	}
}

// truncates rejects ordered truncates if no new topic could get them.
func (v *validator) truncates(c Config) {
	single := c.Topics.Partitions == 1
	for _, o := range c.Topics.Overrides {
		single = single || o.Partitions == 1
	}
	if c.Format.Types == TypesDebezium && c.Format.Debezium.Truncates == TruncatesOrdered && !single {
		v.report("format.debezium.truncates", TruncatesOrdered, "needs topics with one partition",
			"set topics.partitions: 1, or partitions: 1 under topics.overrides for the tables that are truncated")
	}
}
