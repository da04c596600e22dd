package check

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/aws"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
)

func TestWithIAMTheRemedyIsAPolicy(t *testing.T) {
	client, err := kgo.NewClient(kgo.SeedBrokers("nowhere..invalid"), kgo.SASL(aws.Auth{}.AsManagedStreamingIAMMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	k := cluster{section: section{area: areaKafka}, client: client}
	need := k.aclFor("outbox.event."+probeSuffix, kafka.OpRead)
	k.addNeed("event-topics-unreadable", eventReaders, need)
	const want = `{"Effect": "Allow", "Action": ["kafka-cluster:DescribeTopic", "kafka-cluster:ReadData"], ` +
		`"Resource": "arn:aws:kafka:REGION:ACCOUNT:topic/CLUSTER/*/outbox.event.*"}`
	refusal := k.principal().Refuse("reset", []kafka.ACLNeed{need})
	for _, text := range []string{k.found.Format(80), k.found.KafkaScript(), refusal.Error()} {
		if !strings.Contains(text, want) || strings.Contains(text, "kafka-acls") {
			t.Errorf("want only the statement %s in:\n%s", want, text)
		}
	}
	if strings.Contains(k.found.KafkaScript(), "\n{") {
		t.Error("the script runs the statement")
	}
}

func TestEveryPartOfARefusalIsRedacted(t *testing.T) {
	var s section
	s.failed(&checkpoint.Refusal{What: "hunter2 fails", Risk: "hunter2 is lost"})
	s.found.Redact(strings.NewReplacer("hunter2", "***").Replace)
	if text := s.found.String() + s.found[0].Message; strings.Contains(text, "hunter2") ||
		!strings.Contains(text, "impact: *** is lost") {
		t.Error(text)
	}
}
